//! Tells the other members the address of a new pod, while a DNS cache still returns an old one.
//!
//! If all pods are replaced at once, no server can dial another by its name until the DNS caches
//! expire. The discovery Service has a fixed IP, and leads to a random voter. A new pod sends its
//! server id there. The voter that receives it dials the sender's address in the usual way.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zab::ServerId;

use crate::config::HostPort;
use crate::network::resolver;
use crate::peers::net;
use crate::peers::security::{PeerSecurity, close_after_hello};
use crate::peers::stream::send_now;

/// The first eight bytes of an announcement, which the server id follows. A server that does not
/// know them takes the two for the start of a hello, and ignores it because it is incomplete.
pub(super) const MAGIC: [u8; 8] = *b"\xffzabhere";

/// How long the members have to connect by their names first.
const DELAY: Duration = Duration::from_secs(1);
/// The pause between two announcements. It takes several to reach a given voter.
const PAUSE: Duration = Duration::from_millis(250);
/// The timeout of a dial. The Service may still lead to a deleted pod.
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// How long after its start a server announces itself. It outlasts two DNS caches in a row.
const PERIOD: Duration = Duration::from_mins(1);

/// Returns the server that `message` announces, or `None` if it is no announcement.
pub(super) fn decode(message: &[u8]) -> Option<ServerId> {
    Some(ServerId(u64::from_be_bytes(message.strip_prefix(&MAGIC)?.try_into().ok()?)))
}

/// Returns the discovery Service of the pod at `own`, if the operator has named that pod.
pub(super) fn service_of(own: &HostPort) -> Option<HostPort> {
    let (_pod, peers) = own.host.strip_suffix(".svc")?.split_once('.')?;
    let (ensemble, namespace) = peers.split_once("-peers.")?;
    Some(HostPort { host: format!("{ensemble}-discovery.{namespace}.svc"), port: own.port })
}

/// Announces the server `me` at `service`, while the server is new and that `is_needed`.
pub(super) async fn run(
    me: ServerId,
    service: HostPort,
    security: PeerSecurity,
    timeout: Duration,
    is_needed: impl Fn() -> bool,
) {
    let end = Instant::now() + PERIOD;
    sleep(DELAY).await;
    while Instant::now() < end && !resolver::system().is_missing(&service) {
        if is_needed() {
            let sent = net::finish_handshake(timeout, send(me, &service, &security)).await;
            if let Err(error) = sent {
                tracing::debug!(%error, "failed to announce this server at {service}");
            }
        }
        sleep(PAUSE).await;
    }
}

async fn send(me: ServerId, service: &HostPort, security: &PeerSecurity) -> io::Result<()> {
    let socket = net::dial(std::slice::from_ref(service), DIAL_TIMEOUT).await?;
    let mut channel = security.connect(socket, security.hosts_of_members()).await?;
    send_now(&mut channel.stream, &[MAGIC, me.0.to_be_bytes()].concat()).await?;
    security.log_in(&mut channel, &service.host).await?;
    close_after_hello(channel.stream).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_of_the_operator_have_a_discovery_service() {
        for (own, expected) in [
            ("zk-a-0.zk-peers.shop.svc", Some("zk-discovery.shop.svc:3888")),
            ("a-peers-0.a-peers-peers.b-peers.svc", Some("a-peers-discovery.b-peers.svc:3888")),
            ("zk-0.zk-headless.shop.svc", None),
            ("zk-0.zk-peers.example.com", None),
        ] {
            let service = service_of(&HostPort { host: own.to_owned(), port: 3888 });
            assert_eq!(service.map(|it| it.to_string()).as_deref(), expected);
        }
    }
}
