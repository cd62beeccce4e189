//! The routes on the client port behind `zab history`, and the rule by which a transaction counts
//! as a change of a znode. The command applies the same rule to an archive.

use std::net::IpAddr;

use jute::OpCode;
use jute::txn::{LogPayload, Txn, TxnHeader};
use serde::{Deserialize, Serialize};

/// The route with the [`ChangeLog`] of a znode.
pub const HISTORY_PATH: &str = "/clients/v1/history";
/// The route with a list of each recorded [`Client`] of some sessions.
pub const SESSIONS_PATH: &str = "/clients/v1/sessions";

/// The changes of a znode that a server's log has.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeLog {
    /// The time of the oldest transaction in the log.
    pub since_ms: Option<i64>,
    /// The newest changes. The oldest of them comes first.
    pub changes: Vec<Change>,
    /// Whether the list has only the changes that the caller may see.
    #[serde(default)]
    pub is_restricted: bool,
}

/// One change of a znode.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// The zxid of the transaction.
    pub zxid: i64,
    /// The znode.
    pub path: String,
    /// A verb such as `create`.
    pub action: String,
    /// The time of the transaction.
    pub time_ms: i64,
    /// The session of the transaction.
    pub session: i64,
}

impl Change {
    /// Returns a change that the transaction with `header` makes.
    pub fn new(header: &TxnHeader, action: &str, path: &str) -> Self {
        let TxnHeader { zxid, time_ms, client_id: session, .. } = *header;
        Self { zxid, path: path.to_owned(), action: action.to_owned(), time_ms, session }
    }
}

/// The client of a session. It is also a line of a server's journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Client {
    /// The session id, in hexadecimal.
    pub session: String,
    /// The line applies to the session's transactions after this zxid.
    pub after_zxid: i64,
    /// The client's address.
    pub address: IpAddr,
    /// The client's user names, with commas.
    pub user: String,
    /// For an expiry, the time since this server last heard from the client.
    pub silent_ms: u64,
}

/// The znodes whose changes are wanted.
#[derive(Clone, Copy, Debug)]
pub struct Selection<'a> {
    /// The znode.
    pub path: &'a str,
    /// Whether its descendants are included.
    pub is_recursive: bool,
}

impl Selection<'_> {
    /// Calls `visit` with a verb and a path for each selected znode that the transaction changes.
    pub fn visit_changes(
        self,
        payload: &LogPayload<'_>,
        mut visit: impl FnMut(&'static str, &str),
    ) {
        let mut selected = |action, path: &str| {
            let is_below = |rest: &str| self.path == "/" || rest.starts_with('/');
            let rest = path.strip_prefix(self.path);
            if rest.is_some_and(|rest| rest.is_empty() || (self.is_recursive && is_below(rest))) {
                visit(action, path);
            }
        };
        match &payload.txn {
            txn if txn.is_failed() => {}
            Txn::Multi(members) => {
                members.iter().for_each(|it| changes(&payload.header, &it.txn, &mut selected));
            }
            txn => changes(&payload.header, txn, &mut selected),
        }
    }
}

fn changes(header: &TxnHeader, txn: &Txn<'_>, visit: &mut impl FnMut(&'static str, &str)) {
    match txn {
        Txn::Create(txn) => visit("create", txn.path),
        Txn::CreateTtl(txn) => visit("create", txn.path),
        Txn::CreateContainer(txn) => visit("create", txn.path),
        Txn::Delete(txn) if header.op == OpCode::DeleteContainer => visit("reap", txn.path),
        Txn::Delete(txn) => visit("delete", txn.path),
        Txn::SetData(txn) => visit("setData", txn.path),
        Txn::SetAcl(txn) => visit("setAcl", txn.path),
        Txn::CloseSession { paths } => {
            let action = if header.is_expiry() { "expireSession" } else { "closeSession" };
            paths.iter().flatten().for_each(|path| visit(action, path));
        }
        Txn::Check(_) | Txn::CreateSession { .. } | Txn::Error { .. } | Txn::Multi(_) => {}
    }
}
