//! Converts election notifications. What zab-server adds to them travels in comment lines after the
//! configuration text, which Apache ZooKeeper ignores.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use jute::codec::DecodeError;
use jute::{Decode, Encode, election, frame};
use store::EnsembleId;
use zab::{
    Epoch, HistoryReport, Notification, PreVote, SenderState, ServerId, ServerState, StateSummary,
    Vote, Zxid,
};

/// Encodes a notification as an election frame. `config_text` is the sender's configuration.
#[must_use]
pub fn encode_notification(notification: &Notification, config_text: &str) -> Bytes {
    let state = match notification.state {
        ServerState::Looking => election::ServerState::Looking,
        ServerState::Following => election::ServerState::Following,
        ServerState::Leading => election::ServerState::Leading,
        ServerState::Observing => election::ServerState::Observing,
    };
    let vote = &notification.vote;
    let mut config_text = Cow::Borrowed(config_text);
    if let Some(address) = &notification.leader_address {
        let address = String::from_utf8_lossy(address);
        config_text = Cow::Owned(format!("{config_text}\n{LEADER_ADDRESS_LINE}{address}"));
    }
    if let Some(pre_vote) = notification.pre_vote {
        append_pre_vote(pre_vote, config_text.to_mut());
    }
    if let Some(history) = notification.history {
        append_history(history, config_text.to_mut());
    }
    if let Some(sender) = notification.sender_state {
        append_sender_state(sender, config_text.to_mut());
    }
    let mut out = BytesMut::with_capacity(64 + config_text.len());
    frame::write(&mut out, |out| {
        election::Notification {
            state,
            leader: vote.leader.0.cast_signed(),
            zxid: vote.zxid.0,
            election_epoch: notification.round.cast_signed(),
            peer_epoch: vote.epoch.0.into(),
            version: election::Notification::VERSION,
            config: Some(&config_text),
        }
        .encode(out);
    });
    out.freeze()
}

/// The prefix of the configuration line that carries the sender's ensemble id. Apache ZooKeeper
/// treats the line as a comment.
const ENSEMBLE_LINE: &str = "#ensemble=";

/// The prefix of the configuration line that carries the quorum address of the server being voted
/// for. It is present only if the configuration does not list that server.
const LEADER_ADDRESS_LINE: &str = "#leader=";

/// The prefix of the configuration line that carries the sender's [`PreVote`], as a list of the
/// flags that are set.
const PRE_VOTE_LINE: &str = "#pre-vote=";
const SUSPECTS: &str = "suspects";
const WANTS_RESPONSE: &str = "wants-response";

/// The prefix of the configuration line that carries the sender's [`HistoryReport`], as
/// `SENDER,EPOCH:ZXID,wants-response`. The last two parts may be empty.
const HISTORY_LINE: &str = "#history=";

/// The prefix of the configuration line that carries the [`SenderState`], as the epoch of a restore
/// and then the flags that are set. The epoch may be empty.
const SENDER_LINE: &str = "#sender=";
const SERVES: &str = "serves";
const ORIGINAL: &str = "original";
const REFUSES: &str = "refuses";

fn append_line(prefix: &str, value: &str, text: &mut String) {
    // Earlier releases cut the configuration at the ensemble line, and would store any other
    // comment as part of it. An empty id counts as none.
    if !text.contains(ENSEMBLE_LINE) {
        text.extend(["\n", ENSEMBLE_LINE]);
    }
    text.extend(["\n", prefix, value]);
}

fn summary_text(summary: StateSummary) -> String {
    format!("{}:{}", summary.current.0, summary.last.0)
}

fn parse_summary(text: &str) -> Option<StateSummary> {
    let (current, last) = text.split_once(':')?;
    Some(StateSummary { current: Epoch(current.parse().ok()?), last: Zxid(last.parse().ok()?) })
}

fn append_history(history: HistoryReport, text: &mut String) {
    let summary = history.summary.map(summary_text);
    let flag = if history.wants_response { WANTS_RESPONSE } else { "" };
    append_line(
        HISTORY_LINE,
        &format!("{},{},{flag}", history.sender.0, summary.unwrap_or_default()),
        text,
    );
}

fn history_of(text: &str) -> Option<HistoryReport> {
    let mut parts = text.lines().find_map(|line| line.strip_prefix(HISTORY_LINE))?.split(',');
    let sender = ServerId(parts.next()?.parse().ok()?);
    let summary = parse_summary(parts.next()?);
    Some(HistoryReport { sender, summary, wants_response: parts.any(|it| it == WANTS_RESPONSE) })
}

fn join_flags(flags: &[(bool, &str)]) -> String {
    let set = flags.iter().filter(|(is_set, _)| *is_set);
    Vec::from_iter(set.map(|(_, flag)| *flag)).join(",")
}

