//! Transactions, which the leader proposes and every server logs and applies.
//!
//! A log payload, which is also the data of a PROPOSAL, consists of a [`TxnHeader`], the
//! transaction body, and usually a [`TxnDigest`]. Two legacy formats have no version tag and are
//! recognized by the payload's length: a create without `parent_cversion`, and a closeSession
//! without a body.

use bytes::{Buf as _, BytesMut};

use crate::codec::{Decode, DecodeError, Encode, Expected, Reader};
use crate::data::Acl;
use crate::op_code::OpCode;
use crate::record::record;

record! {
    /// The header of every transaction.
    #[derive(Copy)]
    TxnHeader {
        /// The session that sent the request.
        client_id: i64,
        /// The xid of the request within its session.
        cxid: i32,
        zxid: i64,
        /// The leader's wall clock, in milliseconds since the Unix epoch.
        time_ms: i64,
        op: OpCode,
    }
}

impl TxnHeader {
    /// The encoded size in bytes.
    pub const SIZE: usize = 32;

    /// Like [`Decode::decode`], with a third of the instructions. A server reads the header of each
    /// write several times.
    #[inline(always)]
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if let Some(bytes) = reader.rest().first_chunk::<{ Self::SIZE }>() {
            let mut bytes = &bytes[..];
            let (client_id, cxid) = (bytes.get_i64(), bytes.get_i32());
            let (zxid, time_ms) = (bytes.get_i64(), bytes.get_i64());
            if let Some(op) = OpCode::from_code(bytes.get_i32()) {
                return reader.take(Self::SIZE).map(|_| Self {
                    client_id,
                    cxid,
                    zxid,
                    time_ms,
                    op,
                });
            }
        }
        Self::decode(reader)
    }

    /// Whether the leader has closed a session on its own initiative. A client's request has an
    /// xid.
    #[must_use]
    pub fn is_expiry(&self) -> bool {
        self.op == OpCode::CloseSession && self.cxid == 0
    }
}

record! {
    /// The body of a Create or Create2 transaction. An ephemeral znode is owned by the header's
    /// `client_id`.
    CreateTxn<'a> {
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        ephemeral: bool,
        /// The parent's internal `cversion` after the create. Legacy logs have -1, which means that
        /// it is incremented by one.
        parent_cversion: i32,
    }
}

record! {
    /// The body of a Create transaction before Apache ZooKeeper 3.4.
    CreateTxnV0<'a> {
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        ephemeral: bool,
    }
}

record! {
    /// The body of a CreateTtl transaction.
    CreateTtlTxn<'a> {
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        parent_cversion: i32,
        ttl_ms: i64,
    }
}

record! {
    /// The body of a CreateContainer transaction.
    CreateContainerTxn<'a> {
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        parent_cversion: i32,
    }
}

record! {
    /// The body of a Delete or DeleteContainer transaction.
    DeleteTxn<'a> { path: &'a str }
}

record! {
    /// The body of a SetData or Reconfig transaction. `version` is the new version, which is -1 for
    /// Reconfig.
    SetDataTxn<'a> { path: &'a str, data: Option<&'a [u8]>, version: i32 }
}

record! {
    /// The body of a SetAcl transaction. `version` is the new ACL version.
    SetAclTxn<'a> { path: &'a str, acl: Vec<Acl<'a>>, version: i32 }
}

record! {
    /// The body of a Check transaction in a multi. It changes nothing.
    CheckVersionTxn<'a> { path: &'a str, version: i32 }
}

record! {
    /// The body of a CreateSession transaction.
    #[derive(Copy)]
    CreateSessionTxn { timeout_ms: i32 }
}

record! {
    /// The body of a CloseSession transaction, which lists the ephemeral znodes to delete.
    CloseSessionTxn<'a> { paths: Vec<&'a str> }
}

record! {
    /// The body of the transaction for a failed write.
    #[derive(Copy)]
    ErrorTxn { err: i32 }
}

record! {
    /// The digest of the whole tree after a transaction.
    #[derive(Copy)]
    TxnDigest {
        /// The version of the digest algorithm.
        version: i32,
        digest: i64,
    }
}

impl TxnDigest {
    /// The encoded size in bytes.
    pub const SIZE: usize = 12;
    /// The only version of the digest algorithm in use.
    pub const VERSION: i32 = 2;
}

