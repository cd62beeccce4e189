//! The changes that the core reports to the shards.

use tree::Change;

/// The changes made by one transaction. Most transactions make one change, which needs no
/// allocation.
#[derive(Clone, Debug)]
pub enum Changes {
    /// At most one change.
    Few(Option<Change>),
    /// The changes of a multi or of a session close.
    Many(Vec<Change>),
}

impl Changes {
    /// Takes all elements of `changes` and leaves it empty.
    pub fn take(changes: &mut Vec<Change>) -> Self {
        match changes.len() {
            0 | 1 => Self::Few(changes.pop()),
            _ => Self::Many(std::mem::take(changes)),
        }
    }

    /// Returns the changes in order.
    #[must_use]
    pub fn as_slice(&self) -> &[Change] {
        match self {
            Self::Few(change) => change.as_slice(),
            Self::Many(changes) => changes,
        }
    }

    /// Returns the changes after the first `count`, or `None` if there are no more.
    pub(crate) fn after(mut self, count: usize) -> Option<Self> {
        let has_rest = count < self.as_slice().len();
        if let (true, Self::Many(changes)) = (has_rest, &mut self) {
            changes.drain(..count);
        }
        has_rest.then_some(self)
    }
}
