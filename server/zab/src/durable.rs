//! A marker type for values that survive a crash.

/// A value that is on stable storage: it was recovered at startup, or the store reported it as
/// written.
///
/// Everything that other servers rely on is built from this type: an ACK, the epoch in ACKEPOCH,
/// and the leader's own share of a quorum. The compiler thus prevents building them from a write
/// that is still in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Durable<T>(T);

impl<T: Copy> Durable<T> {
    /// Wraps `value`. The caller must know that the store reported it as durable.
    pub(crate) fn reported(value: T) -> Self {
        Self(value)
    }

    /// Returns the wrapped value.
    pub(crate) fn get(self) -> T {
        self.0
    }
}
