//! The proxy's copy of what a server would say in its last messages, in case it is lost.

use std::collections::BTreeSet;

use jute::moves::{self, Progress, Watch, WatchType};

/// The memory of a watch besides its path, in the set or in a message.
const WATCH_BYTES: usize = 64;

/// What one server connection has reported.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    watches: BTreeSet<(WatchType, Box<str>)>,
    /// The memory of `watches`. Once it has exceeded the limit, they are dropped.
    bytes: usize,
    /// The last progress, unless anything has happened since.
    pub(crate) progress: Option<Progress>,
    /// The time within which the server has promised its next message.
    pub(crate) alive_ms: Option<u64>,
}

impl Reports {
    pub(crate) fn on_watch_changed(&mut self, watch: &Watch<'_>, is_set: bool) {
        self.progress = None;
        let (entry, bytes) = ((watch.kind, watch.path.into()), WATCH_BYTES + watch.path.len());
        if self.bytes > moves::WATCH_BYTES_MAX {
            self.watches.clear();
        } else if !is_set {
            self.bytes -= if self.watches.remove(&entry) { bytes } else { 0 };
        } else if self.watches.insert(entry) {
            self.bytes += bytes;
        }
    }

    /// Returns all watches, unless there were too many.
    pub(crate) fn watches(&self) -> Option<impl Iterator<Item = Watch<'_>>> {
        debug_assert!(
            self.bytes > moves::WATCH_BYTES_MAX
                || self.bytes
                    == self.watches.iter().map(|(_, path)| WATCH_BYTES + path.len()).sum::<usize>(),
            "no watch is dropped below the limit"
        );
        let watches = self.watches.iter().map(|(kind, path)| Watch { kind: *kind, path });
        (self.bytes <= moves::WATCH_BYTES_MAX).then_some(watches)
    }
}
