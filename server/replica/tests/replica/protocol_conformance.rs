//! Checks that the responses to valid and malformed requests match those of Apache ZooKeeper, as
//! recorded in `testdata/answers`.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{Buf, BytesMut};
use replica::shard::{Limits, Micros};
use replica::{Config, ConnectionId, Input, LogTask, Mode, Now, Output, Replica, Shard, ShardId};
use testkit::conformance::{
    self, ConformanceDriver, ServerOutput, ServerUnderTest as AnySide, golden_text,
};
use testkit::frames;
use tree::SharedTree;
use zab::{Membership, ServerId};

/// The `jute.maxbuffer` that the end-to-end conformance test also uses.
const FRAME_BYTES_MAX: usize = 0xf_ffff;

/// A standalone server whose disk completes writes instantly.
struct StandaloneServer {
    replica: Replica,
    shard: Shard,
    tree: SharedTree,
    connection: ConnectionId,
    input: BytesMut,
    output: BytesMut,
    is_closed: bool,
}

impl StandaloneServer {
    fn new() -> Self {
        let config = Config {
            session_timeout_ms_min: 2000,
            session_timeout_ms_max: 600_000,
            snapshot_txns: 100_000,
            ..crate::common::config(&[(ServerId(0), Membership::Voter)], Mode::Standalone)
        };
        let (replica, tree, outputs) = crate::common::start(config, now());
        let limits = Limits { frame_bytes_max: FRAME_BYTES_MAX, ..Limits::default() };
        let shard = Shard::new(ShardId(0), limits, None);
        let (input, output) = (BytesMut::new(), BytesMut::new());
        let connection = ConnectionId(0);
        let mut server = Self { replica, shard, tree, connection, input, output, is_closed: true };
        server.execute(outputs);
        server
    }

    fn execute(&mut self, outputs: Vec<Output>) {
        let mut inputs = Vec::new();
        for output in outputs {
            match output {
                Output::Log(LogTask::Append { append, .. }) => {
                    inputs.push(Input::Durable { append })
                }
                Output::Shard(output) => {
                    self.shard.on_core(Micros(0), &self.tree.read(), output);
                }
                _ => {}
            }
        }
        inputs.extend(self.shard.take_for_core());
        if inputs.is_empty() {
            return;
        }
        let mut outputs = Vec::new();
        for input in inputs {
            self.replica.handle(now(), input, &mut outputs);
        }
        self.execute(outputs);
    }

    fn take_output(&mut self) {
        self.shard.flush(self.connection, frames::socket(&mut self.output)).unwrap();
        self.is_closed |= self.shard.is_closing(self.connection);
    }
}

impl AnySide for StandaloneServer {
    fn open(&mut self) {
        self.shard.closed(self.connection);
        self.connection.0 += 1;
        self.shard.open(self.connection, IpAddr::V4(Ipv4Addr::LOCALHOST));
        self.input.clear();
        self.output.clear();
        self.is_closed = false;
    }

    fn send(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        if self.is_closed {
            return;
        }
        let tree = self.tree.clone();
        let now = Micros(0);
        let received = self.shard.receive(now, &tree.read(), self.connection, &mut self.input);
        self.is_closed |= received.is_err();
        self.execute(Vec::new());
        self.take_output();
    }

    fn receive(&mut self) -> ServerOutput {
        match jute::frame::take(&mut self.output, i32::MAX as usize) {
            Ok(Some(frame)) => ServerOutput::Frame(frame.to_vec()),
            _ if self.is_closed => {
                self.output.advance(self.output.len());
                ServerOutput::Closed
            }
            _ => ServerOutput::Nothing,
        }
    }
}

/// Returns a plausible wall-clock time.
fn now() -> Now {
    Now { wall_ms: 1_700_000_000_000, ..Now::default() }
}

#[test]
fn responses_match_apache_zookeeper() {
    let steps = conformance::steps();
    let mut side = ConformanceDriver::new(StandaloneServer::new());
    let answers: Vec<_> = steps.iter().map(|step| side.run(step)).collect();
    let all = steps.iter().zip(&answers);
    let actual = golden_text(all.map(|(step, lines)| (step.name.as_str(), &lines[..])));
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/answers");
    let golden = std::fs::read_to_string(file).unwrap();
    for (at, (actual, golden)) in actual.lines().zip(golden.lines()).enumerate() {
        assert_eq!(actual, golden, "line {} of {file}", at + 1);
    }
    assert_eq!(actual.lines().count(), golden.lines().count(), "lines of {file}");
}