/// A transaction without its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Txn<'a> {
    /// A Create or Create2 transaction.
    Create(CreateTxn<'a>),
    /// A CreateTtl transaction.
    CreateTtl(CreateTtlTxn<'a>),
    /// A CreateContainer transaction.
    CreateContainer(CreateContainerTxn<'a>),
    /// A Delete or DeleteContainer transaction.
    Delete(DeleteTxn<'a>),
    /// A SetData or Reconfig transaction.
    SetData(SetDataTxn<'a>),
    /// A SetAcl transaction.
    SetAcl(SetAclTxn<'a>),
    /// A Check transaction. Occurs only in a multi.
    Check(CheckVersionTxn<'a>),
    /// A CreateSession transaction.
    CreateSession {
        /// The granted session timeout.
        timeout_ms: i32,
    },
    /// A CloseSession transaction.
    CloseSession {
        /// The ephemeral znodes to delete, or `None` if the leader does not list them. Without a
        /// list, all znodes that the session owns are deleted.
        paths: Option<Vec<&'a str>>,
    },
    /// A failed write. It consumes a zxid and carries the error to the client, but changes nothing.
    Error {
        /// An [`ErrorCode`](crate::error_code::ErrorCode). Unknown codes are preserved.
        code: i32,
    },
    /// An atomic list of transactions. A multi that contains an error has failed and changes
    /// nothing. The members before the error may appear as they were prepared, and the members
    /// after it are errors too.
    Multi(Vec<MultiMember<'a>>),
}

/// A transaction inside a multi.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultiMember<'a> {
    /// The transaction type. Several types share one [`Txn`] variant.
    pub op: OpCode,
    /// Any transaction except a multi, a session change or an ACL change.
    pub txn: Txn<'a>,
}

impl<'a> Txn<'a> {
    /// Whether this is an error, or a multi that contains one. Such a transaction changes nothing.
    #[must_use]
    pub fn is_failed(&self) -> bool {
        match self {
            Self::Error { .. } => true,
            Self::Multi(members) => members.iter().any(|member| member.txn.is_failed()),
            _ => false,
        }
    }

    /// Decodes a transaction of type `op`. The legacy format of a create is not accepted.
    pub fn decode(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::SetAcl => Self::SetAcl(Decode::decode(reader)?),
            OpCode::CreateSession => {
                Self::CreateSession { timeout_ms: CreateSessionTxn::decode(reader)?.timeout_ms }
            }
            OpCode::CloseSession => {
                Self::CloseSession { paths: Some(CloseSessionTxn::decode(reader)?.paths) }
            }
            OpCode::Multi => {
                Self::Multi(Vec::decode(reader).map_err(|error| error.named("MultiTxn.txns"))?)
            }
            _ => Self::decode_member(op, reader)?,
        })
    }

    /// Decodes a transaction of a type that is allowed in a multi.
    fn decode_member(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::Create | OpCode::Create2 => Self::Create(Decode::decode(reader)?),
            OpCode::CreateTtl => Self::CreateTtl(Decode::decode(reader)?),
            OpCode::CreateContainer => Self::CreateContainer(Decode::decode(reader)?),
            OpCode::Delete | OpCode::DeleteContainer => Self::Delete(Decode::decode(reader)?),
            OpCode::SetData | OpCode::Reconfig => Self::SetData(Decode::decode(reader)?),
            OpCode::Check => Self::Check(Decode::decode(reader)?),
            OpCode::Error => Self::Error { code: ErrorTxn::decode(reader)?.err },
            _ => {
                let found = i64::from(op.code());
                let expected = Expected::Number { of: "a transaction type", found };
                return Err(Reader::error_at(reader.offset(), expected).named("TxnHeader.op"));
            }
        })
    }
}

impl Encode for Txn<'_> {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Create(txn) => txn.encode(out),
            Self::CreateTtl(txn) => txn.encode(out),
            Self::CreateContainer(txn) => txn.encode(out),
            Self::Delete(txn) => txn.encode(out),
            Self::SetData(txn) => txn.encode(out),
            Self::SetAcl(txn) => txn.encode(out),
            Self::Check(txn) => txn.encode(out),
            Self::CreateSession { timeout_ms } => timeout_ms.encode(out),
            Self::CloseSession { paths } => {
                if let Some(paths) = paths {
                    paths.encode(out);
                }
            }
            Self::Error { code } => code.encode(out),
            Self::Multi(members) => members.encode(out),
        }
    }
}

/// Writes the type, the length and then the transaction.
impl Encode for MultiMember<'_> {
    fn encode(&self, out: &mut BytesMut) {
        self.op.encode(out);
        crate::frame::write(out, |out| self.txn.encode(out));
    }
}

