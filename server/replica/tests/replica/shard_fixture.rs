//! A shard with clients. The test takes the place of the core.
//!
//! A client is named by the number of its connection.

use std::net::Ipv4Addr;

use bytes::{Bytes, BytesMut};
use jute::response::ReplyHeader;
use jute::txn::{SetDataTxn, Txn, TxnHeader};
use jute::{Encode, OpCode};
use replica::shard::{ConnectionStatus, Limits, Micros, ProtocolError, Received};
use replica::{Changes, Client, ConnectionId, Outcome, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::{ApplyMode, DataTree, SharedTree};
use zab::Zxid;

pub(crate) struct ShardFixture {
    pub(crate) shard: Shard,
    pub(crate) tree: SharedTree,
    /// The time of the following calls to the shard.
    pub(crate) now: Micros,
    /// The number of connections that were opened.
    pub(crate) opened: u64,
    id: ShardId,
}

pub(crate) fn empty_tree() -> SharedTree {
    SharedTree::new(DataTree::new(0))
}

/// Applies a transaction of `session`. Returns the core's output for it.
pub(crate) fn apply(tree: &SharedTree, session: i64, op: OpCode, txn: &Txn<'_>) -> ShardOutput {
    let mut tree = tree.write();
    let zxid = tree.last_zxid() + 1;
    let header = TxnHeader { client_id: session, cxid: 1, zxid, time_ms: 0, op };
    let mut changes = Vec::new();
    tree.apply(&header, txn, ApplyMode::Live, &mut changes);
    ShardOutput::Applied { zxid: Zxid(zxid), changes: Changes::take(&mut changes) }
}

impl ShardFixture {
    /// Returns the only shard of a server with an empty tree.
    pub(crate) fn new(limits: Limits) -> Self {
        Self::serving(ShardId(0), Shard::new(ShardId(0), limits, None), empty_tree())
    }

    /// Tells `shard` that its server serves `tree`.
    pub(crate) fn serving(id: ShardId, shard: Shard, tree: SharedTree) -> Self {
        let mut fixture = Self { shard, tree, now: Micros(0), opened: 0, id };
        fixture.on_core(ShardOutput::Serving { generation: 0 });
        fixture
    }

    /// Connects a client from localhost. Its session id equals its number.
    pub(crate) fn connect(&mut self, client: u64) {
        self.open(client, Ipv4Addr::LOCALHOST);
        self.establish(client, SessionId(client.cast_signed()));
    }

    pub(crate) fn open(&mut self, client: u64, address: Ipv4Addr) {
        self.opened += 1;
        self.shard.open(ConnectionId(client), address.into());
    }

    /// Completes the handshake of an open connection.
    pub(crate) fn establish(&mut self, client: u64, session: SessionId) {
        self.receive(client, &mut frames::connect()).unwrap();
        self.on_core(ShardOutput::Established {
            client: Client { shard: self.id, connection: ConnectionId(client) },
            session,
            timeout_ms: 1000,
            password: [0; 16],
        });
        self.output(client);
    }

    /// Lets the shard consume frames from the start of `input`.
    pub(crate) fn receive(
        &mut self,
        client: u64,
        input: &mut BytesMut,
    ) -> Result<Received, ProtocolError> {
        self.shard.receive(self.now, &self.tree.read(), ConnectionId(client), input)
    }

    pub(crate) fn request(&mut self, client: u64, xid: i32, op: OpCode, body: &impl Encode) {
        let mut input = BytesMut::new();
        frames::push_request(xid, op, body, &mut input);
        self.receive(client, &mut input).unwrap();
    }

    pub(crate) fn status(&self, client: u64) -> ConnectionStatus {
        self.shard.status(ConnectionId(client))
    }

    pub(crate) fn is_closing(&self, client: u64) -> bool {
        self.status(client).is_closing
    }

    /// Returns the bytes for the client since the last call.
    pub(crate) fn output(&mut self, client: u64) -> BytesMut {
        let mut output = BytesMut::new();
        self.shard.flush(ConnectionId(client), frames::socket(&mut output)).unwrap();
        output
    }

    /// Returns the header and the body of each new response or event.
    pub(crate) fn responses(&mut self, client: u64) -> Vec<(ReplyHeader, Bytes)> {
        frames::decode_replies(self.output(client))
    }

    /// Returns the xid and the error code of each new response or event.
    pub(crate) fn errors(&mut self, client: u64) -> Vec<(i32, i32)> {
        self.responses(client).iter().map(|(header, _)| (header.xid, header.err)).collect()
    }

    /// Returns the xid and the zxid of each new response or event.
    pub(crate) fn zxids(&mut self, client: u64) -> Vec<(i32, i64)> {
        self.responses(client).iter().map(|(header, _)| (header.xid, header.zxid)).collect()
    }

    /// Delivers one output of the core as a batch of its own.
    pub(crate) fn on_core(&mut self, output: ShardOutput) {
        self.shard.begin_batch();
        self.shard.on_core(self.now, &self.tree.read(), output);
    }

    /// Delivers the core's reply to a request.
    pub(crate) fn reply(&mut self, client: u64, xid: i32, zxid: i64, outcome: Outcome) {
        let client = Client { shard: self.id, connection: ConnectionId(client) };
        self.on_core(ShardOutput::Reply { client, xid, zxid: Zxid(zxid), outcome });
    }

    /// Applies a transaction of session 1, and reports it to the shard.
    pub(crate) fn commit(&mut self, op: OpCode, txn: &Txn<'_>) {
        self.on_core(apply(&self.tree, 1, op, txn));
    }

    /// Commits `data` as the value of the znode `path`.
    pub(crate) fn commit_data(&mut self, path: &str, data: &[u8]) {
        let set = SetDataTxn { path, data: Some(data), version: 1 };
        self.commit(OpCode::SetData, &Txn::SetData(set));
    }

    /// Changes the root without telling the shard. Returns the core's output for that change.
    pub(crate) fn change_root(&self, zxid: i64) -> ShardOutput {
        let changes = Changes::take(&mut frames::change_root(&mut self.tree.write(), zxid));
        ShardOutput::Applied { zxid: Zxid(zxid), changes }
    }

    pub(crate) fn on_timer(&mut self) {
        self.shard.on_timer(&self.tree.read());
    }

    pub(crate) fn resume(&mut self) {
        self.shard.resume(self.now, &self.tree.read());
    }

    /// Resumes the shard until it has processed all core output.
    pub(crate) fn drain_backlog(&mut self) {
        while self.shard.wants_to_resume() {
            self.resume();
        }
    }

    pub(crate) fn run_read_chunk(&mut self) {
        self.shard.run_read_chunk(&self.tree.read());
    }

    /// Runs all large reads to completion. Returns the number of chunks.
    pub(crate) fn finish_reads(&mut self) -> usize {
        let mut chunks = 0;
        while self.shard.has_active_read() {
            self.run_read_chunk();
            chunks += 1;
        }
        chunks
    }
}
