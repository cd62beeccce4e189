//! Checks the responses and watch events that clients receive against ZooKeeper's guarantees.

use jute::event::{AddWatchMode, WatcherEvent, WatcherType};
use jute::request::{AddWatchRequest, PathRequest, ReadRequest, WatchesRequest, xid};
use jute::response::ReplyHeader;
use jute::{Decode, DecodeError, ErrorCode, OpCode, Reader};
use replica::LocalSessions;
use zab::Zxid;

use super::ghosts::Check;
use crate::client::{Client, Sent, is_write};
use crate::model::{Committed, ReadContext, Response};
use crate::watches::{ExpectedEvent, Kind, Missed};

/// The zxid of the synthetic events that `setWatches` generates for a reconnected client.
const SYNTHETIC_ZXID: i64 = -1;

/// The effect of a response on the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseEffect {
    /// A write was acknowledged.
    Acknowledged { zxid: i64 },
    /// The session was closed at the client's request.
    Closed,
    /// The session has expired.
    Expired,
    /// The response needs no further action.
    Other,
}

impl Check {
    /// Checks a frame that a client with a session received.
    pub(crate) fn on_response(
        &mut self,
        client_id: usize,
        client: &mut Client,
        frame: &[u8],
    ) -> ResponseEffect {
        let mut reader = Reader::new(frame);
        let header = match ReplyHeader::decode(&mut reader) {
            Ok(header) => header,
            Err(error) => return self.fail_decode(&error),
        };
        match header.xid {
            xid::NOTIFICATION => {
                match WatcherEvent::decode(&mut reader) {
                    Ok(event) => self.on_event(client_id, client, header.zxid, &event),
                    Err(error) => return self.fail_decode(&error),
                }
                return ResponseEffect::Other;
            }
            // A client that the server keeps waiting gets heartbeats, which answer no request.
            xid::PING if header.zxid == -1 => return ResponseEffect::Other,
            xid::AUTH => {
                self.on_auth_response(client_id, client, header.err);
                return ResponseEffect::Other;
            }
            _ => {}
        }
        let Some(sent) = client.sent.pop_front().filter(|sent| sent.xid == header.xid) else {
            let message = format!(
                "client {client_id} received a response for xid {}, not its oldest request",
                header.xid
            );
            self.fail("FifoReplies", message);
            return ResponseEffect::Other;
        };
        if sent.frame_bytes() > self.frame_bytes_max {
            let message = format!(
                "client {client_id} received a response to an oversized request of {} bytes",
                sent.frame_bytes()
            );
            self.fail("FrameLimit", message);
        }
        match self.on_reply(client_id, client, &sent, header, &mut reader) {
            Ok(effect) => effect,
            Err(error) => self.fail_decode(&error),
        }
    }

    fn fail_decode(&mut self, error: &DecodeError) -> ResponseEffect {
        self.fail("Wire", error.to_string());
        ResponseEffect::Other
    }

    /// Checks the response to an auth request. The claimed identity applies from here on.
    fn on_auth_response(&mut self, client_id: usize, client: &mut Client, err: i32) {
        let Some(identity) = client.pending_auth.pop_front().filter(|_| err == 0) else {
            return self.fail(
                "Auth",
                format!("client {client_id} received an unexpected auth response with code {err}"),
            );
        };
        let before = client.authenticated.clone();
        if !client.authenticated.contains(&identity) {
            client.authenticated.push(identity);
            client.watches.on_auth(before);
        }
    }

    fn on_reply(
        &mut self,
        client_id: usize,
        client: &mut Client,
        sent: &Sent,
        header: ReplyHeader,
        reader: &mut Reader<'_>,
    ) -> Result<ResponseEffect, DecodeError> {
        let zxid = header.zxid;
        let response = Response::decode(sent.op, header.err, reader)?;
        self.coverage.on_response(sent.op, response.code());
        if client.is_read_only {
            self.on_read_only_reply(client, sent, zxid, &response)?;
            let is_closed = sent.op == OpCode::CloseSession;
            return Ok(if is_closed { ResponseEffect::Closed } else { ResponseEffect::Other });
        }
        if zxid > self.model.last() {
            let message = format!("client {client_id} received uncommitted zxid {zxid:#x}");
            self.fail("ReadCommitted", message);
        }
        if zxid < client.seen {
            let message = format!(
                "client {client_id} received zxid {zxid:#x} after {:#x}, in a response to {:?}",
                client.seen, sent.op
            );
            self.fail("MonotonicSession", message);
        }
        client.seen = client.seen.max(zxid);
        if !client.watches.is_rearming()
            && let Some(due) = client.watches.advance(&self.model, zxid, &client.authenticated)
        {
            let message =
                format!("client {client_id} received zxid {zxid:#x} before the event {due:?}");
            self.fail("EventBeforeData", message);
        }
        match is_write(sent.op) {
            true => {
                let session = client.session.map(|(id, _)| id).unwrap_or_default();
                if self.is_local_close(session, sent, &response) {
                    return Ok(ResponseEffect::Closed);
                }
                let effect = self.on_write(client_id, client, sent, zxid, &response);
                self.check_audited(session, sent, &response)?;
                Ok(effect)
            }
            false => {
                self.on_read(client_id, client, sent, zxid, &response)?;
                Ok(ResponseEffect::Other)
            }
        }
    }

