//! Tests pipelined reads and writes of one session. Each read sees the writes before it and none
//! after it.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{Bytes, BytesMut};
use jute::codec::Encode;
use jute::request::{ReadRequest, SetDataRequest, xid};
use jute::response::{GetDataResponse, ReplyHeader};
use jute::{Decode, OpCode};
use replica::shard::Limits;
use replica::{Config, ConnectionId};
use testkit::frames;

use crate::replica_fixture::{Server, standalone_config};

impl Server {
    fn new() -> Self {
        Self::with_chunk_size(1 << 30)
    }

    /// Returns a standalone server whose disk reports durability only on request.
    fn with_chunk_size(chunk_operations: usize) -> Self {
        let config = Config { chunk_operations, ..standalone_config() };
        let mut server = Self::start(config, Limits::default());
        server.core.is_disk_stalled = true;
        server
    }

    /// Reports everything appended so far as durable, in one input.
    fn sync(&mut self) {
        let newest = self.core.waiting.drain(..).next_back().unwrap();
        self.core.handle(newest);
        self.settle();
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
        server.flush(client.connection, &mut BytesMut::new());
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
        server.receive(self.connection, &mut self.sent).unwrap();
    }

    /// Returns one word per received frame: `set`, `event`, or the data that was read.
    fn received(&self, server: &mut Server) -> Vec<String> {
        let mut output = BytesMut::new();
        server.flush(self.connection, &mut output);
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
        server.core.replica.wants_to_resume()
    };
    assert_eq!([1, 30].map(yields), [false, true]);
}
