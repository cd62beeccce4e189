//! Decides which settings of the source become `spec.config`, which stay behind, and which prevent
//! the move.

use std::collections::BTreeMap;

use anyhow::Result;
use membership::Member;
use planner::crd::spec::OWNED_CONFIG_KEYS;
use planner::model::server_keys::{Complaint, complaint};
use sasl::Jaas;

use super::server::{JAAS_KEY, Server};
use super::source::refusal;

/// The timeouts, the access rules and the other keys that clients notice.
#[rustfmt::skip]
pub(super) const CARRIED: [&str; 33] = [
    "4lw.commands.whitelist", "DigestAuthenticationProvider.digestAlg",
    "DigestAuthenticationProvider.enabled", "allowSaslFailedClients", "audit.enable",
    "authProvider.", "enforce.auth.enabled", "enforce.auth.schemes", "enforceQuota",
    "ensembleAuthName", "extendedTypesEnabled", "globalOutstandingLimit", "initLimit",
    "jute.maxbuffer", "localSessionsEnabled", "localSessionsUpgradingEnabled", "maxClientCnxns",
    "maxCnxns", "maxSessionTimeout", "minSessionTimeout", "multiRead.maxOps",
    "multiRead.maxResponseBytes", "readonlymode.enabled",
    "sasl.serverconfig", "sessionRequireClientSASLAuth", "skipACL", "superUser", "superUser.",
    "syncLimit", "tickTime", "zab.keeperExtensions", "znode.container.", JAAS_KEY,
];
/// The keys that give a password to a superuser.
const SUPERUSER_KEYS: [&str; 2] =
    ["DigestAuthenticationProvider.superDigest", "SASLAuthenticationProvider.superPassword"];
const BUILT_IN_PROVIDERS: [&str; 5] = ["Digest", "Ensemble", "IP", "SASL", "X509"];
const NEEDS_TLS: &str = "the certificates cannot be carried over. Add spec.tls to the manifest";
/// Apache ZooKeeper's default. The operator has another, which would change the session timeouts.
const TICK_DEFAULT_MS: &str = "3000";
pub(super) const JAAS_DIRECTORY: &str = "/jaas";
pub(super) const JAAS_FILE: &str = "jaas.conf";

/// What becomes of the settings of a server.
#[derive(Default)]
pub(super) struct Settings {
    pub(super) config: BTreeMap<String, String>,
    /// The names of the other settings, by the reason why they stay behind.
    pub(super) left: BTreeMap<&'static str, Vec<String>>,
}

/// Sorts the settings of `server`. The user accepts the loss of the keys in `without`.
pub(super) fn sort(server: &Server, is_ensemble: bool, without: &[String]) -> Result<Settings> {
    let (mut result, mut refused) = (Settings::default(), Vec::new());
    for (key, value) in server.settings.iter().filter(|(_, value)| !value.is_empty()) {
        let reason = if without.contains(key) {
            "You passed --without"
        } else if let Some(problem) = problem(server, key, value, is_ensemble) {
            refused.push((key, problem));
            continue;
        } else if is_in(&CARRIED, key) && complaint(key, value).is_none() {
            result.config.insert(key.clone(), value.clone());
            continue;
        } else if is_in(&CARRIED, key) {
            "Their values are invalid"
        } else if is_in(&SUPERUSER_KEYS, key) {
            "They are secret. Clients that log in with them need the superuser of the operator"
        } else if is_in(&OWNED_CONFIG_KEYS, key) || key == "version" {
            "The operator sets them"
        } else if key.starts_with("admin.") {
            "The AdminServer is off, unless you add one of them to spec.config"
        } else {
            "The defaults of zab apply"
        };
        // A pasted key or JAAS entry turns into lines whose keys are parts of it.
        let is_name = key.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
            && (!tls::redact::is_encoded(key) || complaint(key, "").is_none());
        let name = if is_name { key } else { "<hidden>" };
        result.left.entry(reason).or_default().push(name.to_owned());
    }
    if !refused.is_empty() {
        let lines = refused.iter().map(|(key, problem)| format!("\n  {key}: {problem}"));
        let keys = Vec::from_iter(refused.iter().map(|(key, _)| key.as_str())).join(",");
        return Err(refusal(format!(
            "the new ensemble would not behave as the source does:{}\n\
             To print the manifest without these settings, pass --without={keys}",
            String::from_iter(lines)
        )));
    }
    if !server.other_flags.is_empty() {
        let flags = server.other_flags.iter().cloned().collect();
        result.left.insert("They are flags of Java, and no settings of ZooKeeper", flags);
    }
    result.config.entry("tickTime".to_owned()).or_insert(TICK_DEFAULT_MS.to_owned());
    // A standalone server needs neither, and accepts 0.
    result.config.retain(|key, value| !is_in(&["initLimit", "syncLimit"], key) || value != "0");
    if let Some(path) = result.config.get_mut(JAAS_KEY) {
        *path = format!("{JAAS_DIRECTORY}/{JAAS_FILE}");
    }
    Ok(result)
}

