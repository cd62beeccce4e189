//! Describes requests, handshakes and events to the [sampler](crate::shard::state::samples). A
//! multi counts as its members, because applications such as Kafka do most of their writing in
//! multis.

use jute::keeper::{KeeperRead, KeeperWrite, Member};
use jute::multi::{MultiHeader, MultiOp};
use jute::{Decode, ErrorCode, OpCode, Reader, Text};
use tree::TxnResult;

use crate::io::Outcome;
use crate::keeper_results::pair;
use crate::request::Request;
use crate::shard::connection::{ConnectKind, Connection};
use crate::shard::io::REQUEST_HEADER_BYTES;
use crate::shard::state::ShardState;
use crate::shard::state::samples::{Exchange, Sample, Subject};

/// The usual size of a member of a multi, without its path and its value.
const MEMBER_BYTES: usize = 32;

/// The size of a connect request, and about that of its response.
const HANDSHAKE_BYTES: u64 = 45;

impl ShardState {
    /// Counts an answered request that the core has not seen. `frame` includes its header.
    #[inline(always)]
    pub(crate) fn sample_read(
        &mut self,
        connection: &Connection,
        frame: &[u8],
        bytes_out: u64,
        is_error: bool,
    ) {
        let op = OpCode::decode(&mut Reader::new(&frame[4..])).unwrap_or(OpCode::Error);
        let body = &frame[REQUEST_HEADER_BYTES..];
        let exchange = self.exchange(connection, op, body, bytes_out, is_error);
        if op != OpCode::MultiRead || is_error || !self.sample_reads(connection, body, exchange) {
            self.sample(connection, Subject::Request(op), exchange, || first_path(op, body));
        }
    }

    /// Counts the members of a `multiRead`, with equal sizes. Returns false if it has none.
    fn sample_reads(&mut self, connection: &Connection, body: &[u8], whole: Exchange) -> bool {
        let reads = || {
            let mut reader = Reader::new(body);
            std::iter::from_fn(move || KeeperRead::decode_next(&mut reader).ok()?)
        };
        let count = reads().count() as u64;
        for read in reads() {
            let bytes_in = whole.bytes_in / count;
            let exchange = Exchange { bytes_in, bytes_out: whole.bytes_out / count, ..whole };
            self.sample(connection, Subject::Request(read.op), exchange, || read.path);
        }
        count > 0
    }

    /// Counts an answered write or `sync`.
    #[inline(always)]
    pub(crate) fn sample_write(
        &mut self,
        connection: &Connection,
        request: &Request,
        outcome: &Outcome,
        bytes_out: u64,
    ) {
        let results = match outcome {
            Outcome::Txn(TxnResult::Multi(results)) => &results[..],
            Outcome::Txn(result) => std::slice::from_ref(result),
            Outcome::Synced | Outcome::Error(_) => &[],
        };
        let is_error = matches!(outcome, Outcome::Error(_))
            || matches!(results, [TxnResult::Error { .. }, ..]);
        let op = request.op;
        let exchange = self.exchange(connection, op, &request.body, bytes_out, is_error);
        let has_members =
            op == OpCode::Multi && matches!(outcome, Outcome::Txn(TxnResult::Multi(_)));
        if has_members && !results.is_empty() {
            return self.sample_members(connection, request, results, exchange);
        }
        let (subject, created) = effect(op, results.first());
        let path = || created.map_or_else(|| first_path(op, &request.body), Text::new);
        self.sample(connection, subject, exchange, path);
    }

    fn sample_members(
        &mut self,
        connection: &Connection,
        request: &Request,
        results: &[TxnResult],
        whole: Exchange,
    ) {
        // The other members of a failed multi have these codes.
        let not_at_fault = [0, ErrorCode::RuntimeInconsistency.code()];
        for (member, result) in pair(request, results) {
            let (subject, created) = effect(member.op(), Some(result));
            let is_error =
                matches!(result, TxnResult::Error { code } if !not_at_fault.contains(code));
            let (path, value) = path_and_value(member);
            let bytes = MEMBER_BYTES + path.or_empty().len() + value.map_or(0, <[u8]>::len);
            let exchange = Exchange {
                bytes_in: bytes as u64,
                bytes_out: whole.bytes_out / results.len() as u64,
                latency_us: whole.latency_us,
                is_error,
            };
            self.sample(connection, subject, exchange, || created.map_or(path, Text::new));
        }
    }

