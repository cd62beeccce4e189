//! Times the round trip of each quorum link, with the packets that its other end echoes anyway.
//!
//! A leader times its pings, and a learner its heartbeats. The kernel's own estimate would end at a
//! service mesh or a load balancer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use zab::{LinkId, Message, ServerId};

#[derive(Debug)]
struct Link {
    peer: ServerId,
    /// The packet that is being timed, and when it was sent.
    probe: Option<(i64, Instant)>,
    latest: Option<Duration>,
}

/// The links whose other end echoes every ping or heartbeat.
#[derive(Debug, Default)]
pub(super) struct RoundTrips(BTreeMap<LinkId, Link>);

impl RoundTrips {
    pub(super) fn add(&mut self, link: LinkId, peer: ServerId) {
        self.0.insert(link, Link { peer, probe: None, latest: None });
    }

    pub(super) fn remove(&mut self, link: LinkId) {
        self.0.remove(&link);
    }

    pub(super) fn on_sent(&mut self, link: LinkId, message: &Message) {
        if let Some(number) = probe_number(link, message)
            && let Some(timed) = self.0.get_mut(&link)
        {
            timed.probe.get_or_insert_with(|| (number, Instant::now()));
        }
    }

    pub(super) fn on_received(&mut self, link: LinkId, message: &Message) {
        if let Some(number) = probe_number(link, message)
            && let Some(timed) = self.0.get_mut(&link)
            && let Some((_, sent_at)) = timed.probe.take_if(|(sent, _)| *sent == number)
        {
            timed.latest = Some(sent_at.elapsed());
        }
    }

    /// Returns the latest round trip to each peer.
    pub(super) fn latest(&self) -> BTreeMap<ServerId, Duration> {
        self.0.values().filter_map(|link| Some((link.peer, link.latest?))).collect()
    }
}

/// Returns the number that a timed packet and its echo have in common.
fn probe_number(link: LinkId, message: &Message) -> Option<i64> {
    match message {
        Message::Ping { zxid, .. } if !link.is_dialed() => Some(zxid.0),
        Message::Heartbeat { sent_at: Some(at) } if link.is_dialed() => Some(at.0.cast_signed()),
        _ => None,
    }
}