fn append_sender_state(sender: SenderState, text: &mut String) {
    let restored = sender.restored.map(|epoch| epoch.0.to_string()).unwrap_or_default();
    let flags =
        [(sender.serves, SERVES), (sender.has_original, ORIGINAL), (sender.refuses, REFUSES)];
    append_line(SENDER_LINE, &format!("{restored},{}", join_flags(&flags)), text);
}

fn sender_state_of(text: &str) -> Option<SenderState> {
    let line = text.lines().find_map(|line| line.strip_prefix(SENDER_LINE))?;
    let (restored, flags) = line.split_once(',')?;
    let has = |flag| flags.split(',').any(|it| it == flag);
    Some(SenderState {
        serves: has(SERVES),
        has_original: has(ORIGINAL),
        refuses: has(REFUSES),
        restored: restored.parse().ok().map(Epoch),
        has_ensemble_id: ensemble_of(text).is_some(),
    })
}

fn append_pre_vote(pre_vote: PreVote, text: &mut String) {
    let flags = [(pre_vote.suspects, SUSPECTS), (pre_vote.wants_response, WANTS_RESPONSE)];
    append_line(PRE_VOTE_LINE, &join_flags(&flags), text);
}

fn pre_vote_of(text: &str) -> Option<PreVote> {
    let flags = text.lines().find_map(|line| line.strip_prefix(PRE_VOTE_LINE))?;
    let has = |flag| flags.split(',').any(|it| it == flag);
    Some(PreVote { suspects: has(SUSPECTS), wants_response: has(WANTS_RESPONSE) })
}

/// Returns `config_text` with a line for the `ensemble` id appended, if the id is known.
#[must_use]
pub fn config_text_of(ensemble: Option<EnsembleId>, config_text: &str) -> String {
    match ensemble {
        Some(id) => format!("{config_text}\n{ENSEMBLE_LINE}{id}"),
        None => config_text.to_owned(),
    }
}

/// Returns the sender's ensemble id, if the notification carries one.
#[must_use]
pub fn ensemble_of_notification(body: &[u8]) -> Option<EnsembleId> {
    ensemble_of(election::Notification::decode_all(body).ok()?.config?)
}

fn ensemble_of(text: &str) -> Option<EnsembleId> {
    text.lines().find_map(|line| line.strip_prefix(ENSEMBLE_LINE))?.parse().ok()
}

/// Returns the configuration text of a notification without the lines that zab-server appends.
fn configuration(text: &str) -> Bytes {
    let starts =
        [ENSEMBLE_LINE, LEADER_ADDRESS_LINE].into_iter().filter_map(|line| text.find(line));
    let end = starts.min().map_or(text.len(), |start| start.saturating_sub(1));
    Bytes::copy_from_slice(&text.as_bytes()[..end])
}

/// Decodes the body of an election frame.
///
/// # Errors
/// If the bytes are not a valid notification.
pub fn decode_notification(body: &[u8]) -> Result<Notification, DecodeError> {
    let wire = election::Notification::decode_all(body)?;
    let state = match wire.state {
        election::ServerState::Looking => ServerState::Looking,
        election::ServerState::Following => ServerState::Following,
        election::ServerState::Leading => ServerState::Leading,
        election::ServerState::Observing => ServerState::Observing,
    };
    // An Apache ZooKeeper observer sends an empty vote, with `Long.MIN_VALUE` as leader, zxid and
    // epoch. That vote must lose to every other.
    let epoch = u32::try_from(wire.peer_epoch.max(0)).map_err(|_| {
        let expected =
            jute::codec::Expected::Number { of: "a 32-bit epoch", found: wire.peer_epoch };
        jute::Reader::error_at(28, expected).named("Notification.peer_epoch")
    })?;
    let text = wire.config.unwrap_or_default();
    let address = text.lines().find_map(|line| line.strip_prefix(LEADER_ADDRESS_LINE));
    Ok(Notification {
        state,
        vote: Vote {
            epoch: Epoch(epoch),
            zxid: Zxid(wire.zxid),
            leader: ServerId(wire.leader.cast_unsigned()),
        },
        // Apache ZooKeeper's round counter can overflow to a negative value, which counts as the
        // earliest round.
        round: u64::try_from(wire.election_epoch).unwrap_or(0),
        configuration: configuration(text),
        leader_address: address.map(|address| Bytes::copy_from_slice(address.as_bytes())),
        affiliation: zab::Affiliation::Unknown,
        pre_vote: pre_vote_of(text),
        history: history_of(text),
        sender_state: sender_state_of(text),
    })
}
