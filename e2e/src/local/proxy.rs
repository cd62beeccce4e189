//! `zab proxy` inside the test process.

use std::sync::Arc;

use anyhow::Result;
use proxy::{Proxy, Settings, Stats, Upstream};
use tokio::net::TcpListener;

use crate::background::Background;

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
        let listener = background.runtime().block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?.to_string();
        let proxy = Proxy::new(Upstream::plain(servers), Settings::default());
        background.runtime().spawn(proxy.clone().serve(listener, usize::MAX));
        Ok(Self { address, proxy, _background: background })
    }

    /// Returns the proxy's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.proxy.stats()
    }
}
