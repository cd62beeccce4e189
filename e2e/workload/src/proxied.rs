//! Runs the code of `zab proxy` inside this process. The `zab` command would take minutes to
//! compile, because it has the Kubernetes libraries.

use std::sync::Arc;

use proxy::{Proxy, Settings, Upstream};
use tokio::net::TcpListener;

/// Starts a proxy for `servers` on the current runtime. Also returns its loopback address.
///
/// # Errors
/// Fails if it cannot listen.
pub async fn start(servers: &str) -> anyhow::Result<(String, Arc<Proxy>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let proxy = Proxy::new(Upstream::plain(servers), Settings::default());
    tokio::spawn(proxy.clone().serve(listener, usize::MAX));
    Ok((address, proxy))
}
