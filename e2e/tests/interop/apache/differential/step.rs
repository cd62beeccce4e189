//! The steps of a sequence, their wire encoding, and their text in a trace.
//!
//! Requests are encoded here and not by `jute`, so that they can hold values that a client library
//! would reject.

use std::fmt::{self, Display, Formatter};

use jute::OpCode;

/// The znode under which all sequences write. It exists before the first step.
pub(super) const BASE: &str = "/t";

/// The znode under which the quotas of [`BASE`] are stored. It exists before the first step.
pub(super) const QUOTA_BASE: &str = "/zookeeper/quota/t";

/// The credentials of the superuser.
pub(super) const SUPERUSER: &str = "super:test";

/// The number of clients. Each has one session at a time.
pub(super) const CLIENTS: usize = 4;

/// An ACL entry: permissions, scheme and id.
pub(super) type AclEntry = (i32, &'static str, &'static str);

/// The ACL entry that grants everything to all clients.
pub(super) const OPEN: AclEntry = (31, "world", "anyone");

/// One action of one client.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) client: usize,
    pub(super) action: Action,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Sends all requests before reading the first response. A client without a connection first
    /// resumes its session, or opens a new one.
    Send(Vec<Request>),
    /// Closes the connection and keeps the session.
    Disconnect,
    /// Resumes the session on a second connection, which makes the server close the first one.
    Move,
    /// Disconnects, and tries to resume the session with a wrong password.
    WrongPassword,
    /// Tries to resume the last session that this client closed.
    ResumeClosed,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) op: OpCode,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone, Debug)]
pub(super) enum Field {
    Int(i32),
    Long(i64),
    Flag(bool),
    Text(String),
    /// A null string, buffer or list.
    Null,
    /// A buffer with this byte, repeated this many times.
    Filled(u8, usize),
    Acl(Vec<AclEntry>),
    Paths(Vec<String>),
    /// The last zxid that the client saw before this step. It differs between the servers.
    LastSeenZxid,
    /// The operations of a multi.
    Operations(Vec<Request>),
}

impl Request {
    pub(super) fn new(op: OpCode, fields: impl Into<Vec<Field>>) -> Self {
        Self { op, fields: fields.into() }
    }

    /// Returns a request that creates a persistent znode with an open ACL.
    pub(super) fn create(path: &str, data: &str) -> Self {
        Self::new(OpCode::Create, [text(path), text(data), Field::Acl(vec![OPEN]), Field::Int(0)])
    }

    pub(super) fn delete(path: &str) -> Self {
        Self::new(OpCode::Delete, [text(path), Field::Int(-1)])
    }

    /// Returns a read that sets no watch.
    pub(super) fn read(op: OpCode, path: &str) -> Self {
        Self::new(op, [text(path), Field::Flag(false)])
    }

    pub(super) fn auth(scheme: &str, credentials: &str) -> Self {
        Self::new(OpCode::Auth, [Field::Int(0), text(scheme), text(credentials)])
    }

    /// Returns the xid that client libraries use for this request, or else `next`.
    pub(super) fn xid(&self, next: i32) -> i32 {
        match self.op {
            OpCode::Ping => -2,
            OpCode::Auth => -4,
            OpCode::SetWatches | OpCode::SetWatches2 => -8,
            _ => next,
        }
    }

    /// Appends the fields to `out`.
    pub(super) fn encode(&self, last_seen_zxid: i64, out: &mut Vec<u8>) {
        for field in &self.fields {
            field.encode(last_seen_zxid, out);
        }
    }
}

pub(super) fn text(value: &str) -> Field {
    Field::Text(value.to_owned())
}

/// Appends `bytes` with a length prefix.
fn put_buffer(bytes: &[u8], out: &mut Vec<u8>) {
    put_length(bytes.len(), out);
    out.extend(bytes);
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    out.extend(i32::try_from(length).unwrap().to_be_bytes());
}

fn put_multi_header(op: i32, is_end: bool, out: &mut Vec<u8>) {
    out.extend(op.to_be_bytes());
    out.push(u8::from(is_end));
    out.extend((-1_i32).to_be_bytes());
}

impl Field {
    fn encode(&self, last_seen_zxid: i64, out: &mut Vec<u8>) {
        match self {
            Self::Int(number) => out.extend(number.to_be_bytes()),
            Self::Long(number) => out.extend(number.to_be_bytes()),
            Self::Flag(flag) => out.push(u8::from(*flag)),
            Self::Text(value) => put_buffer(value.as_bytes(), out),
            Self::Null => out.extend((-1_i32).to_be_bytes()),
            Self::Filled(byte, count) => put_buffer(&vec![*byte; *count], out),
            Self::Acl(entries) => {
                put_length(entries.len(), out);
                for (permissions, scheme, id) in entries {
                    out.extend(permissions.to_be_bytes());
                    put_buffer(scheme.as_bytes(), out);
                    put_buffer(id.as_bytes(), out);
                }
            }
            Self::Paths(paths) => {
                put_length(paths.len(), out);
                paths.iter().for_each(|path| put_buffer(path.as_bytes(), out));
            }
            Self::LastSeenZxid => out.extend(last_seen_zxid.to_be_bytes()),
            Self::Operations(operations) => {
                for operation in operations {
                    put_multi_header(operation.op.code(), false, out);
                    operation.encode(last_seen_zxid, out);
                }
                put_multi_header(-1, true, out);
            }
        }
    }
}

fn joined(items: &[impl Display], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

impl Display for Step {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match &self.action {
            Action::Send(requests) => {
                write!(out, "client {}: {}", self.client, joined(requests, "; "))
            }
            other => write!(out, "client {}: {other:?}", self.client),
        }
    }
}

impl Display for Request {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}({})", self.op, joined(&self.fields, ", "))
    }
}

impl Display for Field {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(number) => write!(out, "{number}"),
            Self::Long(number) => write!(out, "{number}"),
            Self::Flag(flag) => write!(out, "{flag}"),
            Self::Text(value) => write!(out, "{value:?}"),
            Self::Null => write!(out, "null"),
            Self::Filled(byte, count) => write!(out, "{count} bytes of {byte:#x}"),
            Self::Acl(entries) => write!(out, "{entries:?}"),
            Self::Paths(paths) => write!(out, "{paths:?}"),
            Self::LastSeenZxid => write!(out, "last seen zxid"),
            Self::Operations(operations) => write!(out, "{}", joined(operations, ", ")),
        }
    }
}
