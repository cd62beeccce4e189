//! What a leader decides of a `reconfig` request, before the ACL of `/zookeeper/config` is asked.
//! The order of the checks is that of Apache ZooKeeper 3.9.5.

use jute::request::ReconfigRequest;
use jute::{Decode, ErrorCode, Reader};
use membership::{Members, Refusal};
use zab::{Member, Millis, ServerId, Zxid};

use crate::config::{Config, Mode};

/// The longest list that is looked at: what is wrong with it is logged.
const LIST_BYTES_MAX: usize = 64 * 1024;

/// What is to be proposed.
pub(super) struct Decision {
    /// The text of the configuration that follows.
    pub(super) text: String,
    /// Who is to lead then, if the request says so.
    pub(super) leader: Option<ServerId>,
}

/// What a request comes to. `is_alive`: its session has not ended.
///
/// # Errors
/// Why nothing changes.
pub(super) fn decide(
    config: &Config,
    zab: &Member,
    now: Millis,
    is_alive: bool,
    body: &[u8],
    zxid: Zxid,
) -> Result<Decision, Refusal> {
    let refusal = |code, why: &str| Refusal { code, why: why.to_owned() };
    let request = ReconfigRequest::decode(&mut Reader::new(body))
        .map_err(|error| refusal(ErrorCode::MarshallingError, &error.to_string()))?;
    let Some(rules) = config.reconfig else {
        return Err(refusal(ErrorCode::ReconfigDisabled, "reconfigEnabled is not true"));
    };
    if !is_alive {
        return Err(refusal(ErrorCode::SessionExpired, "the session of whoever asks is over"));
    }
    let texts = [&request.joining, &request.leaving, &request.new_members];
    if texts.iter().any(|text| text.as_str().is_some_and(|text| text.len() > LIST_BYTES_MAX)) {
        let why = format!("a list of members has more than {LIST_BYTES_MAX} bytes");
        return Err(refusal(ErrorCode::BadArguments, &why));
    }
    if config.mode == Mode::Standalone {
        return Err(refusal(ErrorCode::Unimplemented, "this server is alone"));
    }
    let known = zab.configurations();
    if let Some(next) = &known.next {
        let why = format!("the change to version {:x} is not committed yet", next.version.0);
        return Err(refusal(ErrorCode::ReconfigInProgress, &why));
    }
    let current = Members::read(&known.in_force.text)?;
    let next = membership::changed(&request, &current, zxid, rules)?;
    let leader = membership::wanted_leader(&request, &next)?.filter(|id| *id != config.zab.id);
    if !zab.could_decide(now, &next.configuration().ensemble) {
        let why = "no quorum of the new members is in step with the leader";
        return Err(refusal(ErrorCode::NewConfigNoQuorum, why));
    }
    if let Some(id) = leader.filter(|id| !zab.could_succeed(now, *id)) {
        let why = format!("server {id} is not in step with the leader, so it cannot lead");
        return Err(refusal(ErrorCode::NewConfigNoQuorum, &why));
    }
    Ok(Decision { text: next.to_string(), leader })
}
