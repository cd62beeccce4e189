//! The keys of Apache ZooKeeper 3.9 that have no effect in zab-server, with an explanation for
//! each.
//!
//! A key is refused if ignoring it would imply a guarantee that the server does not give, such as
//! TLS. Any other key causes a warning that describes the actual behavior. A value that matches the
//! actual behavior is accepted silently.

/// An unsupported key, or a key prefix if it ends in a dot.
pub(crate) struct UnsupportedKey {
    key: &'static str,
    /// The values that match what zab-server does anyway.
    harmless: &'static [&'static str],
    /// The explanation for the error or warning, in lower case and without a final period.
    pub(crate) explanation: &'static str,
}

impl UnsupportedKey {
    fn matches(&self, key: &str) -> bool {
        self.key == key || (self.key.ends_with('.') && key.starts_with(self.key))
    }

    /// Whether `value` matches what zab-server does anyway.
    pub(crate) fn is_harmless(&self, value: &str) -> bool {
        self.harmless.iter().any(|harmless| harmless.eq_ignore_ascii_case(value))
    }
}

/// Returns the entry for `key` if it is refused.
pub(crate) fn refused(key: &str) -> Option<&'static UnsupportedKey> {
    REFUSED.iter().find(|entry| entry.matches(key))
}

/// Returns the explanation for a warning if this value of a refused key has no effect in Apache
/// ZooKeeper either.
pub(crate) fn tolerated(key: &str, value: &str) -> Option<&'static str> {
    if key.starts_with("authProvider.") {
        return match value.strip_prefix("org.apache.zookeeper.server.auth.") {
            Some("DigestAuthenticationProvider" | "IPAuthenticationProvider") => {
                Some("the digest and ip schemes are built in")
            }
            _ => value.is_empty().then_some("it names no class"),
        };
    }
    let is_off = OPT_IN_PROPERTIES.contains(&key) && !value.eq_ignore_ascii_case("true");
    is_off.then_some("every value except true means false, as in Apache ZooKeeper")
}

/// The refused keys that Apache ZooKeeper reads as Java's `Boolean.getBoolean` does.
const OPT_IN_PROPERTIES: [&str; 3] =
    ["client.portUnification", "enforce.auth.enabled", "sessionRequireClientSASLAuth"];

/// Returns the most specific entry for `key` if it is ignored.
pub(crate) fn ignored(key: &str) -> Option<&'static UnsupportedKey> {
    IGNORED.iter().rfind(|entry| entry.matches(key))
}

/// Returns all unsupported keys that are not prefixes.
pub(crate) fn exact_keys() -> impl Iterator<Item = &'static str> {
    let keys = REFUSED.iter().chain(IGNORED).map(|entry| entry.key);
    keys.filter(|key| !key.ends_with('.'))
}

const fn unsupported(
    key: &'static str,
    harmless: &'static [&'static str],
    explanation: &'static str,
) -> UnsupportedKey {
    UnsupportedKey { key, harmless, explanation }
}

const NO_TLS: &str = "TLS is not supported; remove the line";
const NO_SASL: &str = "SASL is not supported; remove the line";
const NO_QUORUM_SASL: &str = "SASL between servers is not supported; remove the line";

/// The keys that are refused, because ignoring them would imply a guarantee that does not hold.
const REFUSED: &[UnsupportedKey] = &[
    unsupported(
        "DigestAuthenticationProvider.digestAlg",
        &["SHA1", "SHA-1", "SHA"],
        "only SHA1 digests are supported; remove the line",
    ),
    unsupported(
        "DigestAuthenticationProvider.enabled",
        &["true"],
        "the digest scheme cannot be disabled; remove the line",
    ),
    unsupported(
        "authProvider.",
        &[],
        "only the digest and ip providers are supported; remove the line",
    ),
    unsupported("client.portUnification", &["false"], NO_TLS),
    unsupported(
        "electionAlg",
        &["3"],
        "only algorithm 3 (fast leader election) is supported; remove the line",
    ),
    unsupported(
        "enforce.auth.enabled",
        &["false"],
        "enforced authentication is not supported; remove the line",
    ),
    unsupported("portUnification", &["false"], NO_TLS),
    unsupported("quorum.auth.enableSasl", &["false"], NO_QUORUM_SASL),
    unsupported("quorum.auth.learnerRequireSasl", &["false"], NO_QUORUM_SASL),
    unsupported("quorum.auth.serverRequireSasl", &["false"], NO_QUORUM_SASL),
    unsupported("secureClientPort", &[], NO_TLS),
    unsupported("secureClientPortAddress", &[], NO_TLS),
    unsupported("sessionRequireClientSASLAuth", &["false"], NO_SASL),
    unsupported("sslQuorum", &["false"], NO_TLS),
];