/// Whether `list` has `key`, or a prefix of it that ends in a dot.
pub(super) fn is_in(list: &[&str], key: &str) -> bool {
    list.iter().any(|it| *it == key || (it.ends_with('.') && key.starts_with(it)))
}

/// Returns why the ensemble can neither have this setting nor safely do without it.
fn problem(server: &Server, key: &str, value: &str, is_ensemble: bool) -> Option<String> {
    let is_on = value.eq_ignore_ascii_case("true");
    let is_built_in =
        |name| value == format!("org.apache.zookeeper.server.auth.{name}AuthenticationProvider");
    let has_tls_port = |line| Member::parse(line).is_ok_and(|it| it.secure_client.is_some());
    let is_group = |key: &str| key.starts_with("group.");
    let groups = server.settings.keys().filter(|key| is_group(key)).count();
    let problem = match key {
        "secureClientPort" | "client.portUnification" if value != "false" => NEEDS_TLS,
        _ if key.starts_with("server.") && has_tls_port(value) => NEEDS_TLS,
        "clientPortAddress"
            if value == "localhost" || value == "::1" || value.starts_with("127.") =>
        {
            "the source accepts only clients in its own pod"
        }
        "sslQuorum" if is_on && is_ensemble => {
            "the standby needs a certificate. Add spec.bootstrap.fromZooKeeper.tls to the manifest"
        }
        "quorum.auth.serverRequireSasl" if is_on && is_ensemble => {
            "the standby needs a login. Add spec.bootstrap.fromZooKeeper.sasl to the manifest"
        }
        "emulate353TTLNodes" if is_on => "it is not supported",
        "letAnySaslUserDoX" | "oraclePath" => "it is not supported",
        "ssl.authProvider" if value != "x509" => "only the built-in providers are supported",
        JAAS_KEY => return jaas_problem(server),
        _ if key.starts_with("authProvider.")
            && !BUILT_IN_PROVIDERS.into_iter().any(is_built_in) =>
        {
            "only the built-in providers are supported"
        }
        _ if is_ensemble && is_group(key) && groups > 1 => {
            "the operator has no hierarchical quorums"
        }
        _ if key.starts_with("ZAB_") => "variables are not read. Add its key to spec.config",
        _ => match complaint(key, value) {
            Some(Complaint::Refused(expected)) if is_in(&CARRIED, key) && value != "0" => {
                return Some(format!("under the operator, it must be {expected}"));
            }
            _ => return None,
        },
    };
    Some(problem.to_owned())
}

/// A copy of the JAAS file is enough only if it refers to nothing else in the source's pod.
fn jaas_problem(server: &Server) -> Option<String> {
    let Some(jaas) = server.jaas.as_deref().and_then(|text| Jaas::parse(text).ok()) else {
        return Some("the file cannot be read or parsed".to_owned());
    };
    let no_property = |_: &str| None;
    let section = jaas.section(server.get("sasl.serverconfig").unwrap_or("Server"), &no_property);
    let problem = match section.map(|it| (it.kerberos_logins(), it.passwords())) {
        None => "the file has no section for the server",
        Some((Ok(logins), Ok(_))) if logins.is_empty() => return None,
        Some((Ok(_), Ok(_))) => "Kerberos needs a keytab. Mount both with spec.pods.template",
        Some(_) => "the file refers to properties. Mount a complete one with spec.pods.template",
    };
    Some(problem.to_owned())
}
