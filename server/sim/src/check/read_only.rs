//! Checks what a client receives from a server in read-only mode.

use jute::{DecodeError, ErrorCode, OpCode};

use super::ghosts::{Check, name};
use crate::client::{Client, Sent, is_write};
use crate::coverage::RunProperty;
use crate::model::{ReadContext, Response};

impl Check {
    /// ReadOnlyMode: only a server without a leader starts the mode, and only if it is enabled.
    pub(crate) fn on_read_only_started(&mut self, host: usize) {
        if self.servers[host].is_serving() || !self.model.features.read_only_mode {
            self.fail("ReadOnlyMode", format!("{} must not start read-only mode", name(host)));
        }
    }

    /// ReadOnlyMode: a read-only server accepts only a new session of a client that allows it.
    pub(crate) fn on_read_only_session(&mut self, client_id: usize, client: &Client) {
        self.coverage.on_run(RunProperty::ReadOnlySession);
        if !client.profile.allows_read_only || client.session.is_some() {
            let message = format!(
                "read-only server {} accepts client {client_id}, which does not allow that or \
                 resumes a session",
                name(client.host)
            );
            self.fail("ReadOnlyMode", message);
        }
    }

    /// ReadOnlyMode: writes and `sync` are refused, and reads show the state at their zxid.
    ///
    /// As in Apache ZooKeeper, a restarted server also shows the uncommitted end of its log. The
    /// model does not have those states, so it does not check such reads.
    pub(super) fn on_read_only_reply(
        &mut self,
        client: &Client,
        sent: &Sent,
        zxid: i64,
        response: &Response,
    ) -> Result<(), DecodeError> {
        let committed = self.committed.binary_search_by_key(&zxid, |it| self.histories.zxid(*it).0);
        let expected = match sent.op {
            OpCode::CloseSession | OpCode::Ping => Some(Response::Empty),
            op if is_write(op) || op == OpCode::Sync => {
                Some(Response::Error(ErrorCode::NotReadOnly.code()))
            }
            op if zxid == 0 || committed.is_ok() => {
                let context = ReadContext { zxid, session: 0, identities: &client.authenticated };
                self.model.read(context, op, &sent.body)?
            }
            _ => None,
        };
        if expected.as_ref().is_some_and(|expected| expected != response) {
            let message = format!(
                "read-only server {} sent {response:?} at {zxid:#x} for {:?} {:?}, expected \
                 {expected:?}",
                name(client.host),
                sent.op,
                sent.body
            );
            self.fail("ReadOnlyMode", message);
        }
        Ok(())
    }
}
