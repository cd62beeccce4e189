//! Warns if the other members cannot reach this server, because its peer ports listen only on
//! loopback. Debian's `/etc/hosts` causes that: it maps the host's own name to 127.0.1.1.

use std::net::{IpAddr, UdpSocket};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use membership::Member;
use zab::ServerId;

use crate::config::{Config, QuorumListen};
use crate::network::resolver;

/// How long a name lookup may delay `--check`.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs [`warn_if_unreachable`] without delaying the start.
pub(super) fn warn_in_background(config: Rc<Config>, id: ServerId) {
    tokio::task::spawn_local(async move { warn_if_unreachable(&config, id).await });
}

/// Logs the warning if the host of server `id` has only loopback addresses, and another member is
/// on another machine.
pub(super) async fn warn_if_unreachable(config: &Config, id: ServerId) {
    let Some((members, own)) = config.ensemble.members.as_ref().zip(config.ensemble.member(id))
    else {
        return;
    };
    if config.process.quorum_listen == QuorumListen::All || config.forwarded_peer_ports().is_some()
    {
        return;
    }
    let bound = addresses(own).await;
    let Some(address) = bound.first().filter(|_| bound.iter().all(IpAddr::is_loopback)) else {
        return;
    };
    let found = join_all(members.servers().values().map(addresses)).await;
    let is_remote = |found: &[IpAddr]| !found.is_empty() && !found.iter().any(is_local);
    if let Some((other, _)) = members.servers().keys().zip(found).find(|it| is_remote(&it.1)) {
        let host = &own.addresses[0].host;
        tracing::warn!(
            "server.{id}: the quorum and election ports listen only on loopback, because {host} \
             means {address} here, so server.{other} on another machine cannot connect. Correct \
             /etc/hosts or the server.{id} line, or set quorumListenOnAllIPs=true"
        );
    }
}

/// Returns the addresses of a member's hosts, without those that do not resolve.
async fn addresses(member: &Member) -> Vec<IpAddr> {
    let mut all = Vec::new();
    for name in member.election_addresses() {
        let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, resolver::system().resolve(&name));
        if let Ok(Ok(found)) = lookup.await {
            all.extend(found.iter().map(|it| it.ip()));
        }
    }
    all
}

/// Whether this machine has `address`. Binding a socket sends nothing.
pub(super) fn is_local(address: &IpAddr) -> bool {
    address.is_loopback() || UdpSocket::bind((*address, 0)).is_ok()
}
