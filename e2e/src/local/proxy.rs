//! `zab proxy` inside the test process.

use std::sync::Arc;

use anyhow::Result;
use proxy::{Proxy, Stats, Upstream};

use testkit::background::Background;

/// A proxy on a free loopback port. Dropping it closes its connections.
#[derive(Debug)]
pub struct LocalProxy {
    /// The connect string for clients.
    pub address: String,
    proxy: Arc<Proxy>,
    _background: Background,
}

impl LocalProxy {
    /// Starts a proxy for `servers`, given as `host:port,host:port`.
    ///
    /// # Errors
    /// Fails if it cannot listen.
    pub fn start(servers: &str) -> Result<Self> {
        let background = Background::new()?;
        let (address, proxy) = background.runtime().block_on(workload::proxied::start(servers))?;
        Ok(Self { address, proxy, _background: background })
    }

    /// Makes the proxy try the other members when all of `servers` fail, as with `--server`.
    pub fn learn_members(&self, servers: &str) {
        self.proxy.set_upstream(Upstream { learns_members: true, ..Upstream::plain(servers) });
    }

    /// Returns the proxy's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.proxy.stats()
    }
}
