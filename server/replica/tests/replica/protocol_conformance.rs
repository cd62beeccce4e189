//! Checks that the responses to valid and malformed requests match those of Apache ZooKeeper, as
//! recorded in `testdata/answers`.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{Buf, BytesMut};
use replica::shard::Limits;
use replica::{Config, ConnectionId, Mode};
use testkit::conformance::{
    self, ConformanceDriver, ServerOutput, ServerUnderTest as AnySide, golden_text,
};
use zab::{Membership, ServerId};

use crate::replica_fixture::{Server, config};

/// The `jute.maxbuffer` that the end-to-end conformance test also uses.
const FRAME_BYTES_MAX: usize = 0xf_ffff;

/// A standalone server with one connection at a time.
struct StandaloneServer {
    server: Server,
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
            ..config(&[(ServerId(0), Membership::Voter)], Mode::Standalone)
        };
        let limits = Limits { frame_bytes_max: FRAME_BYTES_MAX, ..Limits::default() };
        Self {
            server: Server::start(config, limits),
            connection: ConnectionId(0),
            input: BytesMut::new(),
            output: BytesMut::new(),
            is_closed: true,
        }
    }
}

impl AnySide for StandaloneServer {
    fn open(&mut self) {
        self.server.shard.closed(self.connection);
        self.connection.0 += 1;
        self.server.shard.open(self.connection, IpAddr::V4(Ipv4Addr::LOCALHOST));
        self.input.clear();
        self.output.clear();
        self.is_closed = false;
    }

    fn send(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        if self.is_closed {
            return;
        }
        let received = self.server.receive(self.connection, &mut self.input);
        self.server.flush(self.connection, &mut self.output);
        self.is_closed = received.is_err() || self.server.shard.is_closing(self.connection);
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
