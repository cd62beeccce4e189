//! Prints the lines of Apache ZooKeeper's log for which Testcontainers modules and scripts wait.
//! They go to standard output, in ZooKeeper's words and order, and only once they are true.

use std::io::{self, Write as _};
use std::time::Duration;

use crate::admin::sources::{Sources, is_running};
use crate::clients::ports::ClientAddresses;
use crate::config::keys;
use crate::logging::telemetry;

/// How often a standalone server is asked whether it serves, which takes it milliseconds.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Prints the lines. Call it when the client ports are open, and the AdminServer's if `has_admin`.
pub(super) async fn print(sources: &Sources, has_admin: bool) {
    let (config, process) = (&sources.config, &sources.config.process);
    if config.directives.is_some() || telemetry::is_json() {
        return;
    }
    while config.ensemble.is_standalone() && !is_running(&sources.monitor.status()) {
        tokio::time::sleep(POLL_EVERY).await;
    }
    let mut lines = Vec::new();
    if let Some(admin) = process.admin.as_ref().filter(|_| has_admin) {
        lines.push(format!(
            "Started AdminServer on address {}, port {} and command URL {}",
            admin.address.host, admin.address.port, admin.command_url
        ));
    }
    // Java prints a name before the slash only if the configuration has no more than a port.
    let has_address = process.entries.iter().any(|(key, value)| {
        key == keys::CLIENT_PORT_ADDRESS.name || key.starts_with("server.") && value.contains(';')
    });
    let status = sources.monitor.status();
    let ClientAddresses { plain, secure } = sources.client_addresses(&status);
    for address in plain.into_iter().chain(secure) {
        let name = if address.is_wildcard() && !has_address { address.host.as_str() } else { "" };
        lines.push(format!("binding to port {name}/{address}"));
    }
    if config.ensemble.is_standalone() {
        lines.push("PrepRequestProcessor (sid:0) started".to_owned());
    }
    let audit = if process.features.audit { "enabled" } else { "disabled" };
    // Standard output may be closed, which is no reason to stop.
    let _ = writeln!(io::stdout(), "{}\nZooKeeper audit is {audit}.", lines.join("\n"));
}
