//! How much is done in one piece. One transaction may be about a hundred thousand znodes, and the
//! thread that prepares or applies it has peers to hear meanwhile.

/// Bytes of paths and data that take about as long as the rest of an operation.
const OPERATION_BYTES: usize = 256;

/// The same of entries of ACLs that are gone through.
const OPERATION_EFFORT: usize = 128;

/// Operations that may still be done; each takes a microsecond or two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    allowed: usize,
    spent: usize,
}

impl Budget {
    /// For so many operations, and the one that passes them.
    #[must_use]
    pub const fn new(operations: usize) -> Self {
        Self { allowed: operations, spent: 0 }
    }

    /// Counts an operation of so many bytes.
    pub const fn spend(&mut self, bytes: usize) {
        self.spent += 1 + bytes / OPERATION_BYTES;
    }

    /// Counts the [effort](crate::AclList::effort) of an ACL; that of a short one is nothing.
    pub(crate) const fn spend_effort(&mut self, effort: usize) {
        self.spent += effort / OPERATION_EFFORT;
    }

    /// Counts what was spent of another.
    pub const fn add(&mut self, other: Self) {
        self.spent += other.spent;
    }

    /// Gives up what is left.
    pub fn give_up(&mut self) {
        self.spent = self.spent.max(self.allowed);
    }

    /// Whether nothing more may begin.
    #[must_use]
    pub const fn is_spent(&self) -> bool {
        self.spent >= self.allowed
    }
}
