//! Finds out whether the voters of the source are running, so that a promotion can be refused while
//! they may have a quorum.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use api::standby::Reachability;
use membership::{HostPort, Members};
use tokio::time::{Instant, sleep, timeout};
use zab::ServerId;

use crate::admin::monitor::Monitor;
use crate::network::resolver;
use crate::peers::net;

/// How often an open election connection is checked. A deleted pod refuses connections only for a
/// moment before its address goes silent.
const CONNECTION_CHECK_EVERY: Duration = Duration::from_millis(20);

/// The time limit of a probe, and the pause after one that failed.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// The longest pause between probes of a voter that answers. Apache ZooKeeper logs each of them.
const ANSWERED_PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a refusal still counts while the same address is silent. It exceeds the time for which
/// the DNS of Kubernetes caches the address of a deleted pod.
const REFUSAL_LASTS: Duration = Duration::from_secs(60);

/// Keeps the state of each voter in `listed` up to date in `monitor`. A voter for which
/// `is_connected` returns true needs no probe.
pub(super) async fn run<T>(
    listed: &Members,
    is_connected: impl Fn(ServerId) -> bool,
    monitor: &Monitor,
) -> T {
    let is_connected = &is_connected;
    let watch = |id| async move {
        let names = listed.servers()[&id].election_addresses();
        let (mut history, mut answered_pause) = (ProbeHistory::default(), CONNECTION_CHECK_EVERY);
        loop {
            let (state, pause) = if is_connected(id) {
                (history, answered_pause) = (ProbeHistory::default(), CONNECTION_CHECK_EVERY);
                (Reachability::Answers, CONNECTION_CHECK_EVERY)
            } else {
                let (found, addresses) = tokio::join!(probe(&names), addresses(&names));
                answered_pause = (answered_pause * 2).min(ANSWERED_PAUSE_MAX);
                let pause =
                    if found == Reachability::Answers { answered_pause } else { PROBE_PAUSE };
                (history.record(Instant::now(), found, addresses), pause)
            };
            monitor.update_standby(|status| {
                status.source.iter_mut().filter(|it| it.id == id.0).for_each(|it| it.state = state);
            });
            sleep(pause).await;
        }
    };
    let _: Vec<()> = futures::future::join_all(listed.voters().map(watch)).await;
    std::future::pending().await
}

/// Connects to the election port and sends nothing. The last good address of a name is tried too,
/// because a pod that is not ready may have no DNS record.
async fn probe(names: &[HostPort]) -> Reachability {
    let mut found = Vec::new();
    for name in names {
        found.push(match net::dial(std::slice::from_ref(name), PROBE_TIMEOUT).await {
            Ok(_) => return Reachability::Answers,
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Reachability::Refuses,
            Err(_) if resolver::system().is_missing(name) => Reachability::Unresolved,
            Err(_) => Reachability::Silent,
        });
    }
    let silent = found.iter().find(|it| **it == Reachability::Silent);
    *silent.or(found.first()).unwrap_or(&Reachability::Unknown)
}

async fn addresses(names: &[HostPort]) -> Vec<SocketAddr> {
    let lookups = futures::future::join_all(names.iter().map(|it| resolver::system().resolve(it)));
    let found = timeout(PROBE_TIMEOUT, lookups).await.unwrap_or_default();
    found.into_iter().flatten().flatten().collect()
}

/// The last refusal of a voter, unless the voter has answered since.
#[derive(Default)]
struct ProbeHistory(Option<(Instant, Vec<SocketAddr>)>);

impl ProbeHistory {
    /// Records the result of a probe of `addresses`, and returns the state to report.
    fn record(
        &mut self,
        now: Instant,
        found: Reachability,
        addresses: Vec<SocketAddr>,
    ) -> Reachability {
        match (found, &self.0) {
            (Reachability::Refuses, _) => self.0 = Some((now, addresses)),
            (Reachability::Silent, Some((at, refused)))
                if now - *at < REFUSAL_LASTS && *refused == addresses =>
            {
                return Reachability::Refuses;
            }
            _ => self.0 = None,
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::Reachability::{Answers, Refuses, Silent};
    use super::*;

    #[test]
    fn refusal_outlasts_silence_only_at_the_same_address_and_for_a_while() {
        let start = Instant::now();
        let last = |probes: &[(u64, Reachability, u8)]| {
            let mut history = ProbeHistory::default();
            let record = |(seconds, found, host): &(u64, Reachability, u8)| {
                let address = SocketAddr::from(([127, 0, 0, *host], 3888));
                history.record(start + Duration::from_secs(*seconds), *found, vec![address])
            };
            probes.iter().map(record).collect::<Vec<_>>().pop().unwrap()
        };
        assert_eq!(last(&[(0, Refuses, 1), (1, Silent, 1), (59, Silent, 1)]), Refuses);
        assert_eq!(last(&[(0, Refuses, 1), (59, Silent, 1), (60, Silent, 1)]), Silent);
        assert_eq!(last(&[(0, Refuses, 1), (1, Silent, 2)]), Silent);
        assert_eq!(last(&[(0, Refuses, 1), (1, Answers, 1), (2, Silent, 1)]), Silent);
    }
}
