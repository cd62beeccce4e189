//! The wait for a successor after a leadership transfer. The server is no candidate meanwhile.

use super::{PendingHandOff, Server, TransferTrigger};
use crate::io::Output;
use crate::zxid::Millis;

/// How long a server waits for another leader after it transferred leadership.
const HAND_OFF_WAIT_MS: u64 = 2_000;

impl Server {
    /// Starts waiting for another leader after a leadership transfer.
    pub(crate) fn await_successor(&mut self, now: Millis, trigger: TransferTrigger) {
        self.hand_off = Some(PendingHandOff { until: now.plus(HAND_OFF_WAIT_MS), trigger });
    }

    /// Whether this server transferred leadership and has seen no successor yet. It is not a
    /// candidate meanwhile.
    pub(crate) fn awaits_successor(&self) -> bool {
        self.hand_off.is_some()
    }

    pub(crate) fn hand_off_deadline(&self) -> Option<Millis> {
        self.hand_off.as_ref().map(|hand_off| hand_off.until)
    }

    /// Ends the hand-off, because another server leads or the wait timed out.
    pub(crate) fn finish_hand_off(&mut self, outputs: &mut Vec<Output>) {
        let Some(hand_off) = self.hand_off.take() else { return };
        if hand_off.trigger == TransferTrigger::HandOffInput {
            outputs.push(Output::HandedOff);
        }
    }

    /// Handles `Input::HandOff` on a server that does not lead. The hand-off completes immediately,
    /// unless a transfer is still in progress.
    pub(crate) fn on_hand_off(&mut self, outputs: &mut Vec<Output>) {
        match &mut self.hand_off {
            Some(hand_off) => hand_off.trigger = TransferTrigger::HandOffInput,
            None => outputs.push(Output::HandedOff),
        }
    }
}
