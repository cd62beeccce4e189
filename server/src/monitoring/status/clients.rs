//! The statistics of client connections.

use std::collections::BTreeMap;
use std::time::Instant;

use replica::shard::{Activity, NamespaceTallies, Tally};

use crate::runtime::timing::Summary;

/// The sizes of what clients have read and have been sent since startup.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientActivity {
    /// The sizes of responses and watch events since the last reset.
    pub frame_sizes: Tally,
    /// The bytes of responses, except those to handshakes and pings.
    pub response_bytes: u64,
    /// The bytes of watch events.
    pub event_bytes: u64,
    /// The connections notified per change, in the order of [`Activity::notified`].
    pub notified: [Summary; 4],
    /// The sizes of reads.
    pub reads: Namespaces,
}

impl ClientActivity {
    /// Adds the latest activity of a shard.
    pub fn add(&mut self, now: Instant, activity: Activity) {
        for sizes in [activity.pings, activity.events, activity.responses] {
            self.frame_sizes.merge(sizes);
        }
        self.response_bytes += activity.responses.sum;
        self.event_bytes += activity.events.sum;
        for (summary, tally) in self.notified.iter_mut().zip(activity.notified) {
            summary.record_sampled(now, tally);
        }
        self.reads.add(now, activity.reads);
    }

    /// Adds the activity of another shard.
    pub fn merge(&mut self, other: &Self) {
        self.frame_sizes.merge(other.frame_sizes);
        self.response_bytes += other.response_bytes;
        self.event_bytes += other.event_bytes;
        for (summary, other) in self.notified.iter_mut().zip(&other.notified) {
            summary.merge(other);
        }
        for (name, summary) in &other.reads.0 {
            self.reads.0.entry(name.clone()).or_default().merge(summary);
        }
    }
}

/// One summary for each of the first [`NamespaceTallies::NAMESPACES_MAX`] namespaces that were
/// used.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Namespaces(pub BTreeMap<String, Summary>);

impl Namespaces {
    /// Adds the latest totals.
    pub fn add(&mut self, now: Instant, tallies: NamespaceTallies) {
        for (name, tally) in tallies.into_map() {
            if self.0.len() < NamespaceTallies::NAMESPACES_MAX || self.0.contains_key(&name) {
                self.0.entry(name).or_default().record_sampled(now, tally);
            }
        }
    }
}
