//! Prepares one server connection: the session, the logins, the request for a `GoAway`, and after a
//! move the watches.
//!
//! No request of the client is sent meanwhile, so a failed handshake can be repeated elsewhere.

use bytes::BytesMut;
use jute::moves::{self, Message};
use jute::request::{AuthPacket, SaslToken, xid};
use jute::response::ConnectResponse;
use jute::{Decode as _, Encode as _, OpCode, Reader};
use sasl::{DigestClient, Service};
use secrecy::{ExposeSecret as _, SecretString};

use crate::io::{Close, Credentials, Reason};
use crate::session::{CONNECT_BYTES_MAX, Session};
use crate::wire::{PREFIX_BYTES, Reply, take_frame};

/// What the handshake waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Session,
    SaslChallenge,
    SaslProof,
    /// The responses to this many `auth` requests, and then that to [`moves::REQUEST`].
    Logins(usize),
    Restored,
    Done(Support),
}

/// Whether a server sends a `GoAway`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    Moves,
    None,
}

/// A connect response that is no plain failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Granted,
    /// The leader refuses the move, because it has executed an unanswered write.
    Executed,
}

#[derive(Debug)]
pub(crate) struct Handshake {
    step: Step,
    sasl: Option<DigestClient>,
    digests: Vec<SecretString>,
    /// The connect response, which a new client gets at the end.
    response: BytesMut,
    /// The bytes for the server.
    pub(crate) output: BytesMut,
    /// Whether the client got an event from this server, which another server would send again.
    pub(crate) has_sent_events: bool,
}

impl Handshake {
    pub(crate) fn new(session: &Session, credentials: &Credentials, random: [u8; 16]) -> Self {
        let client = |login| DigestClient::new(Service::CLIENT, login, random);
        let mut digests = [&session.first_digests[..], &credentials.digests].concat();
        digests.dedup_by(|a, b| a.expose_secret() == b.expose_secret());
        Self {
            step: Step::Session,
            sasl: credentials.sasl.as_ref().map(client),
            digests,
            response: BytesMut::new(),
            output: BytesMut::from(&session.opening[..]),
            has_sent_events: false,
        }
    }

    /// Consumes the connect response. Returns `None` until it has arrived.
    pub(crate) fn receive_session(
        &mut self,
        session: &mut Session,
        input: &mut BytesMut,
        to_client: &mut BytesMut,
    ) -> Result<Option<Answer>, Close> {
        let Some(frame) = take_frame(input, CONNECT_BYTES_MAX)? else { return Ok(None) };
        self.response = frame;
        let ConnectResponse { timeout_ms, session_id, .. } = self.connect_response()?;
        if (timeout_ms, session_id) == (moves::OUTDATED_TIMEOUT_MS, moves::EXECUTED_SESSION_ID)
            && session.is_recovering()
        {
            return Ok(Some(Answer::Executed));
        }
        self.step = self.on_session(session, to_client)?;
        session.timeout_ms = timeout_ms;
        Ok(Some(Answer::Granted))
    }

    /// Consumes the later frames up to the end of the handshake. Returns `None` before that end.
    pub(crate) fn receive(
        &mut self,
        session: &mut Session,
        input: &mut BytesMut,
        to_client: &mut BytesMut,
    ) -> Result<Option<Support>, Close> {
        while let Some(frame) = take_frame(input, moves::WATCH_BYTES_MAX)? {
            let Some(reply) = session.xids.reply(&frame)? else { continue };
            if reply.is_event() && self.step == Step::Restored {
                self.has_sent_events = true;
                to_client.extend_from_slice(&frame);
            } else if !reply.is_heartbeat() {
                self.step = self.on_reply(session, reply, &frame[reply.header_bytes..])?;
            }
            if let Step::Done(support) = self.step {
                if !session.is_moving() {
                    session.on_granted(&self.connect_response()?);
                    session.first_digests.clone_from(&self.digests);
                    to_client.extend_from_slice(&self.response);
                }
                return Ok(Some(support));
            }
        }
        Ok(None)
    }

