//! Everything in which the two servers may differ. `docs/compatibility.md` lists the differences
//! that clients can see.
//!
//! Times, zxids, session ids and the order of unordered lists differ between any two servers.
//! `format` replaces them with values that must be equal.

use jute::{ErrorCode, OpCode, OpKind};

use super::step::{Action, Field, Request, Step};

/// Settings that make Apache ZooKeeper's responses depend only on the requests.
///
/// - **Reaping** runs on a timer, so no container or TTL znode is reaped during a run.
/// - **Stale quota usage:** Apache ZooKeeper caches a response until the znode's Stat changes, and
///   the Stat of `zookeeper_stats` does not change with its data. zab-server returns the current
///   data, as Apache ZooKeeper does without the cache.
pub(super) const SETTINGS: &str =
    "-Dznode.container.checkIntervalMs=2000000000\n-Dzookeeper.maxResponseCacheSize=0\n";

/// **Hard quotas on an ensemble:** both leaders check a quota against the writes that they have
/// applied, and a follower can respond before its leader has applied a write. The next result would
/// depend on timing, so only standalone servers get this setting.
pub(super) const HARD_QUOTAS: &str = "-Dzookeeper.enforceQuota=true\n";

/// The kind of session that the servers create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sessions {
    Global,
    Local,
}

/// Whether the server is alone, or follows a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topology {
    Standalone,
    Follower,
}

/// Returns the name of the intended difference that `step` could show. No such step is run.
pub(super) fn intended_difference(step: &Step, sessions: Sessions) -> Option<&'static str> {
    let Action::Send(requests) = &step.action else { return None };
    if writes_behind_set_acl(requests) {
        return Some("write behind an uncommitted setACL");
    }
    if sessions == Sessions::Local && may_upgrade_behind_read(requests) {
        return Some("session upgrade behind a read");
    }
    if sessions == Sessions::Local && requests.iter().any(has_ephemeral_and_invalid_flags) {
        return Some("session upgrade for an undecodable multi");
    }
    requests.iter().find_map(|request| match request.op {
        OpCode::CreateContainer if sessions == Sessions::Local && has_ephemeral_flag(request) => {
            Some("ephemeral container of a local session")
        }
        OpCode::CreateSession | OpCode::DeleteContainer => Some("internal opcodes"),
        _ if watches_empty_path(request) => Some("empty path in a watch"),
        _ if has_null_acl_in_multi(request) => Some("null ACL in a multi"),
        _ if has_ttl_opcode_without_ttl(request) => Some("createTTL without a TTL"),
        _ if has_ephemeral_container_in_multi(request) => Some("ephemeral container in a multi"),
        _ if creates_blank_name(request) => Some("blank name under a quota"),
        _ => None,
    })
}

/// Returns the operations of a multi, and none for any other request.
fn operations(request: &Request) -> &[Request] {
    if let [Field::Operations(operations)] = &request.fields[..] { operations } else { &[] }
}

/// Returns `request` and its operations.
fn with_operations(request: &Request) -> impl Iterator<Item = &Request> {
    std::iter::once(request).chain(operations(request))
}

fn has_ephemeral_flag(request: &Request) -> bool {
    matches!(request.fields.get(3), Some(Field::Int(1 | 3)))
}

/// zab-server may commit the upgrade of a local session before it responds to an earlier read. The
/// response has the same content, but a later zxid in its header.
fn may_upgrade_behind_read(requests: &[Request]) -> bool {
    let later = requests.iter().skip_while(|request| request.op.kind() == OpKind::Write);
    later.flat_map(with_operations).any(has_ephemeral_flag)
}

/// Both servers refuse such a multi. zab-server makes the session global first, and Apache
/// ZooKeeper does not.
fn has_ephemeral_and_invalid_flags(request: &Request) -> bool {
    let is_invalid = |operation: &Request| {
        let valid = if operation.op == OpCode::CreateTtl { 5..=6 } else { 0..=4 };
        matches!(operation.fields.get(3), Some(Field::Int(flags)) if !valid.contains(flags))
            || operation.op.kind() == OpKind::Read
    };
    operations(request).iter().any(has_ephemeral_flag) && operations(request).iter().any(is_invalid)
}

