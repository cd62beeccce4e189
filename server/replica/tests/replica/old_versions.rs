//! Tests that writes wait while frozen trees retain too much memory.

use bytes::BytesMut;
use jute::request::SetDataRequest;
use jute::{Encode, OpCode};
use replica::{Client, Config, ConnectionId, Input, Request, SessionId, ShardId};
use tree::{MemoryPressure, TreeWriter};

use crate::replica_fixture::{Core, standalone_config};

const TREE_BYTES: usize = 4 << 20;
const MEMORY_BYTES: u64 = 6 << 20;

/// The growth of the last chunk, and of the limit during the first second.
const TOLERANCE_BYTES: u64 = 300 << 10;

/// Returns a standalone server with one session.
fn start() -> Core {
    let mut config =
        Config { chunk_operations: 16, snapshot_txns: u32::MAX, ..standalone_config() };
    config.features.tree_memory_max = Some(MEMORY_BYTES as usize);
    let mut server = Core::start(config);
    server.submit(OpCode::CreateSession, &10_000_i32);
    server
}

impl Core {
    /// Handles an input and all work that follows from it. It keeps no output, because an output
    /// could retain a frozen tree.
    fn finish(&mut self, input: Input) {
        self.handle(input);
        self.resume();
        self.outputs.clear();
    }

    fn submit(&mut self, op: OpCode, body: &impl Encode) {
        let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
        let (body, auth) = (body.to_bytes(), [].into());
        let request = Request { session: SessionId(7), xid: 1, op, body, auth };
        self.finish(Input::Request { client, request, reads: None });
    }

    /// Fills the tree with values of `bytes`, freezes it, and requests that all are overwritten.
    fn overwrite_frozen(&mut self, bytes: usize) -> TreeWriter {
        let (data, count) = (vec![1; bytes], TREE_BYTES / (bytes + 80));
        let paths: Vec<_> = (0..count).map(|number| format!("/{number:08}")).collect();
        for path in &paths {
            let acl = Some(vec![jute::request::GivenAcl::OPEN]);
            let (path, data) = (path.into(), Some(&data[..]));
            self.submit(
                OpCode::Create,
                &jute::request::CreateRequest { path, data, acl, flags: 0 },
            );
        }
        let writer = TreeWriter::new(self.tree.read().freeze());
        for path in &paths {
            let request = SetDataRequest { path: path.into(), data: Some(&data), version: 0 };
            self.submit(OpCode::SetData, &request);
        }
        writer
    }

    /// Runs the timers for `ms`. Returns the number of transactions that are applied meanwhile.
    fn run(&mut self, ms: u64) -> u64 {
        let end_ms = self.now_ms + ms;
        let before = self.replica.counters().applied;
        while let Some(at) = self.replica.wake_at().filter(|at| at.0 <= end_ms) {
            self.now_ms = self.now_ms.max(at.0);
            self.finish(Input::Touched { sessions: vec![SessionId(7)], without_login: Vec::new() });
            self.finish(Input::Tick);
        }
        self.now_ms = end_ms;
        self.replica.counters().applied - before
    }

    fn check_memory(&self) {
        let tree = self.tree.read();
        let bytes = tree.memory_bytes() + tree.retained_bytes();
        assert!(bytes <= MEMORY_BYTES + TOLERANCE_BYTES, "{bytes} bytes");
    }
}

#[test]
fn writes_wait_for_a_frozen_tree_and_finish_after_it() {
    for bytes in [100, 400, 1000, 100_000] {
        let mut server = start();
        let writer = server.overwrite_frozen(bytes);
        server.run(100);
        server.check_memory();
        assert_eq!(writer.memory_pressure(), MemoryPressure::WritesWait, "{bytes}");
        assert!(server.replica.outstanding_len() > 0);
        drop(writer);
        server.run(10);
        assert_eq!(server.replica.outstanding_len(), 0);
        server.run(10_000);
        assert!(server.tree.read().retained_bytes() < TREE_BYTES as u64 / 32);
        assert_eq!(server.replica.counters().waits_for_memory, 1);
    }
}

#[test]
fn writes_continue_as_a_snapshot_passes_the_old_values() {
    let mut server = start();
    let mut writer = server.overwrite_frozen(1000);
    for _ in 0..3 {
        writer.next_chunk(TREE_BYTES / 8, &mut BytesMut::new());
        assert!(server.run(10) > 400);
        server.check_memory();
    }
}

#[test]
fn writes_continue_slowly_while_a_snapshot_hangs() {
    let mut server = start();
    let _writer = server.overwrite_frozen(1000);
    assert!((20..50).contains(&server.run(5000)));
}