    /// Checks a write of a session that started as a local session. Returns whether it closed a
    /// session that is still local, which needs no transaction.
    fn is_local_close(&mut self, session: i64, sent: &Sent, response: &Response) -> bool {
        if self.model.features.local_sessions == LocalSessions::Upgradable
            && response.code() == ErrorCode::EphemeralOnLocalSession.code()
        {
            self.fail("LocalSessions", format!("session {session:#x} was not upgraded"));
        }
        sent.op == OpCode::CloseSession && !response.is_error() && self.model.is_local(session)
    }

    fn on_write(
        &mut self,
        client_id: usize,
        client: &mut Client,
        sent: &Sent,
        shown: i64,
        response: &Response,
    ) -> ResponseEffect {
        let session = client.session.map(|(id, _)| id).unwrap_or_default();
        // If the client has reused an xid, prefer the result of the newer request.
        let all = self.model.committed(session, sent.xid).iter().rev();
        let mut committed = all.filter(|it| it.zxid <= shown);
        let it = committed.clone().find(|it| it.response == *response).or_else(|| committed.next());
        let Some(Committed { zxid, response: expected }) = it.cloned() else {
            let message = format!(
                "client {client_id} received {response:?} at {shown:#x} for {:?} with xid {}, \
                 which is not committed",
                sent.op, sent.xid
            );
            self.fail("AcknowledgedWrite", message);
            return ResponseEffect::Other;
        };
        if *response != expected {
            let check = match sent.op {
                OpCode::Multi => "MultiAtomic",
                _ if response.without_stat() == expected.without_stat() => "StatConsistent",
                _ => "AcknowledgedWrite",
            };
            let message = format!(
                "client {client_id} received {response:?} for {:?} with xid {}, but the result at \
                 {zxid:#x} is {expected:?}",
                sent.op, sent.xid
            );
            self.fail(check, message);
        }
        if zxid <= sent.acknowledged {
            let message = format!(
                "a write of client {client_id} got zxid {zxid:#x}, but was sent after {:#x} was \
                 acknowledged",
                sent.acknowledged
            );
            self.fail("LinearizableWrites", message);
        }
        if client.read >= zxid {
            let message = format!(
                "client {client_id} read at {:#x} before the response to its later write {zxid:#x}",
                client.read
            );
            self.fail("NoReadAhead", message);
        }
        client.written = client.written.max(zxid);
        if !matches!(response, Response::Error(_)) {
            client.last_success = zxid;
        }
        if let (OpCode::Reconfig, Response::Data(..)) = (sent.op, response) {
            client.members_version = Some(zxid);
            client.changes_since_heal += 1;
        }
        match response {
            Response::Error(code) if *code == ErrorCode::SessionExpired.code() => {
                ResponseEffect::Expired
            }
            _ if sent.op == OpCode::CloseSession => ResponseEffect::Closed,
            _ => ResponseEffect::Acknowledged { zxid },
        }
    }

    fn on_read(
        &mut self,
        client_id: usize,
        client: &mut Client,
        sent: &Sent,
        zxid: i64,
        response: &Response,
    ) -> Result<(), DecodeError> {
        let expected = match sent.op {
            OpCode::SetWatches | OpCode::SetWatches2 => {
                let rearmed = client.watches.rearmed(&self.model, zxid, &client.authenticated);
                if let Err(Missed { missed, received }) = rearmed {
                    let message = format!(
                        "client {client_id} missed the events {missed:?} as of {zxid:#x}, but \
                         received {received:?}"
                    );
                    self.fail("WatchesSurviveReconnect", message);
                }
                Response::Empty
            }
            OpCode::AddWatch => add_watch(client, zxid, &sent.body)?,
            OpCode::RemoveWatches | OpCode::CheckWatches => check_or_remove_watches(client, sent)?,
            OpCode::Sync => {
                self.check_sync(client_id, sent, zxid);
                let PathRequest { path } = Decode::decode(&mut Reader::new(&sent.body))?;
                Response::Path(path.or_empty().to_owned())
            }
            op => {
                let session = client.session.map(|(id, _)| id).unwrap_or_default();
                let reading = ReadContext { zxid, session, identities: &client.authenticated };
                let response = self.model.read(reading, op, &sent.body)?;
                if response.is_some() {
                    client.read = client.read.max(zxid);
                }
                response.unwrap_or(Response::Empty)
            }
        };
        if zxid < client.written {
            let message = format!(
                "client {client_id} read at {zxid:#x} after its own write {:#x}, with {:?}",
                client.written, sent.op
            );
            self.fail("ReadYourWrites", message);
        }
        if *response != expected {
            self.fail_read(client_id, sent, zxid, response, &expected);
        }
        if let OpCode::GetData | OpCode::Exists | OpCode::GetChildren | OpCode::GetChildren2 =
            sent.op
        {
            record_watch(client, sent, zxid, response)?;
        }
        Ok(())
    }

