//! Names for `--check` what a switch from Apache ZooKeeper changes around the server: Java agents,
//! JMX, log files and ports. No message quotes an agent's arguments, which may have a password.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use membership::jvm_flags::Words;

use crate::config::jvm_flags;
use crate::config::keys;
use crate::config::load::Config;
use crate::config::unread;

const USE_METRICS: &str = "Scrape /metrics on metricsProvider.httpPort, which has the names of \
                           ZooKeeper's PrometheusMetricsProvider";
const USE_LOG_FILE: &str = "`zkServer.sh start` rotates its .out file in ZOO_LOG_DIR. For another \
                            file, set ZAB_LOG_FILE, ZAB_LOG_FILE_BYTES and ZAB_LOG_FILE_COUNT";
const USE_AUDIT_FILE: &str = "`zkServer.sh start` writes zab_audit.log in ZOO_LOG_DIR. For \
                              another file, or with another command, set ZAB_AUDIT_LOG_FILE";

/// Returns a warning for each feature of the JVM that ends, with its replacement. `running` has the
/// flags of the running JVM. The scripts and the logging configuration are beside `config_files`.
pub(super) fn lost_features(
    config: &Config,
    environment: &BTreeMap<String, String>,
    running: Words,
    config_files: &[PathBuf],
) -> Vec<String> {
    let beside = |name: &'static str| config_files.iter().map(move |it| it.with_file_name(name));
    let own = jvm_flags::words(environment).unwrap_or_default();
    let mut texts = Vec::from_iter(running.into_iter().chain(own).map(|it| it.1));
    let variable = |name: &str| Some(format!("{name}={}", environment.get(name)?));
    texts.extend(["JMXPORT", "ZOO_LOG4J_PROP"].into_iter().filter_map(variable));
    texts.extend(unread::FILES.into_iter().flat_map(beside).map(|it| read(&it)));
    let text = texts.join("\n").replace(['"', '\''], "").replace(", ", ",");
    let words =
        text.lines().flat_map(|it| it.split_whitespace().take_while(|it| !it.starts_with('#')));

    let mut files = Vec::from_iter(beside("logback.xml").chain(beside("log4j.properties")));
    let (mut warnings, mut appenders) = (BTreeSet::new(), Vec::new());
    for word in words {
        let after = |starts: &[&'static str]| {
            let found = starts.iter().find_map(|it| Some((*it, word.split_once(it)?.1)));
            found.filter(|it| !it.1.is_empty()).map(|it| (it.0.trim_end_matches('='), it.1))
        };
        if let Some((flag, rest)) = after(&["-javaagent:", "-agentpath:"]) {
            let agent = rest.split('=').next().unwrap_or_default();
            warnings.insert(format!(
                "{flag}{agent} is not loaded, because there is no JVM. {USE_METRICS}"
            ));
        } else if let Some((name, _)) = after(&["JMXPORT=", "-Dcom.sun.management.jmxremote.port="])
        {
            warnings
                .insert(format!("{name} opens no port, because there is no JMX. {USE_METRICS}"));
        } else if let Some((name, list)) = after(&["ZOO_LOG4J_PROP=", "-Dzookeeper.root.logger="]) {
            appenders.extend(log4j_appenders(list).map(|it| (name.to_owned(), it)));
        } else if let Some((_, path)) =
            after(&["-Dlogback.configurationFile=", "-Dlog4j.configuration="])
        {
            files.push(path.trim_start_matches("file:").into());
        }
    }
    for file in files {
        appenders.extend(
            appenders_in(&read(&file)).into_iter().map(|it| (file.display().to_string(), it)),
        );
    }
    for (place, Appender { name, is_audit }) in appenders {
        let is_console =
            ["console", "stdout", "stderr"].iter().any(|it| name.to_lowercase().contains(it));
        if !is_console && (!is_audit || config.process.features.audit) {
            let advice = if is_audit { USE_AUDIT_FILE } else { USE_LOG_FILE };
            warnings.insert(format!("{place}: the appender {name} is not used. {advice}"));
        }
    }
    Vec::from_iter(warnings)
}

fn read(file: &Path) -> String {
    String::from_utf8_lossy(&tls::small_file::read(file).unwrap_or_default()).into_owned()
}

/// A destination of Logback or Log4j that a logger uses.
struct Appender {
    name: String,
    is_audit: bool,
}

impl Appender {
    fn new(name: &str, logger: &str) -> Self {
        Self { name: name.trim().to_owned(), is_audit: logger.to_lowercase().contains("audit") }
    }
}

/// Returns the appenders in a text that ends with `LEVEL, NAME, NAME`.
fn log4j_appenders(logger: &str) -> impl Iterator<Item = Appender> {
    logger.split(',').skip(1).map(|name| Appender::new(name, logger))
}

/// Returns the appenders that the loggers in a configuration of Logback or Log4j use.
fn appenders_in(text: &str) -> Vec<Appender> {
    if !text.contains("<appender") {
        let is_logger = |key: &str| !key.contains('#') && key.to_lowercase().contains("logger");
        let loggers = text.lines().filter(|it| it.split('=').next().is_some_and(is_logger));
        return loggers.flat_map(log4j_appenders).collect();
    }
    let active: String = text.split("-->").filter_map(|it| it.split("<!--").next()).collect();
    let (mut appenders, mut logger) = (Vec::new(), "");
    for tag in active.split('<') {
        if tag.starts_with("appender-ref") {
            appenders.extend(tag.split(['"', '\'']).nth(1).map(|it| Appender::new(it, logger)));
        } else if ["logger", "root", "appender"].iter().any(|it| tag.starts_with(it)) {
            logger = tag;
        }
    }
    appenders
}

/// Returns a warning for each port that only zab-server opens. `theirs` has those of the running
/// Apache ZooKeeper. Without them, the configuration shows what release 3.9 would open.
pub(super) fn new_ports(config: &Config, theirs: Option<&BTreeSet<u16>>) -> Vec<String> {
    let process = &config.process;
    let has_provider = process.entries.iter().any(|it| it.1.ends_with(keys::PROMETHEUS_PROVIDER));
    let http = process.http.as_ref().map_or(0, |it| it.address.port);
    let admin = process.admin.as_ref().map_or(0, |it| it.address.port);
    let mut warnings = Vec::new();
    for (port, is_usual, purpose, advice) in [
        (
            http,
            has_provider,
            "metrics and probes",
            "metricsProvider.httpPort to another port or to 0",
        ),
        (admin, true, "the AdminServer", "admin.serverPort or admin.enableServer=false"),
    ] {
        if port != 0 && !theirs.map_or(is_usual, |it| it.contains(&port)) {
            warnings.push(format!(
                "zab-server opens port {port} for {purpose}, and Apache ZooKeeper does not. If \
                 another program needs that port, set {advice}"
            ));
        }
    }
    warnings
}
