//! Counts and logs what happens to the clients' connections.

use std::collections::BTreeMap;

use relay::{Close, Reason};

/// The shortest time between two warnings with one reason. A client may reconnect in a tight loop.
const WARNING_INTERVAL_MS: u64 = 1_000;

/// The counters of a proxy.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// The open client connections.
    pub connections: usize,
    /// The sessions that moved to another server unnoticed.
    pub moves: u64,
    /// The total duration of those moves.
    pub move_ms: u64,
    /// The client connections that have ended.
    pub closes: BTreeMap<Reason, u64>,
    next_warning_ms: BTreeMap<Reason, u64>,
}

impl Stats {
    pub(crate) fn on_moved(&mut self, session: i64, server: &str, took_ms: u64, after_crash: bool) {
        self.moves += 1;
        self.move_ms += took_ms;
        tracing::info!(session = %format_args!("{session:#x}"), server, took_ms, after_crash, "session moved");
    }

    pub(crate) fn on_closed(&mut self, now_ms: u64, session: i64, server: &str, close: &Close) {
        *self.closes.entry(close.reason).or_default() += 1;
        let (session, reason, why) = (format!("{session:#x}"), close.reason.name(), &close.why);
        let next_warning_ms = self.next_warning_ms.entry(close.reason).or_default();
        if close.reason == Reason::Client || now_ms < *next_warning_ms {
            tracing::debug!(%session, server, reason, "client connection closed: {why}");
            return;
        }
        tracing::warn!(%session, server, reason, "client connection closed: {why}");
        *next_warning_ms = match close.reason {
            // These follow from a setting, so they recur at every restart.
            Reason::ClientLogin | Reason::LocalSession => u64::MAX,
            _ => now_ms + WARNING_INTERVAL_MS,
        };
    }
}