    /// LinearizableSync: a `sync` shows every write that was acknowledged before it was sent, even
    /// on a leader that was cut off and replaced. MonotonicSession extends this to the next read.
    fn check_sync(&mut self, client_id: usize, sent: &Sent, zxid: i64) {
        let acknowledged = Zxid(sent.acknowledged);
        if zxid < acknowledged.0 {
            let message = format!(
                "client {client_id} synced to {zxid:#x} after {acknowledged} was acknowledged"
            );
            self.fail("LinearizableSync", message);
        }
    }

    fn fail_read(
        &mut self,
        client_id: usize,
        sent: &Sent,
        zxid: i64,
        response: &Response,
        expected: &Response,
    ) {
        let check = match (sent.op, expected) {
            (_, Response::Error(code)) if *code == ErrorCode::NoAuth.code() => "AclEnforced",
            (OpCode::CheckWatches | OpCode::RemoveWatches | OpCode::AddWatch, _) => "WatchesKnown",
            _ if response.without_stat() == expected.without_stat() => "StatConsistent",
            _ => "ReadState",
        };
        let message = format!(
            "client {client_id} received {response:?} at {zxid:#x} for {:?} {:?}, expected \
             {expected:?}",
            sent.op, sent.body
        );
        self.fail(check, message);
    }

    /// Checks that an event is the next expected one.
    fn on_event(
        &mut self,
        client_id: usize,
        client: &mut Client,
        zxid: i64,
        event: &WatcherEvent<'_>,
    ) {
        if zxid == SYNTHETIC_ZXID && client.watches.is_rearming() {
            return client.watches.on_synthetic_event(event.event, event.path);
        }
        if zxid > self.model.last() {
            let message =
                format!("client {client_id} received an event for uncommitted zxid {zxid:#x}");
            self.fail("ReadCommitted", message);
        }
        let received = ExpectedEvent { zxid, event: event.event, path: event.path.to_owned() };
        if let Err(due) = client.watches.on_event(&self.model, &received, &client.authenticated) {
            let message = format!("client {client_id} received {received:?}, expected {due:?}");
            let check = match due {
                Some(due) if due.zxid < zxid => "EventLost",
                Some(_) => "EventOrder",
                None => "EventUncalledFor",
            };
            self.fail(check, message);
        }
    }
}

/// Records the version that a read returned, and the watch that it set, if any.
fn record_watch(
    client: &mut Client,
    sent: &Sent,
    zxid: i64,
    response: &Response,
) -> Result<(), DecodeError> {
    let ReadRequest { path, watch } = Decode::decode(&mut Reader::new(&sent.body))?;
    if let Response::Data(_, stat) | Response::Stat(stat) | Response::NamesAndStat(_, stat) =
        response
    {
        client.versions.insert(path.or_empty().to_owned(), stat.version);
    }
    let is_missing = *response == Response::Error(ErrorCode::NoNode.code());
    // `exists` also sets a watch on a missing znode, which fires when the znode is created.
    let sets = !response.is_error() || (is_missing && sent.op == OpCode::Exists);
    if watch && sets {
        let kind = match sent.op {
            OpCode::GetChildren | OpCode::GetChildren2 => Kind::Child,
            _ => Kind::Data,
        };
        client.watches.arm(kind, path.or_empty(), zxid, !is_missing);
    }
    Ok(())
}

fn add_watch(client: &mut Client, zxid: i64, body: &[u8]) -> Result<Response, DecodeError> {
    let AddWatchRequest { path, mode } = Decode::decode(&mut Reader::new(body))?;
    let kind = match AddWatchMode::from_code(mode) {
        Some(AddWatchMode::Persistent) => Kind::Persistent,
        Some(AddWatchMode::PersistentRecursive) => Kind::Recursive,
        None => return Ok(Response::Error(ErrorCode::MarshallingError.code())),
    };
    client.watches.arm(kind, path.or_empty(), zxid, true);
    Ok(Response::Empty)
}

fn check_or_remove_watches(client: &mut Client, sent: &Sent) -> Result<Response, DecodeError> {
    let WatchesRequest { path, watcher_type } = Decode::decode(&mut Reader::new(&sent.body))?;
    let kinds: &[Kind] = match WatcherType::from_code(watcher_type) {
        Some(WatcherType::Children) => &[Kind::Child],
        Some(WatcherType::Data) => &[Kind::Data],
        Some(WatcherType::Persistent) => &[Kind::Persistent],
        Some(WatcherType::PersistentRecursive) => &[Kind::Recursive],
        Some(WatcherType::Any) => &Kind::ALL,
        None => return Ok(Response::Error(ErrorCode::MarshallingError.code())),
    };
    let found = kinds.iter().any(|kind| client.watches.is_armed(*kind, path.or_empty()));
    if sent.op == OpCode::RemoveWatches {
        for kind in kinds {
            client.watches.disarm(*kind, path.or_empty());
        }
    }
    Ok(if found { Response::Empty } else { Response::Error(ErrorCode::NoWatcher.code()) })
}