impl<'a> Decode<'a> for MultiMember<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let op = OpCode::decode(reader).map_err(|error| error.named("MultiTxn.type"))?;
        let data = <&[u8]>::decode(reader).map_err(|error| error.named("MultiTxn.data"))?;
        let start = reader.offset() - data.len();
        let mut member = Reader::new(data);
        let txn = Txn::decode_member(op, &mut member);
        // After an Apache ZooKeeper leader applies a failed multi, it changes the type of the
        // prepared members to error but keeps their bodies, and a later DIFF sends them in that
        // form. Their error code is then meaningless. It is also unused, because no client is
        // waiting for the response.
        let rest_counts = op != OpCode::Error;
        let whole =
            txn.and_then(|txn| if rest_counts { member.finish().map(|()| txn) } else { Ok(txn) });
        let txn = whole.map_err(|mut error| {
            error.offset += start;
            error.named("MultiTxn.data")
        })?;
        Ok(Self { op, txn })
    }
}

/// A log payload, which is also the data of a PROPOSAL or INFORM packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPayload<'a> {
    /// The session, zxid, time and type of the transaction.
    pub header: TxnHeader,
    /// The transaction body.
    pub txn: Txn<'a>,
    /// The digest of the tree afterwards. Absent for failed writes, and if digests are disabled.
    pub digest: Option<TxnDigest>,
}

impl Encode for LogPayload<'_> {
    fn encode(&self, out: &mut BytesMut) {
        self.header.encode(out);
        self.txn.encode(out);
        if let Some(digest) = &self.digest {
            digest.encode(out);
        }
    }
}

/// Returns the transaction type of a log payload without decoding the rest of its header. Returns
/// `None` if the payload is too short or the type is unknown.
#[must_use]
pub fn op_of(payload: &[u8]) -> Option<OpCode> {
    let op = payload.get(TxnHeader::SIZE - 4..TxnHeader::SIZE)?;
    OpCode::from_code(i32::from_be_bytes(op.try_into().ok()?))
}

/// Decodes a complete log payload, in any format that Apache ZooKeeper has written since 3.3.
pub fn decode_log_payload(bytes: &[u8]) -> Result<LogPayload<'_>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let header = TxnHeader::read(&mut reader)?;
    let (txn, digest) = match header.op {
        OpCode::CloseSession if is_bodiless(reader.rest()) => {
            (Txn::CloseSession { paths: None }, decode_digest(&mut reader)?)
        }
        OpCode::Create => decode_create(&mut reader)?,
        op => (Txn::decode(op, &mut reader)?, decode_digest(&mut reader)?),
    };
    reader.finish().map_err(|error| error.named("TxnDigest"))?;
    Ok(LogPayload { header, txn, digest })
}

/// Whether a closeSession has no body, given the bytes after its header. These bytes are then empty
/// or a digest.
///
/// A digest cannot be confused with a body. Read as a list of two paths, it would leave no bytes
/// for the paths, and a path is never empty.
#[must_use]
pub fn is_bodiless(rest: &[u8]) -> bool {
    rest.is_empty()
        || rest.len() == TxnDigest::SIZE && rest.starts_with(&TxnDigest::VERSION.to_be_bytes())
}

/// Decodes a create in the current format, and falls back to [`CreateTxnV0`], which never has a
/// digest.
fn decode_create<'a>(reader: &mut Reader<'a>) -> Result<(Txn<'a>, Option<TxnDigest>), DecodeError> {
    let mut old = reader.clone();
    match CreateTxn::decode(reader) {
        Ok(create) => Ok((Txn::Create(create), decode_digest(reader)?)),
        Err(error) => match CreateTxnV0::decode(&mut old) {
            Ok(create) if old.is_empty() => {
                *reader = old;
                let CreateTxnV0 { path, data, acl, ephemeral } = create;
                let parent_cversion = -1;
                Ok((Txn::Create(CreateTxn { path, data, acl, ephemeral, parent_cversion }), None))
            }
            _ => Err(error),
        },
    }
}

fn decode_digest(reader: &mut Reader<'_>) -> Result<Option<TxnDigest>, DecodeError> {
    if reader.is_empty() { Ok(None) } else { TxnDigest::decode(reader).map(Some) }
}

record! {
    /// The header of a log file or snapshot file.
    #[derive(Copy)]
    FileHeader {
        magic: i32,
        version: i32,
        /// 0 in logs and -1 in snapshots.
        dbid: i64,
    }
}

impl FileHeader {
    /// The encoded size in bytes.
    pub const SIZE: usize = 16;
    /// The header of a log file, with magic "ZKLG".
    pub const LOG: Self = Self { magic: i32::from_be_bytes(*b"ZKLG"), version: 2, dbid: 0 };
    /// The header of a snapshot file, with magic "ZKSN".
    pub const SNAPSHOT: Self = Self { magic: i32::from_be_bytes(*b"ZKSN"), version: 2, dbid: -1 };
}