    /// Counts a handshake, because a client can also flood a server with connections.
    pub(crate) fn sample_handshake(
        &mut self,
        connection: &Connection,
        kind: ConnectKind,
        is_error: bool,
    ) {
        let subject = match kind {
            ConnectKind::Create => Subject::Request(OpCode::CreateSession),
            ConnectKind::Resume => Subject::Reconnect,
        };
        let latency_us = connection.traffic.latency_us.last;
        let exchange = Exchange {
            bytes_in: HANDSHAKE_BYTES,
            bytes_out: HANDSHAKE_BYTES,
            latency_us,
            is_error,
        };
        self.sampler.note_outlier(exchange, || Sample::new(connection, subject, "", 0));
        self.sample(connection, subject, exchange, || Text::NULL);
    }

    /// Counts a watch event of `bytes` bytes, here and for the metrics.
    #[inline]
    pub(crate) fn count_event(&mut self, connection: &Connection, path: &str, bytes: usize) {
        let exchange = Exchange { bytes_out: bytes as u64, ..Exchange::default() };
        self.activity.events.add(exchange.bytes_out);
        self.sample(connection, Subject::Event, exchange, || Text::new(path));
    }

    /// Describes a whole request, and remembers it for the log if it is an outlier.
    #[inline(always)]
    fn exchange(
        &mut self,
        connection: &Connection,
        op: OpCode,
        body: &[u8],
        bytes_out: u64,
        is_error: bool,
    ) -> Exchange {
        let bytes_in = (REQUEST_HEADER_BYTES + body.len()) as u64;
        let exchange =
            Exchange { bytes_in, bytes_out, latency_us: self.sampler.latency_us, is_error };
        self.sampler.note_outlier(exchange, || {
            Sample::new(connection, Subject::Request(op), first_path(op, body).or_empty(), 0)
        });
        exchange
    }

    #[inline(always)]
    fn sample<'a>(
        &mut self,
        connection: &Connection,
        subject: Subject,
        exchange: Exchange,
        path: impl FnOnce() -> Text<'a>,
    ) {
        if let Some(weight) = self.sampler.count(subject, &exchange) {
            let sample = Sample::new(connection, subject, path().or_empty(), weight);
            self.sampler.keep(self.now, Sample { exchange, ..sample });
        }
    }
}

/// Returns what an operation did, and the path that it created, which has any sequence number.
#[inline]
fn effect(op: OpCode, result: Option<&TxnResult>) -> (Subject, Option<&str>) {
    match result {
        Some(TxnResult::Create { path } | TxnResult::Create2 { path, .. }) => {
            (Subject::Creation(op), Some(&**path))
        }
        Some(TxnResult::Delete) => (Subject::Deletion(op), None),
        _ => (Subject::Request(op), None),
    }
}

fn path_and_value(member: Member<'_>) -> (Text<'_>, Option<&[u8]>) {
    use MultiOp::{Create, Create2, CreateContainer};
    match member {
        Member::Standard(Create(it) | Create2(it) | CreateContainer(it))
        | Member::Keeper(KeeperWrite::CreateIfNotExists(it)) => (it.path, it.data),
        Member::Standard(MultiOp::CreateTtl(it)) => (it.path, it.data),
        Member::Standard(MultiOp::SetData(it)) => (it.path, it.data),
        Member::Standard(MultiOp::Delete(it)) => (it.path, None),
        Member::Standard(MultiOp::Check(it)) => (it.path, None),
        Member::Standard(MultiOp::GetChildren(it) | MultiOp::GetData(it)) => (it.path, None),
        Member::Keeper(write) => (write.path().clone(), None),
    }
}

/// Returns the path at the start of a request's body, or that of the first member of a multi.
#[cold]
fn first_path(op: OpCode, body: &[u8]) -> Text<'_> {
    let reader = &mut Reader::new(body);
    let has_path = match op {
        OpCode::Multi | OpCode::MultiRead => MultiHeader::decode(reader).is_ok(),
        // The bodies of `auth` and `sasl` are secrets.
        OpCode::Auth | OpCode::Sasl => false,
        OpCode::SetWatches | OpCode::SetWatches2 | OpCode::Reconfig | OpCode::Error => false,
        _ => true,
    };
    let path = Text::decode(reader).ok().filter(|it| has_path && it.or_empty().starts_with('/'));
    path.unwrap_or(Text::NULL)
}
