//! Who waits for a long answer to be begun.
//!
//! Nobody can tell how long one is before it is made. So each gets a few pieces first, and goes to
//! a second queue if that was not enough; either queue has half of all pieces. Whoever asks for a
//! thousand results then does not wait for the megabytes of everybody before it. In both,
//! addresses take turns.

use super::address_line::{AddressLine, Applicant};
use crate::request::ConnectionId;

/// Pieces that an answer gets at first: more than a client of Java takes unless it is told to.
const FIRST_PIECES: usize = 8;

/// What is known of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// It has had so many of its first pieces.
    Unknown { pieces: usize },
    /// They were not enough.
    Great,
}

impl Length {
    pub(super) const NEW: Self = Self::Unknown { pieces: 0 };
}

/// What becomes of an answer that is not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    GoesOn,
    /// It stands in line again, and begins anew.
    GivesWay,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct LongLine {
    unknown: AddressLine<()>,
    great: AddressLine<()>,
    /// Pieces that the first queue has had more than the second.
    lead: isize,
}

impl LongLine {
    pub(super) fn is_empty(&self) -> bool {
        self.unknown.is_empty() && self.great.is_empty()
    }

    pub(super) fn join(&mut self, applicant: Applicant) {
        self.unknown.join(applicant, ());
    }

    pub(super) fn leave(&mut self, connection: ConnectionId) {
        self.unknown.leave(connection);
        self.great.leave(connection);
    }

    /// Takes out whose turn it is.
    pub(super) fn next(&mut self) -> Option<(ConnectionId, Length)> {
        // Nothing is owed to a queue that is empty.
        if self.unknown.is_empty() {
            self.lead = self.lead.max(0);
        }
        if self.great.is_empty() {
            self.lead = self.lead.min(0);
        }
        if self.lead <= 0
            && let Some(((first, _), ())) = self.unknown.next()
        {
            return Some((first, Length::NEW));
        }
        self.great.next().map(|((first, _), ())| (first, Length::Great))
    }

    /// Counts a piece of an answer.
    pub(super) fn count(&mut self, length: &mut Length) {
        match length {
            Length::Unknown { pieces } => (*pieces, self.lead) = (*pieces + 1, self.lead + 1),
            Length::Great => self.lead -= 1,
        }
    }

    /// Decides about an answer that its last piece has not finished.
    pub(super) fn judge(&mut self, applicant: Applicant, length: &mut Length) -> Verdict {
        if *length != (Length::Unknown { pieces: FIRST_PIECES }) {
            return Verdict::GoesOn;
        }
        *length = Length::Great;
        if self.is_empty() {
            return Verdict::GoesOn;
        }
        self.great.join(applicant, ());
        Verdict::GivesWay
    }
}
