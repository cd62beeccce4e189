//! Lets the exhaustive check reset the counters of the log.

use super::LogView;

impl LogView {
    /// Counts appends and their bytes from zero, as after a restart, unless an append is pending.
    pub(crate) fn reset_counters(&mut self) {
        if self.append_durable == self.append_last && self.unwritten_bytes() == 0 {
            (self.append_last, self.append_durable) = Default::default();
            (self.appended_bytes, self.settled_bytes) = (0, 0);
            self.entries.iter_mut().for_each(|it| (it.append, it.end) = Default::default());
        }
    }
}