const ZOOKEEPER_INTERNAL: &str =
    "it tunes a component of Apache ZooKeeper that zab-server does not have";
const NO_THROTTLE: &str =
    "use globalOutstandingLimit, maxClientCnxns and maxCnxns to limit requests and connections";
const NO_JVM: &str = "zab-server does not run on a JVM";
const NO_RESPONSE_CACHE: &str = "responses are not cached";
const GROUP_COMMIT: &str = "each log sync covers all writes that arrived during the previous sync";
const TLS_IS_OFF: &str = "TLS is not supported";
const SASL_IS_OFF: &str = "SASL is not supported";

/// The keys that are ignored with a warning.
const IGNORED: &[UnsupportedKey] = &[
    unsupported(
        "IPAuthenticationProvider.",
        &["false"],
        "the ip scheme always uses the source address of the connection",
    ),
    unsupported("X509AuthenticationProvider.", &[], TLS_IS_OFF),
    unsupported("admin.", &["false"], "the AdminServer serves only plain HTTP/1.1"),
    unsupported("admin.forceHttps", &["false"], TLS_IS_OFF),
    unsupported("admin.needClientAuth", &["false"], TLS_IS_OFF),
    unsupported("advancedFlowControlEnabled", &[], NO_THROTTLE),
    unsupported("allowSaslFailedClients", &["false"], SASL_IS_OFF),
    unsupported("audit.", &["false"], "audit events are written to the server's log"),
    unsupported(
        "autopurge.purgeInterval",
        &[],
        "old snapshots and logs are deleted after every new snapshot",
    ),
    unsupported("bitHashCacheSize", &[], ZOOKEEPER_INTERNAL),
    unsupported(
        "clientTcpKeepAlive",
        &["false"],
        "a dead connection is closed after its session timeout",
    ),
    unsupported("closeSessionTxn.enabled", &["true"], "this feature is always enabled"),
    unsupported(
        "commitLogCount",
        &[],
        "use zab.historyBytes to limit the history kept for learners",
    ),
    unsupported("commitProcessor.", &[], ZOOKEEPER_INTERNAL),
    unsupported("connectionDecreaseRatio", &[], NO_THROTTLE),
    unsupported("connectionDropDecrease", &[], NO_THROTTLE),
    unsupported("connectionDropIncrease", &[], NO_THROTTLE),
    unsupported("connectionFreezeTime", &[], NO_THROTTLE),
    unsupported("connectionMaxTokens", &["0"], NO_THROTTLE),
    unsupported("connectionTokenFillCount", &[], NO_THROTTLE),
    unsupported("connectionTokenFillTime", &[], NO_THROTTLE),
    unsupported("connection_throttle_weight_enabled", &["false"], NO_THROTTLE),
    unsupported("digest.enabled", &["true"], "the tree digest is always maintained"),
    unsupported(
        "emulate353TTLNodes",
        &["false"],
        "TTL znodes that Apache ZooKeeper 3.5.3 created never expire",
    ),
    unsupported("enableEagerACLCheck", &["false"], "write ACLs are always checked on the leader"),
    unsupported("enforce.auth.schemes", &[], "enforced authentication is not supported"),
    unsupported("fastleader.", &[], "use zab.electionFinalizeWaitMs to tune elections"),
    unsupported("fips-mode", &[], TLS_IS_OFF),
    unsupported("flushDelay", &["0"], GROUP_COMMIT),
    unsupported("forceSync", &["yes"], "every write is synced to disk before it is acknowledged"),
    unsupported("forward_learner_requests_to_commit_processor_disabled", &[], ZOOKEEPER_INTERNAL),
    unsupported("fsync.warningthresholdms", &[], "sync durations are reported in /metrics"),
    unsupported("intBufferStartingSizeBytes", &[], ZOOKEEPER_INTERNAL),
    unsupported("jute.maxbuffer.extrasize", &[], "records on disk have no size limit"),
    unsupported("jvm.", &["false"], NO_JVM),
    unsupported("kerberos.", &[], SASL_IS_OFF),
    unsupported("largeRequestMaxBytes", &[], NO_THROTTLE),
    unsupported("largeRequestThreshold", &["-1"], NO_THROTTLE),
    unsupported("leader.", &[], ZOOKEEPER_INTERNAL),
    unsupported("leaderConnectDelayDuringRetryMs", &[], ZOOKEEPER_INTERNAL),
    unsupported("leaderServes", &["yes"], "the leader always serves clients"),
    unsupported("learner.", &[], ZOOKEEPER_INTERNAL),
    unsupported("maxBatchSize", &[], GROUP_COMMIT),
    unsupported("maxGetChildrenResponseCacheSize", &["0"], NO_RESPONSE_CACHE),
    unsupported("maxInProcessingDeadWatchers", &[], ZOOKEEPER_INTERNAL),
    unsupported("maxResponseCacheSize", &["0"], NO_RESPONSE_CACHE),
    unsupported("maxTimeToWaitForEpoch", &[], ZOOKEEPER_INTERNAL),
    unsupported("maxWriteQueuePollTime", &[], GROUP_COMMIT),
    unsupported("messageTracker.", &["false"], ZOOKEEPER_INTERNAL),
    unsupported(
        "metricsProvider.",
        &["org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider", "false"],
        "the metrics provider is built in; set metricsProvider.httpPort=0 to disable the HTTP \
         endpoints",
    ),
    unsupported("metricsProvider.exportJvmInfo", &["false"], NO_JVM),
    unsupported("multiAddress.", &["false"], "the addresses of a server are always tried in order"),
    unsupported("netty.", &[], ZOOKEEPER_INTERNAL),
    unsupported("nio.", &[], ZOOKEEPER_INTERNAL),
    unsupported("observer.", &[], "observers connect to the leader in the same way as followers"),
    unsupported(
        "observerMasterPort",
        &[],
        "observers always replicate from the leader. Remove the key from every Apache ZooKeeper \
         observer, or it cannot join through this server",
    ),
    unsupported("oraclePath", &[], "a quorum always needs a majority of the voters"),
    unsupported("outstandingHandshake.limit", &[], TLS_IS_OFF),
    unsupported("quorum.auth.", &[], "SASL between servers is not supported"),
    unsupported("quorum.cnxn.threads.size", &[], ZOOKEEPER_INTERNAL),
    unsupported(
        "quorumCnxnTimeoutMs",
        &[],
        "cnxTimeout also applies to unresponsive election connections",
    ),
    unsupported("requestStaleConnectionCheck", &[], NO_THROTTLE),
    unsupported("requestStaleLatencyCheck", &[], NO_THROTTLE),
    unsupported("request_throttle_drop_stale", &[], NO_THROTTLE),
    unsupported("request_throttle_max_requests", &["0"], NO_THROTTLE),
    unsupported("request_throttle_stall_time", &[], NO_THROTTLE),
    unsupported("request_throttler.", &[], NO_THROTTLE),
    unsupported("sasl.", &[], SASL_IS_OFF),
    unsupported("serializeLastProcessedZxid.enabled", &["true"], "this feature is always enabled"),
    unsupported("serverCnxnFactory", &[], ZOOKEEPER_INTERNAL),
    unsupported("snapshot.trust.empty", &["false"], "a log without its snapshot is always refused"),
    unsupported(
        "snapshotSizeFactor",
        &[],
        "use zab.historyBytes to size the in-memory history from which learners catch up",
    ),
    unsupported("ssl.", &["false"], TLS_IS_OFF),
    unsupported("sslQuorumReloadCertFiles", &["false"], TLS_IS_OFF),
    unsupported("syncEnabled", &["true"], "observers always keep a transaction log"),
    unsupported("tcpKeepAlive", &["true"], "TCP keepalive is always enabled between servers"),
    unsupported("throttled_op_wait_time", &[], NO_THROTTLE),
    unsupported("txnLogSizeLimitInKb", &[], "use preAllocSize to set the size of log files"),
    unsupported("watchManagerName", &[], ZOOKEEPER_INTERNAL),
    unsupported("watcherCleanIntervalInSeconds", &[], ZOOKEEPER_INTERNAL),
    unsupported("watcherCleanThreadsNum", &[], ZOOKEEPER_INTERNAL),
    unsupported("watcherCleanThreshold", &[], ZOOKEEPER_INTERNAL),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_sorted_and_have_no_duplicates() {
        for list in [REFUSED, IGNORED] {
            assert!(list.is_sorted_by(|one, next| one.key < next.key));
        }
        assert!(IGNORED.iter().all(|it| !REFUSED.iter().any(|refused| refused.key == it.key)));
    }

    #[test]
    fn prefix_matches_all_keys_below_it() {
        assert!(ignored("admin.httpVersion").is_some_and(|it| !it.is_harmless("10")));
        assert!(ignored("admin.forceHttps").is_some_and(|it| it.is_harmless("false")));
        assert_eq!(ignored("metricsProvider.exportJvmInfo").unwrap().explanation, NO_JVM);
        assert!(ignored("administrator").is_none());
        assert!(refused("authProvider.1").is_some() && refused("authProviders").is_none());
        // A refused key takes precedence over an ignored prefix that matches it.
        assert!(refused("quorum.auth.enableSasl").is_some());
        assert!(ignored("quorum.auth.kerberos.servicePrincipal").is_some());
    }
}
