//! The deadlines and the next actions of what the operator can wait for. The table in `reasons`
//! assigns them.

use std::time::Duration;

/// When a wait sets `Stalled`, and what the user should do then. A next action is an instruction in
/// lower case, without a full stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The wait stalls immediately. Only an administrator can end it, and its message says how.
    NeedsAdministrator,
    /// The wait stalls after this time without progress. The string is the next action.
    After(Duration, &'static str),
    /// The wait stalls after this time plus the time that the spec allows for one server restart.
    /// The string is the next action.
    AfterRestart(Duration, &'static str),
    /// The spec asks for the wait, so it never stalls.
    Requested,
}

/// The deadline for failing requests, which are retried at least twice in this time.
pub const RETRIES: Duration = Duration::from_mins(1);
/// The time within which a volume is expected to be provisioned and attached.
pub(super) const NEW_VOLUME: Duration = Duration::from_mins(2);
/// The deadline for short waits. An election takes seconds, and Kubernetes marks a dead node within
/// this time.
pub const SHORT: Duration = Duration::from_mins(5);
/// The time within which a node autoscaler is expected to add a node.
pub const NEW_NODE: Duration = Duration::from_mins(10);
/// The deadline for starting a pod. It covers a new node, the image pull and the volume attachment.
pub const START: Duration = Duration::from_mins(15);

/// The default next action for a step that keeps failing.
pub const CHECK_STEP: &str = "fix the error in this message; check the operator's RBAC rules, \
    admission webhooks, quotas, and other controllers that write the object";
/// The next action for a step that succeeds but keeps being undone.
pub const CHECK_WRITERS: &str = "find the controller or the webhook that keeps changing the \
    object";
/// The next action for a failed request or a stored object that cannot be parsed.
pub const CHECK_API_SERVER: &str = "fix the error in this message; if a request failed, check \
    the API server and the operator's RBAC rules";
pub(super) const CHECK_POD: &str =
    "check the pod's events, its log (kubectl logs --previous) and its node";
pub(super) const CHECK_SERVERS: &str = "check status.plan, status.members and the server logs";
pub(super) const RESTORE_MAJORITY: &str = "restore a majority of the servers, and check that they \
    can reach each other on ports 2888 and 3888; if a majority is permanently lost, use \
    spec.recovery";
pub(super) const CHECK_NODES: &str = "check the servers' nodes, and that the operator can reach \
    the pods on port 7000";
pub(super) const UNCORDON: &str = "uncordon the node, or replace the volume";

/// The rule of a reason that describes a state. No wait has one. If one did, it would stall too.
pub(super) const STATE: Rule = Rule::After(SHORT, CHECK_SERVERS);

/// Builds the message of `Stalled` from the cause, the deadline that has passed, and the next
/// action.
pub fn message(cause: &str, deadline: Duration, next_action: &str) -> String {
    let cause = cause.trim_end_matches('.');
    match deadline.as_secs() / 60 {
        0 => format!("{cause}. Next: {next_action}."),
        minutes => format!("{cause}. No progress for {minutes} min. Next: {next_action}."),
    }
}
