//! How much is done in one piece. One transaction may be about a hundred thousand znodes, and the
//! thread that prepares or applies it has peers to hear meanwhile.

use crate::change::Change;

/// Entries of an ACL that take about as long to look through as to tell a watcher of an event.
const OPERATION_ENTRIES: usize = 64;

/// What the ACLs of a change count for at most. Each piece is handed to every shard, which takes
/// its time also when nobody watches.
const ACL_OPERATIONS_MAX: usize = 3;

/// Bytes of paths and data that take about as long as the rest of an operation.
const OPERATION_BYTES: usize = 256;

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

    /// Counts the ACLs of changes, which are looked through for each connection that watches.
    pub fn spend_on_watchers(&mut self, changes: &[Change]) {
        let entries = changes.iter().map(|it| it.acl.effort(&[]) + it.parent_acl.effort(&[]));
        let operations = entries.map(|it| (it / OPERATION_ENTRIES).min(ACL_OPERATIONS_MAX));
        self.spent += operations.sum::<usize>();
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

#[cfg(test)]
mod tests {
    use jute::data::Acl;

    use super::*;
    use crate::acl::AclList;
    use crate::change::ChangeKind;

    #[test]
    fn a_change_below_a_long_acl_counts_for_several() {
        for (entries, spent) in [(10, 0), (130, 2), (2500, ACL_OPERATIONS_MAX)] {
            let parent_acl = AclList::from_wire(&vec![Acl::OPEN; entries]);
            let (kind, acl) = (ChangeKind::Created, AclList::OPEN);
            let mut budget = Budget::new(32);
            budget.spend_on_watchers(&[Change {
                zxid: 1,
                kind,
                path: "/a".into(),
                acl,
                parent_acl,
            }]);
            assert_eq!(budget.spent, spent);
        }
    }
}