    fn connect_response(&self) -> Result<ConnectResponse<'_>, Close> {
        Ok(ConnectResponse::decode(&mut Reader::new(&self.response[PREFIX_BYTES..]))?)
    }

    fn on_session(&mut self, session: &Session, to_client: &mut BytesMut) -> Result<Step, Close> {
        let response = self.connect_response()?;
        if response.timeout_ms == moves::OUTDATED_TIMEOUT_MS && session.is_moving() {
            return Err(Reason::SessionChanged.because(
                "the leader has a later transaction of the session, or is too old to check that",
            ));
        }
        if response.timeout_ms <= 0 {
            // A connected client learns of the expiry when it reconnects.
            if !session.is_moving() {
                to_client.extend_from_slice(&self.response);
            }
            return Err(Reason::Expired.because("the session has expired"));
        }
        if session.is_moving() && !session.is_unchanged(&response) {
            return Err(Reason::SessionChanged
                .because("the new server gave the session another timeout or password"));
        }
        if self.sasl.is_none() {
            return Ok(self.send_logins(session));
        }
        self.send_token(session, &[]);
        Ok(Step::SaslChallenge)
    }

    fn on_reply(
        &mut self,
        session: &mut Session,
        reply: Reply,
        body: &[u8],
    ) -> Result<Step, Close> {
        if reply.err != 0 {
            let why = format!("the server refused a user or password with error {}", reply.err);
            return Err(Reason::LoginRefused.because(why));
        }
        if reply.is_move() {
            return match (Message::decode_all(body)?, self.step) {
                (message, step) if session.on_report(&message) => Ok(step),
                (Message::Restored, Step::Restored) => Ok(Step::Done(Support::Moves)),
                (Message::Refused(obstacle), _) => Err(obstacle.into()),
                _ => Err(Reason::NoServer.because("the server is giving up its clients")),
            };
        }
        let token = SaslToken::decode_all(body).ok().and_then(|it| it.token);
        if self.step == Step::Logins(1) {
            session.has_conditions = token == Some(moves::REQUEST_2);
        }
        let refused = |failure| Reason::LoginRefused.because(format!("SASL failed: {failure}"));
        match (self.step, &mut self.sasl, token) {
            (Step::SaslChallenge, Some(sasl), Some(challenge)) => {
                let token = sasl.respond(challenge).map_err(refused)?;
                self.send_token(session, &token);
                Ok(Step::SaslProof)
            }
            (Step::SaslProof, Some(sasl), Some(proof)) => {
                sasl.verify(proof).map_err(refused)?;
                Ok(self.send_logins(session))
            }
            (Step::SaslChallenge | Step::SaslProof, ..) => Err(Reason::LoginRefused
                .because("the server has no SASL, or does not accept the proxy's password")),
            (Step::Logins(left @ 1..), ..) => Ok(Step::Logins(left - 1)),
            (Step::Logins(0), _, Some(moves::REQUEST)) if session.is_moving() => {
                self.output.extend_from_slice(&session.handover);
                Ok(Step::Restored)
            }
            (Step::Logins(0), _, Some(moves::REQUEST)) => Ok(Step::Done(Support::Moves)),
            (Step::Logins(0), ..) if session.is_moving() => Err(unsupported()),
            (Step::Logins(0), ..) => Ok(Step::Done(Support::None)),
            _ => Err(Reason::Malformed.because("the server answered a request that it never got")),
        }
    }

    fn send_token(&mut self, session: &Session, token: &[u8]) {
        let body = SaslToken { token: Some(token) }.to_bytes();
        session.xids.write(0, OpCode::Sasl.code(), &body, &mut self.output);
    }

    fn send_logins(&mut self, session: &Session) -> Step {
        let repeated = session.repeat_logins(&mut self.output);
        let digests = self.digests.iter().map(|it| ("digest", it.expose_secret().as_bytes()));
        for (scheme, auth) in digests.chain([("ip", moves::REQUEST_2), ("ip", moves::REQUEST)]) {
            let packet = AuthPacket { auth_type: 0, scheme: scheme.into(), auth: Some(auth) };
            session.xids.write(
                xid::AUTH,
                OpCode::Auth.code(),
                &packet.to_bytes(),
                &mut self.output,
            );
        }
        Step::Logins(repeated + self.digests.len() + 1)
    }
}

pub(crate) fn unsupported() -> Close {
    Reason::UnsupportedServer.because(
        "the server cannot move sessions, because it is Apache ZooKeeper or an older zab-server",
    )
}
