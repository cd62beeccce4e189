//! Tests pipelined reads and writes of one session. Each read sees the writes before it and none
//! after it.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{Bytes, BytesMut};
use jute::codec::Encode;
use jute::request::{ReadRequest, SetDataRequest, xid};
use jute::response::{GetDataResponse, ReplyHeader};
use jute::{Decode, OpCode};
use replica::shard::{Limits, Micros};
use replica::{Config, ConnectionId, Input, LogTask, Mode, Now, Output, Replica, Shard, ShardId};
use testkit::frames;
use tree::SharedTree;
use zab::{AppendId, Membership, ServerId};

/// A standalone server whose disk reports durability only on request.
struct Server {
    replica: Replica,
    shard: Shard,
    tree: SharedTree,
    appended: AppendId,
}

impl Server {
    fn new() -> Self {
        Self::with_chunk_size(1 << 30)
    }

    fn with_chunk_size(chunk_operations: usize) -> Self {
        let config = crate::common::config(&[(ServerId(1), Membership::Voter)], Mode::Standalone);
        let config = Config { chunk_operations, ..config };
        let (replica, tree, outputs) = crate::common::start(config, Now::default());
        let shard = Shard::new(ShardId(0), Limits::default(), None);
        let mut server = Self { replica, shard, tree, appended: AppendId(0) };
        server.execute(outputs);
        server
    }

    fn handle(&mut self, inputs: Vec<Input>) {
        let mut outputs = Vec::new();
        for input in inputs {
            self.replica.handle(Now::default(), input, &mut outputs);
        }
        self.execute(outputs);
    }

    /// Executes a complete batch of outputs, as the shell does.
    fn execute(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Log(LogTask::Append { append, .. }) => self.appended = append,
                Output::Shard(output) => {
                    self.shard.on_core(Micros(0), &self.tree.read(), output);
                }
                _ => {}
            }
        }
        let inputs = self.shard.take_for_core();
        if !inputs.is_empty() {
            self.handle(inputs);
        }
    }

    /// Reports everything appended so far as durable.
    fn sync(&mut self) {
        self.handle(vec![Input::Durable { append: self.appended }]);
    }
}

/// A client with its own connection.
struct Client {
    connection: ConnectionId,
    sent: BytesMut,
}

impl Client {
    fn connect(server: &mut Server, connection: u64) -> Self {
        let mut client = Self { connection: ConnectionId(connection), sent: frames::connect() };
        server.shard.open(client.connection, IpAddr::V4(Ipv4Addr::LOCALHOST));
        client.send(server);
        server.sync();
        server.shard.flush(client.connection, frames::socket(&mut BytesMut::new())).unwrap();
        client
    }

    fn request(&mut self, op: OpCode, body: &impl Encode) {
        frames::push_request(1, op, body, &mut self.sent);
    }

    fn set(&mut self, data: &str) -> &mut Self {
        let data = Some(data.as_bytes());
        self.request(OpCode::SetData, &SetDataRequest { path: "/".into(), data, version: -1 });
        self
    }

    fn get(&mut self) -> &mut Self {
        self.request(OpCode::GetData, &ReadRequest { path: "/".into(), watch: false });
        self
    }

    fn get_watching(&mut self) -> &mut Self {
        self.request(OpCode::GetData, &ReadRequest { path: "/".into(), watch: true });
        self
    }

    /// Delivers all buffered requests at once.
    fn send(&mut self, server: &mut Server) {
        let tree = server.tree.clone();
        let received =
            server.shard.receive(Micros(0), &tree.read(), self.connection, &mut self.sent);
        received.unwrap();
        let inputs = server.shard.take_for_core();
        server.handle(inputs);
    }

    /// Returns one word per received frame: `set`, `event`, or the data that was read.
    fn received(&self, server: &mut Server) -> Vec<String> {
        let mut output = BytesMut::new();
        server.shard.flush(self.connection, frames::socket(&mut output)).unwrap();
        let word = |(header, body): (ReplyHeader, Bytes)| {
            assert_eq!(header.err, 0);
            match GetDataResponse::decode_all(&body) {
                _ if header.xid == xid::NOTIFICATION => "event".to_owned(),
                Ok(it) => String::from_utf8(it.data.unwrap().to_vec()).unwrap(),
                Err(_) => "set".to_owned(),
            }
        };
        frames::decode_replies(output).into_iter().map(word).collect()
    }
}

#[test]
fn read_between_two_writes_sees_only_the_first_when_both_commit_together() {
    let mut server = Server::new();
    let mut client = Client::connect(&mut server, 1);
    client.set("a").get().set("b").get().get().set("c").send(&mut server);
    server.sync();
    assert_eq!(client.received(&mut server), ["set", "a", "set", "b", "b", "set"]);
}

#[test]
fn watch_set_between_two_writes_fires_for_the_second() {
    let mut server = Server::new();
    let mut client = Client::connect(&mut server, 1);
    client.set("a").get_watching().set("b").send(&mut server);
    server.sync();
    assert_eq!(client.received(&mut server), ["set", "a", "event", "set"]);
}

#[test]
fn sessions_do_not_wait_for_each_others_reads() {
    let mut server = Server::new();
    let (mut one, mut two) = (Client::connect(&mut server, 1), Client::connect(&mut server, 2));
    one.set("a").get().send(&mut server);
    two.set("b").get().set("c").send(&mut server);
    one.set("d").get().send(&mut server);
    server.sync();
    // Each session reads its own last write or a newer write of the other, never its own later
    // write.
    assert_eq!(two.received(&mut server), ["set", "b", "set"]);
    assert_eq!(one.received(&mut server), ["set", "c", "set", "d"]);
}

#[test]
fn reads_between_two_writes_count_as_work_of_the_core() {
    let yields = |reads| {
        let mut server = Server::with_chunk_size(30);
        let mut client = Client::connect(&mut server, 1);
        (0..reads).fold(client.set("a"), |client, _| client.get()).set("b").send(&mut server);
        server.sync();
        server.replica.wants_to_resume()
    };
    assert_eq!([1, 30].map(yields), [false, true]);
}
