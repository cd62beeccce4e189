//! Lets the exhaustive check reset the counters of the log.

use super::LogView;
use crate::io::AppendId;

impl LogView {
    /// Counts appends and their bytes from zero, as after a restart, unless an append is pending.
    pub(crate) fn reset_counters(&mut self) {
        if self.append_durable == self.append_last && self.unwritten_bytes() == 0 {
            self.append_last = AppendId(0);
            self.append_durable = AppendId(0);
            self.appended_bytes = 0;
            self.settled_bytes = 0;
            for entry in &mut self.entries {
                entry.append = AppendId(0);
                entry.end = 0;
            }
        }
    }
}
