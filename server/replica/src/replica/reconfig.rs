//! Validates `reconfig` requests on the leader.
//!
//! The checks run in the same order as in Apache ZooKeeper 3.9.5, so the ACL of `/zookeeper/config`
//! is checked last. It is checked earlier only where an unauthorized request could otherwise delay
//! other clients.

use jute::request::ReconfigRequest;
use jute::{Decode, ErrorCode, OpCode, Reader};
use membership::{Members, MembershipError, TextCodec};
use tree::{DataTree, Prep};
use zab::{Configuration, ConfigurationCodec as _, Message, Millis, QuorumPeer, ServerId, Zxid};

use crate::config::{Config, Mode};
use crate::request::Request;

/// The maximum size of a member list, in bytes. Errors quote the list and are logged.
const LIST_BYTES_MAX: usize = 64 * 1024;

/// The largest unauthorized request, in bytes, that is still validated before it is refused. It
/// fits about 30 members with long names.
const UNAUTHORIZED_BYTES_MAX: usize = 4 * 1024;

/// The number of member-list bytes that take about as long to validate as one tree operation.
const OPERATION_BYTES: usize = 8;

/// The authorization of the session that sent a `reconfig` request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Requester {
    /// The session has ended.
    Expired,
    /// The session may not write `/zookeeper/config`.
    Unauthorized,
    /// The session may write `/zookeeper/config`.
    Authorized,
}

impl Requester {
    /// `is_local` says whether the session is a local one, which is not in the tree.
    pub(super) fn of(request: &Request, is_local: bool, prep: &Prep, tree: &DataTree) -> Self {
        if !is_local && !prep.is_alive(tree, request.session.0) {
            Self::Expired
        } else if prep.may_reconfigure(tree, &request.auth) {
            Self::Authorized
        } else {
            Self::Unauthorized
        }
    }
}

/// Returns the cost of validating a `reconfig` request, in operations. It is charged separately
/// because the transaction of a refused request is small, however long the validation took.
pub(super) fn validation_cost(request: &Request, zab: &QuorumPeer) -> usize {
    match request.op {
        OpCode::Reconfig => {
            (request.body.len() + zab.configurations().current.text.len()) / OPERATION_BYTES
        }
        _ => 0,
    }
}

/// Returns the version of a membership change in a leader's message that this server would miss
/// because its members are fixed.
///
/// The server must not even log a change to different voters. It would acknowledge the change, and
/// could then be elected by the old voters because it has the longest log.
///
/// An old change that led to the same members does not count, and neither does the initial version
/// of a member list. This lets an administrator change `reconfigEnabled` one server at a time.
pub(super) fn missed_change(config: &Config, message: &Message) -> Option<Zxid> {
    if config.reconfig.is_some() {
        return None;
    }
    let ours = &config.zab.configurations.current;
    let has_other_voters = |it: &Configuration| !it.ensemble.has_same_quorums(&ours.ensemble);
    let theirs = match message {
        Message::Propose { payload, .. } => {
            TextCodec.decode_payload(payload).filter(has_other_voters)
        }
        Message::Snap { configuration, .. } => {
            TextCodec.decode_text(configuration).filter(has_other_voters)
        }
        Message::NewLeader { epoch, config } => TextCodec
            .decode_text(config)
            .filter(|it| it.version.epoch() == *epoch || it.ensemble != ours.ensemble),
        _ => None,
    };
    theirs.map(|it| it.version).filter(|it| *it > ours.version && it.counter() > 0)
}

/// An accepted `reconfig` request.
pub(super) struct Decision {
    /// The text of the new configuration.
    pub(super) text: String,
    /// The server to transfer leadership to, if the request names one.
    pub(super) leader: Option<ServerId>,
}

/// Validates a `reconfig` request and computes the new configuration.
///
/// # Errors
/// The error code and the reason if the request is refused.
pub(super) fn decide(
    config: &Config,
    zab: &QuorumPeer,
    now: Millis,
    requester: Requester,
    body: &[u8],
    zxid: Zxid,
) -> Result<Decision, MembershipError> {
    let refusal = |code, reason: &str| MembershipError { code, reason: reason.to_owned() };
    let request = ReconfigRequest::decode(&mut Reader::new(body))
        .map_err(|error| refusal(ErrorCode::MarshallingError, &error.to_string()))?;
    let Some(rules) = config.reconfig else {
        return Err(refusal(
            ErrorCode::ReconfigDisabled,
            "reconfiguration is disabled; set reconfigEnabled=true",
        ));
    };
    if requester == Requester::Expired {
        return Err(refusal(ErrorCode::SessionExpired, "the session has expired"));
    }
    let texts = [&request.joining, &request.leaving, &request.new_members];
    if texts.iter().any(|text| text.as_str().is_some_and(|text| text.len() > LIST_BYTES_MAX)) {
        let reason = format!("a member list is larger than {LIST_BYTES_MAX} bytes");
        return Err(refusal(ErrorCode::BadArguments, &reason));
    }
    if config.mode == Mode::Standalone {
        return Err(refusal(
            ErrorCode::Unimplemented,
            "a standalone server cannot be reconfigured",
        ));
    }
    let known = zab.configurations();
    if let Some(next) = &known.next {
        let reason = format!(
            "the previous reconfiguration (version {:x}) is not committed yet",
            next.version.0
        );
        return Err(refusal(ErrorCode::ReconfigInProgress, &reason));
    }
    let check_authorized = || match requester {
        Requester::Authorized => Ok(()),
        _ => Err(refusal(
            ErrorCode::NoAuth,
            "the client has no permission to write /zookeeper/config",
        )),
    };
    if body.len() > UNAUTHORIZED_BYTES_MAX {
        check_authorized()?;
    }
    let current = Members::read(&known.current.text)?;
    let next = membership::apply_reconfig(&request, &current, zxid, rules)?;
    let leader = membership::requested_leader(&request, &next)?.filter(|id| *id != config.zab.id);
    // A liveness probe for another request is running, so the live followers are unknown right now.
    if zab.awaits_probe_responses(now) {
        check_authorized()?;
    }
    if !zab.has_live_quorum(now, &next.configuration().ensemble) {
        let reason = "no quorum of the new members is in sync with the leader";
        return Err(refusal(ErrorCode::NewConfigNoQuorum, reason));
    }
    if let Some(id) = leader.filter(|id| !zab.is_eligible_successor(now, *id)) {
        let reason = format!("server {id} cannot become the leader because it is not in sync");
        return Err(refusal(ErrorCode::NewConfigNoQuorum, &reason));
    }
    Ok(Decision { text: next.to_string(), leader })
}
