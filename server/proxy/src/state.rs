//! What all connections of a proxy share.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use relay::{Credentials, Owners, Servers, Settings};
use tokio::time::Instant;

use crate::stats::Stats;

/// Where the servers are, and how the proxy logs in to them.
#[derive(Clone, Debug, Default)]
pub struct Upstream {
    /// The servers, as `host:port`.
    pub servers: Vec<String>,
    /// The TLS settings, or `None` for plaintext.
    pub tls: Option<client::Tls>,
    /// The login that every session gets.
    pub credentials: Credentials,
    /// Whether the members' own addresses are tried when all of `servers` have failed.
    pub learns_members: bool,
}

impl Upstream {
    /// Returns the servers of `host:port,host:port`, without TLS or a login.
    #[must_use]
    pub fn plain(servers: &str) -> Self {
        Self { servers: servers.split(',').map(str::to_owned).collect(), ..Self::default() }
    }
}

/// A proxy for one ensemble.
#[derive(Debug)]
pub struct Proxy {
    pub(crate) settings: Settings,
    pub(crate) started: Instant,
    pub(crate) stats: Mutex<Stats>,
    pub(crate) owners: Mutex<Owners>,
    pub(crate) dialer: client::Dialer,
    upstream: Mutex<Arc<Upstream>>,
    pub(crate) servers: Mutex<Servers<String>>,
}

impl Proxy {
    /// Creates a proxy that does not listen yet.
    #[must_use]
    pub fn new(upstream: Upstream, settings: Settings) -> Arc<Self> {
        Arc::new(Self {
            settings,
            started: Instant::now(),
            stats: Mutex::default(),
            owners: Mutex::default(),
            dialer: client::Dialer::default(),
            upstream: Mutex::new(Arc::new(upstream)),
            servers: Mutex::new(Servers::new(getrandom::u32().unwrap_or(0) as usize)),
        })
    }

    /// Uses other addresses, certificates or passwords from the next server connection on.
    pub fn set_upstream(&self, upstream: Upstream) {
        *self.upstream.lock() = Arc::new(upstream);
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.stats.lock().clone()
    }

    pub(crate) fn upstream(&self) -> Arc<Upstream> {
        self.upstream.lock().clone()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Calls [`Servers::choose`]. Without any server, the address is empty and its dial fails.
    pub(crate) fn choose(
        &self,
        upstream: &Upstream,
        tried: &mut Vec<String>,
        is_first: bool,
        silent: Option<&String>,
        prefers_near: bool,
    ) -> String {
        let mut addresses = upstream.servers.clone();
        // A single address may lead to several servers.
        addresses.retain(|it| Some(it) != silent || upstream.servers.len() == 1);
        // A learned address may be another name of the silent server.
        let is_given = is_first || silent.is_some();
        let is_exhausted = addresses.iter().all(|address| tried.contains(address));
        let choose = if is_exhausted && !is_given {
            Servers::choose_again
        } else if prefers_near {
            Servers::choose_near
        } else {
            Servers::choose
        };
        choose(&mut self.servers.lock(), self.now_ms(), &addresses, tried).unwrap_or_default()
    }

    /// Records the members that `server` has reported. A loopback address means something only on
    /// that server's host, and even there it may be the proxy's own, which has `own_port`.
    pub(crate) fn learn(&self, mut members: Vec<String>, server: &str, own_port: u16) {
        if self.upstream().learns_members {
            let is_local = loopback_port(server).is_some();
            members.retain(|it| loopback_port(it).is_none_or(|port| is_local && port != own_port));
            self.servers.lock().learned = members;
        }
    }

    pub(crate) fn avoid(&self, server: &str, for_ms: u64) {
        self.servers.lock().avoid(self.now_ms(), server.to_owned(), for_ms);
    }
}

/// Returns the port of a loopback address.
fn loopback_port(address: &str) -> Option<u16> {
    let address: SocketAddr = address.replace("localhost:", "127.0.0.1:").parse().ok()?;
    address.ip().is_loopback().then(|| address.port())
}
