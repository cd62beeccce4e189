//! Turns the connection options into the source of a backup.

use ::backup::source::{Login, Settings, SourceServers};
use anyhow::Result;
use tokio::runtime::Handle;

use super::options::Labels;
use crate::exit::Code;
use crate::invocation::Invocation;

/// A server waits 10 s for its leader before it says that it has none.
const TIMEOUT_MIN: std::time::Duration = std::time::Duration::from_secs(30);

/// Returns the servers. It reads the files with passwords and certificates.
pub(super) fn source(
    invocation: &Invocation<'_>,
    runtime: &Handle,
    labels: &Labels,
) -> Result<SourceServers> {
    let (endpoint, settings) = invocation.locate(runtime)?;
    if !endpoint.chroot.is_empty() {
        return Err(Code::Usage.error(format!(
            "a backup holds the whole ensemble, but the address has the chroot {:?}. Remove it. To copy a subtree, use `zab export`",
            endpoint.chroot
        )));
    }
    if endpoint.sasl.is_some() && endpoint.tls.is_none() {
        return Err(Code::Usage.error(
            "a backup cannot log in with SASL, and would send the password in clear text. Use TLS, \
             or pass --digest to allow that",
        ));
    }
    let login = endpoint.digest.or(endpoint.sasl);
    Ok(SourceServers::new(Settings {
        servers: endpoint.servers,
        tls: endpoint.tls,
        login: login.map(|login| Login { user: login.user, password: login.password }),
        timeout: settings.connect_timeout.max(TIMEOUT_MIN),
        site: labels.site.clone(),
    }))
}
