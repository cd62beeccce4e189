//! The configuration version that a learner reports to its leader.
//!
//! A leader refuses a learner that reports a higher version than its own. Normally the leader then
//! adopts that version in the next election. A leader with fixed members never does: release
//! `eb5989e`, or a server without `reconfigEnabled`. It would win every election and have no
//! followers, although both versions list the same members.

use crate::ensemble::ServerId;
use crate::server::Server;
use crate::zxid::Zxid;

/// Returns the version to report on attempt number `dials`, counted from 1. After a refusal it is
/// the leader's version, if the leader's configuration has the same members.
pub(super) fn version(server: &Server, leader: ServerId, dials: u32) -> Zxid {
    let own = &server.configurations.current;
    // A version beyond this server's history was set by hand or by a recovery. The leader has to
    // adopt it, or its next membership change would get a lower version.
    let history_end = server.log.last().max(server.epochs.current.start());
    if dials == 1 || own.version > history_end {
        return own.version;
    }
    let text = server.peer_configurations.get(&leader);
    let theirs = text.and_then(|text| server.config.codec.decode_text(text));
    let Some(theirs) = theirs else { return own.version };
    let has_same_members =
        theirs.ensemble == own.ensemble && theirs.quorum_addresses == own.quorum_addresses;
    if has_same_members { theirs.version.min(own.version) } else { own.version }
}
