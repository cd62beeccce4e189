//! Ends the replay on top of a snapshot that Apache ZooKeeper wrote while its tree changed.
//!
//! Most leaders send the transactions that their snapshot may contain before NEWLEADER. Release 3.4
//! queues NEWLEADER before it writes the snapshot, and UPTODATE afterwards. Its learner therefore
//! still replays when it starts to follow.

use zab::{Capabilities, Zxid};

use super::{Replica, Role};
use crate::io::{Output, Report};

impl Replica {
    /// Decides where the replay ends. Call it when the server starts to lead or to follow.
    pub(super) fn bound_replay(&mut self, outputs: &mut Vec<Output>) {
        let has_apache_leader = matches!(self.role, Role::Learner(_))
            && self.zab.leader_capabilities() == Capabilities::NONE;
        let fuzzy_until = if has_apache_leader { self.zab.committed() } else { Zxid::ZERO };
        self.incoming.on_synchronized(fuzzy_until);
        if !self.is_replaying() {
            self.finish_replay(outputs);
        }
    }

    /// Whether a server that follows may have a tree that never existed. It then takes no clients.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        matches!(self.role, Role::Learner(_)) && self.applied() < self.incoming.fuzzy_until()
    }

    /// Reports the znodes whose ACL the replay has not brought.
    pub(super) fn finish_replay(&mut self, outputs: &mut Vec<Output>) {
        let paths = self.tree.write().take_unknown_acls().unwrap_or_default();
        if !paths.is_empty() {
            outputs.push(Output::Report(Report::UnknownAcls { paths }));
        }
    }
}
