//! The variables of Bitnami's image.

use std::fmt::Write as _;
use std::path::Path;

use store::contents::{Contents, has_accepted_epoch};

use super::files::{File, Files, Lines, Setting, Variables};
use crate::config::error::Error;

const SETTINGS: [Setting; 17] = [
    ("ZOO_DATA_DIR", "dataDir", ""),
    ("ZOO_DATA_LOG_DIR", "dataLogDir", ""),
    ("ZOO_PORT_NUMBER", "clientPort", "2181"),
    ("ZOO_TICK_TIME", "tickTime", "2000"),
    ("ZOO_INIT_LIMIT", "initLimit", "10"),
    ("ZOO_SYNC_LIMIT", "syncLimit", "5"),
    ("ZOO_PRE_ALLOC_SIZE", "preAllocSize", "65536"),
    ("ZOO_SNAPCOUNT", "snapCount", "100000"),
    ("ZOO_MAX_CNXNS", "maxCnxns", "0"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns", "60"),
    ("ZOO_MAX_SESSION_TIMEOUT", "maxSessionTimeout", "40000"),
    ("ZOO_AUTOPURGE_INTERVAL", "autopurge.purgeInterval", ""),
    ("ZOO_AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount", "3"),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist", "srvr, mntr"),
    ("ZOO_ADMIN_SERVER_PORT_NUMBER", "admin.serverPort", "8080"),
    // Older images listen on all addresses, and newer ones do not.
    ("ZOO_ADMIN_SERVER_ADDRESS", "admin.serverAddress", "127.0.0.1"),
    ("ZOO_PEER_TYPE", "peerType", ""),
];

/// The variables whose `yes` or `no` becomes `true` or `false`.
const FLAGS: [Setting; 3] = [
    ("ZOO_RECONFIG_ENABLED", "reconfigEnabled", "no"),
    ("ZOO_LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs", "no"),
    ("ZOO_ENABLE_ADMIN_SERVER", "admin.enableServer", "yes"),
];

/// The endings of the variables of a group of TLS ports, each with the ending of its key.
const STORES: [(&str, &str); 6] = [
    ("KEYSTORE_FILE", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("KEYSTORE_TYPE", "keyStore.type"),
    ("TRUSTSTORE_FILE", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
    ("TRUSTSTORE_TYPE", "trustStore.type"),
];

/// The beginnings of the other variables, after `ZOO_`.
const OTHERS: &str = "CFG_ CLIENT_ CONF_DIR ENABLE_AUTH ENABLE_PROMETHEUS_METRICS ENABLE_QUORUM_AUTH \
    FIPS_MODE HC_TIMEOUT HEAP_SIZE PROMETHEUS_METRICS_PORT_NUMBER QUORUM_ SERVER TLS_";

/// The file in the data directory with the ACL that the entry point has yet to give to the root.
const PENDING_ACL: &str = "pending-root-acl";

/// The variable that allows a start without authentication, and its name in newer images.
const ALLOW_ANONYMOUS: [&str; 2] = ["ALLOW_ANONYMOUS_LOGIN", "ALLOW_EMPTY_PASSWORD"];

const NETTY: &str = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory";

pub(super) fn reads(name: &str) -> bool {
    let rest = name.trim_start_matches("ZOO_");
    SETTINGS.iter().chain(&FLAGS).any(|it| it.0 == name.trim_end_matches("_FILE"))
        || OTHERS.split(' ').any(|start| rest.starts_with(start))
}

/// Sets each variable `NAME` to the content of the file in `NAME_FILE`.
pub(super) fn read_file_forms(variables: &mut Variables) {
    for (form, path) in variables.0.clone() {
        let Some(name) = form.strip_suffix("_FILE").filter(|_| !path.is_empty()) else { continue };
        let is_own = name.starts_with("ZOO_") || ALLOW_ANONYMOUS.contains(&name);
        if !is_own || name.ends_with("STORE") || name.starts_with("ZOO_CFG_") {
            continue;
        }
        match tls::small_file::read_text(&path) {
            Ok(text) => {
                let value = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
                variables.0.insert(name.to_owned(), value.to_owned());
            }
            // Bitnami's chart names files that it does not mount.
            Err(error) => tracing::warn!("{form} is ignored: failed to read {path:?}: {error}"),
        }
    }
}

/// `is_new` says that the data directory is empty.
pub(super) fn files(variables: &Variables, config: &Path, is_new: bool) -> Result<Files, Error> {
    let has_auth = is_on(variables, "ZOO_ENABLE_AUTH");
    if !has_auth && !ALLOW_ANONYMOUS.iter().any(|name| is_on(variables, name)) {
        let expected = "yes, which lets every client in. Or set ZOO_ENABLE_AUTH=yes";
        return Err(variables.unexpected(ALLOW_ANONYMOUS[0], expected));
    }
    let beside = |name: &str, text| File { path: config.with_file_name(name), text };
    let (jaas, mut flags) = (beside("zoo_jaas.conf", jaas(variables)?), jvm_flags(variables));
    let mut settings = Vec::new();
    if !jaas.text.is_empty() {
        let _ = write!(flags, " -Djava.security.auth.login.config={}", jaas.path.display());
        settings.push(jaas);
    }
    let users = list(variables, "ZOO_SERVER_USERS");
    // Unlike the client's login, that of the first user is certain to work.
    let first =
        users.first().copied().zip(list(variables, "ZOO_SERVER_PASSWORDS").first().copied());
    let client = (variables.get("ZOO_CLIENT_USER"), variables.get("ZOO_CLIENT_PASSWORD"));
    for (name, (user, password)) in
        [("zkCli.env", client), ("setup.env", first.unwrap_or_default())]
    {
        if has_auth && !user.is_empty() {
            let text = export("ZABCLI_USER", user) + &export("ZABCLI_PASSWORD", password);
            settings.push(beside(name, text));
        }
    }
    let level = variables.or("ZAB_LOG", log_level(variables));
    settings.push(beside("java.env", export("JVMFLAGS", &flags) + &export("ZAB_LOG", level)));
    settings.push(lines(variables)?.into_file(config));

    let mut data = Vec::from_iter(variables.id_file("ZOO_SERVER_ID", config)?);
    if is_new && has_auth && data.iter().any(|id| id.text == "1\n") && !users.is_empty() {
        let text = Vec::from_iter(users.iter().map(|user| format!("sasl:{user}:cdrwa"))).join(",");
        data.insert(0, File { path: data[0].path.with_file_name(PENDING_ACL), text });
    }
    Ok((settings, data))
}

fn lines(variables: &Variables) -> Result<Lines, Error> {
    let mut lines = Lines::default();
    SETTINGS.into_iter().try_for_each(|setting| lines.set(variables, setting))?;
    for (name, key, default) in FLAGS {
        lines.add(format!("{key}={}", is_yes(variables.or(name, default))));
    }
    servers(variables)?.into_iter().for_each(|line| lines.add(line));
    for (group, prefix) in [("CLIENT", "ssl."), ("QUORUM", "ssl.quorum.")] {
        if !is_on(variables, &format!("ZOO_TLS_{group}_ENABLE")) {
            continue;
        }
        lines.add(NETTY);
        if group == "CLIENT" {
            lines.set(variables, ("ZOO_TLS_PORT_NUMBER", "secureClientPort", "3181"))?;
            lines.set(variables, ("ZOO_TLS_CLIENT_AUTH", "ssl.clientAuth", "need"))?;
        } else {
            lines.add("sslQuorum=true");
            lines
                .set(variables, ("ZOO_TLS_QUORUM_CLIENT_AUTH", "ssl.quorum.clientAuth", "need"))?;
        }
        for (name, key) in STORES {
            lines.set(
                variables,
                (&format!("ZOO_TLS_{group}_{name}"), &format!("{prefix}{key}"), ""),
            )?;
        }
    }
    for name in variables.0.keys() {
        if let Some(key) = name.strip_prefix("ZOO_CFG_") {
            lines.set(variables, (name, &key.replace('_', "."), ""))?;
        }
    }
    if is_on(variables, "ZOO_ENABLE_AUTH") {
        lines.add("authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    }
    if is_on(variables, "ZOO_ENABLE_QUORUM_AUTH") {
        for key in ["enableSasl", "learnerRequireSasl", "serverRequireSasl"] {
            lines.add(format!("quorum.auth.{key}=true"));
        }
    }
    if is_on(variables, "ZOO_ENABLE_PROMETHEUS_METRICS") {
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        lines.add(format!("metricsProvider.className={class}"));
        let port = ("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort", "7000");
        lines.set(variables, port)?;
    }
    Ok(lines)
}

/// Returns the `server.N` lines. A single server runs standalone, and has none.
fn servers(variables: &Variables) -> Result<Vec<String>, Error> {
    let (entries, port) = (server_entries(variables), variables.or("ZOO_PORT_NUMBER", "2181"));
    let with_id = |entry: &str| {
        let (address, id) = entry.rsplit_once("::")?;
        Some((address.to_owned(), id.parse::<u64>().ok()?))
    };
    let has_ids = entries.iter().any(|entry| with_id(entry).is_some());
    let line = |(number, entry): (u64, &&str)| {
        let (address, id) = if has_ids { with_id(entry)? } else { ((*entry).to_owned(), number) };
        let is_unused = entries.len() == 1;
        let is_valid = address.matches(':').count() >= 2 && (is_unused || !address.contains('='));
        is_valid.then(|| format!("server.{id}={address};{port}"))
    };
    let lines: Option<Vec<String>> = (1..).zip(&entries).map(line).collect();
    let expected = "entries such as zk1:2888:3888, or all with an id, such as zk1:2888:3888::1";
    let lines = lines.ok_or_else(|| variables.unexpected("ZOO_SERVERS", expected))?;
    Ok(if lines.len() > 1 { lines } else { Vec::new() })
}

/// Returns the entries of `ZOO_SERVERS`. Bitnami's image reads only its first line, and may have
/// run standalone for that reason.
fn server_entries(variables: &Variables) -> Vec<&str> {
    let text = variables.get("ZOO_SERVERS");
    let (first, all) = (items(text.lines().next().unwrap_or_default()), items(text));
    if first == all {
        return all;
    }
    // Release 0.3.0 read all lines. A member of its ensemble must not start standalone, even after
    // it has lost its volume: it would acknowledge writes that the ensemble never gets.
    let data = Path::new(variables.get("ZOO_DATA_DIR"));
    let log = Path::new(variables.or("ZOO_DATA_LOG_DIR", variables.get("ZOO_DATA_DIR")));
    let has_run = Contents::of_data(data).max(Contents::of_log(log)) == Contents::History;
    if first.len() >= 2 || !has_run || has_accepted_epoch(data) {
        tracing::warn!(
            "all lines of ZOO_SERVERS are read, so this server joins an ensemble. Bitnami's image \
             would read only the first line. Write the entries that you mean on one line"
        );
        return all;
    }
    tracing::warn!(
        "only the first line of ZOO_SERVERS is read, as in Bitnami's image, because the data is \
         that of a standalone server"
    );
    first
}

/// Returns the JAAS file, which is empty without authentication.
fn jaas(variables: &Variables) -> Result<String, Error> {
    let option = |name: &str, value: &str| {
        let quoted = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        format!("\n    {name}=\"{quoted}\"")
    };
    let section = |name: &str, options: String| {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        format!("{name} {{\n    {module} required{options};\n}};\n")
    };
    let mut text = String::new();
    for (switch, (client, login), (server, accepted)) in [
        ("ZOO_ENABLE_AUTH", ("Client", "CLIENT"), ("Server", "SERVER")),
        (
            "ZOO_ENABLE_QUORUM_AUTH",
            ("QuorumLearner", "QUORUM_LEARNER"),
            ("QuorumServer", "QUORUM_SERVER"),
        ),
    ] {
        if !is_on(variables, switch) {
            continue;
        }
        let names = ["USERS", "PASSWORDS"].map(|name| format!("ZOO_{accepted}_{name}"));
        let [users, passwords] = names.each_ref().map(|name| list(variables, name));
        if users.len() != passwords.len() {
            let expected = format!("one password for each of the {} in {}", users.len(), names[0]);
            return Err(variables.unexpected(&names[1], &expected));
        }
        let is_word = |it: char| it.is_alphanumeric() || "$*-._".contains(it);
        if !users.iter().all(|user| user.chars().all(is_word)) {
            return Err(variables.unexpected(&names[0], "names of letters, digits and $*-._"));
        }
        let own = |name| variables.get(&format!("ZOO_{login}_{name}"));
        text += &section(
            client,
            option("username", own("USER")) + &option("password", own("PASSWORD")),
        );
        let entries = users.iter().zip(passwords);
        text +=
            &section(server, entries.map(|it| option(&format!("user_{}", it.0), it.1)).collect());
    }
    Ok(text)
}

fn jvm_flags(variables: &Variables) -> String {
    // Apache ZooKeeper refuses DIGEST-MD5 in its FIPS mode.
    let is_fips = is_on(variables, "ZOO_FIPS_MODE");
    let own = variables.get("JVMFLAGS");
    format!("{own} -Dzookeeper.electionPortBindRetry=0 -Dzookeeper.fips-mode={is_fips}")
}

fn log_level(variables: &Variables) -> &'static str {
    let mut levels = ["trace", "debug", "warn", "error", "off"].into_iter();
    levels.find(|it| it.eq_ignore_ascii_case(variables.get("ZOO_LOG_LEVEL"))).unwrap_or("info")
}

/// Returns the shell command that exports a variable.
fn export(name: &str, value: &str) -> String {
    format!("export {name}='{}'\n", value.replace('\'', r"'\''"))
}

fn list<'a>(variables: &'a Variables, name: &str) -> Vec<&'a str> {
    items(variables.get(name))
}

fn items(text: &str) -> Vec<&str> {
    let items = text.split(|it: char| ",;".contains(it) || it.is_whitespace());
    items.filter(|item| !item.is_empty()).collect()
}

fn is_on(variables: &Variables, name: &str) -> bool {
    is_yes(variables.get(name))
}

/// Whether a value turns a switch on.
pub(crate) fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|word| word.eq_ignore_ascii_case(value.trim()))
}