/// Both servers create a container for a `createContainer` with an ephemeral flag. Apache ZooKeeper
/// refuses children for it until the multi has ended, and zab-server accepts them.
fn has_ephemeral_container_in_multi(request: &Request) -> bool {
    let is_container = |operation: &&Request| operation.op == OpCode::CreateContainer;
    operations(request).iter().filter(is_container).any(has_ephemeral_flag)
}

/// Apache ZooKeeper skips names that are only spaces when it looks for a quota, so it counts
/// `/t/ /a` for the quota of `/t/a`. zab-server does not.
fn creates_blank_name(request: &Request) -> bool {
    // Only a create has four or more fields and starts with a path.
    with_operations(request).any(|request| {
        matches!(&request.fields[..], [Field::Text(path), _, _, _, ..] if path.ends_with("/ "))
    })
}

/// Apache ZooKeeper checks a write against the old ACL until a `setACL` is committed, so its result
/// depends on timing. zab-server always checks against the new ACL.
fn writes_behind_set_acl(requests: &[Request]) -> bool {
    let mut later = requests.iter().skip_while(|request| request.op != OpCode::SetAcl).skip(1);
    later.any(|request| request.op.kind() == OpKind::Write)
}

/// An Apache ZooKeeper ensemble never responds to such a multi. zab-server responds with
/// `MarshallingError`, as a standalone Apache ZooKeeper does.
fn has_null_acl_in_multi(request: &Request) -> bool {
    operations(request).iter().any(|operation| matches!(operation.fields.get(2), Some(Field::Null)))
}

/// Apache ZooKeeper exits when it applies a `createTTL` whose mode has no TTL and whose TTL is
/// negative. zab-server responds with `BadArguments`.
fn has_ttl_opcode_without_ttl(request: &Request) -> bool {
    request.op == OpCode::CreateTtl
        && matches!(request.fields[..], [.., Field::Int(0..=4), Field::Long(..0)])
}

/// Apache ZooKeeper stores a watch on the empty path but never fires it. zab-server watches the
/// root.
fn watches_empty_path(request: &Request) -> bool {
    let is_about_a_watch = match request.op {
        OpCode::AddWatch | OpCode::CheckWatches | OpCode::RemoveWatches => true,
        _ => matches!(request.fields.get(1), Some(Field::Flag(true))),
    };
    is_about_a_watch && matches!(&request.fields[0], Field::Text(path) if path.is_empty())
}

/// **Order of ephemeral deletions:** Apache ZooKeeper deletes the ephemeral znodes of a session in
/// the order of a hash table. Returns whether the events of `step` may therefore come in any order.
pub(super) fn has_unordered_events(step: &Step) -> bool {
    matches!(&step.action, Action::Send(requests)
        if requests.iter().any(|request| request.op == OpCode::CloseSession))
}

/// **Zxid of an undecodable write:** zab-server always uses up a zxid for it, and Apache ZooKeeper
/// only for some kinds. Returns whether the zxid of a response with `error` is therefore not
/// counted.
pub(super) fn may_use_extra_zxid(error: i32) -> bool {
    error == ErrorCode::MarshallingError.code()
}

/// **Zxid of an expired session's handshake:** zab-server commits a transaction before it reports
/// that a session has expired, so that a deposed leader cannot report that. Returns whether the
/// zxids of `step` are therefore not counted.
pub(super) fn may_use_extra_zxids(step: &Step) -> bool {
    matches!(step.action, Action::ResumeClosed)
}

/// **Zxid of a resumed session:** zab-server's leader logs each resumption, so that a write that
/// another server still holds has no effect.
pub(super) fn resuming_uses_a_zxid(topology: Topology) -> bool {
    topology == Topology::Follower
}

/// **Order of `auth` entries:** Apache ZooKeeper expands the `auth` scheme to the client's
/// identities in the order of a hash table, and zab-server in the order of authentication. Sorts
/// each run of `entries` that can come from one expansion. An entry is its permissions and its id.
pub(super) fn sort_expanded_entries(entries: &mut [(i32, String)]) {
    let is_digest = |id: &str| id.starts_with("\"digest\"");
    let runs = entries.chunk_by_mut(|a, b| a.0 == b.0 && is_digest(&a.1) && is_digest(&b.1));
    runs.for_each(<[_]>::sort);
}
