//! The combinations of client ports with TLS, and the traffic that they carry.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

use client::{Acl, CreateMode, Options, Watch};
use jute::OpCode;
use jute::codec::Text;
use jute::request::{ReadRequest, ReconfigRequest, SetDataRequest};
use testkit::frames::push_request;
use testkit::raw_client::{RawClient, SessionState};

use super::harness::{WAIT_TIMEOUT, block_on, enter_network_namespace, exchange};
use super::tls_fixture::{BOTH_PORTS, Fixture, PLAIN, SECURE, connect, connect_tls, identities};

const VALUE_BYTES: usize = 1_000_000;

fn value() -> Vec<u8> {
    (0..VALUE_BYTES).map(|index| (index % 251) as u8).collect()
}

#[test]
fn unified_port_carries_large_pipelined_requests_on_every_shard() {
    if !enter_network_namespace("") {
        return;
    }
    let fixture = Fixture::new();
    let _server = fixture.serve("clientPort=2181\nclient.portUnification=true\nzab.ioShards=2\n");
    block_on(async {
        for _shard in 0..2 {
            let (client, value) = (connect_tls(PLAIN, fixture.certified("CN=app")).await, value());
            assert_eq!(identities(&client).await, ["x509:CN=app"]);
            let write = SetDataRequest { path: "/".into(), data: Some(&value), version: -1 };
            let read = ReadRequest { path: "/".into(), watch: false };
            let both =
                |_| (client.start(OpCode::SetData, &write), client.start(OpCode::GetData, &read));
            for (written, read) in (0..8).map(both).collect::<Vec<_>>() {
                written.await.unwrap();
                assert!(read.await.unwrap().body[4..4 + VALUE_BYTES] == value);
            }
        }
        assert!(identities(&connect(PLAIN, Options::new()).await.unwrap()).await.is_empty());
    });
    assert_eq!(exchange(PLAIN, "ruok").unwrap(), "imok");
    assert_eq!(fixture.word(PLAIN, "ruok"), "imok");
}

#[test]
fn four_letter_words_work_over_tls_and_list_their_own_port() {
    if !enter_network_namespace("") {
        return;
    }
    let fixture = Fixture::new();
    let _server = fixture.serve(&format!("{BOTH_PORTS}ssl.keyStore.password=hunter2\n"));
    block_on(async {
        let client = connect_tls(SECURE, fixture.certified("CN=app")).await;
        let session = format!("sid={:#x}", client.session().unwrap().id);
        assert!(fixture.word(SECURE, "cons").contains(&session));
        assert!(!exchange(PLAIN, "cons").unwrap().contains(&session));
    });
    assert!(fixture.word(SECURE, "conf").starts_with(BOTH_PORTS));
    assert!(fixture.word(SECURE, "srvr").contains("Mode: standalone"));
    assert_eq!(fixture.word(SECURE, "stmk\0\0\0\0\0\0\0\x07"), "7");
    for word in ["conf", "envi", "mntr"] {
        assert!(!fixture.word(SECURE, word).contains("hunter2"), "{word}");
    }
}

#[test]
fn server_can_have_only_a_secure_port() {
    if !enter_network_namespace("") {
        return;
    }
    let fixture = Fixture::new();
    let _server = fixture.serve("secureClientPort=2281\nsecureClientPortAddress=127.0.0.1\n");
    block_on(async { drop(connect_tls(SECURE, fixture.certified("CN=app")).await) });
    assert!(fixture.word(SECURE, "conf").starts_with("clientPort=-1\nsecureClientPort=2281\n"));
    assert!(TcpStream::connect(PLAIN).is_err());
    assert!(TcpStream::connect("127.0.0.2:2281").is_err());
}

#[test]
fn secure_port_serves_only_tls_while_the_client_port_moves_from_and_to_it() {
    if !enter_network_namespace("") {
        return;
    }
    let fixture = Fixture::new();
    let line = |port: u16| format!("server.1=127.0.0.1:2888:3888;{port}");
    let lines = "secureClientPort=2281\nstandaloneEnabled=false\nreconfigEnabled=true\n\
                 tickTime=2000\ninitLimit=10\nsyncLimit=5\n\
                 X509AuthenticationProvider.superUser=CN=admin\n";
    let server = fixture.start(Some(1), &format!("{lines}{}\n", line(2281)));
    block_on(async {
        let admin = connect_tls(SECURE, fixture.certified("CN=admin")).await;
        for (port, logged) in [(2181, "to=0.0.0.0:2181"), (2281, "to=none")] {
            assert_eq!(exchange(SECURE, "ruok").unwrap_or_default(), "");
            let line = line(port);
            let request = ReconfigRequest {
                joining: (&line).into(),
                leaving: Text::NULL,
                new_members: Text::NULL,
                current_config_id: -1,
            };
            admin.reconfig(&request).await.unwrap();
            server.wait_for_line(&["moved the client port", logged]);
            assert_eq!(exchange(PLAIN, "ruok").is_some(), port == 2181);
            assert_eq!(fixture.word(SECURE, "ruok"), "imok");
        }
    });
    assert_eq!(exchange(SECURE, "ruok").unwrap_or_default(), "");
}

#[test]
fn slow_reader_gets_every_response_while_others_write() {
    if !enter_network_namespace("") {
        return;
    }
    let (fixture, value) = (Fixture::new(), value());
    let _server = fixture.serve(BOTH_PORTS);
    block_on(async {
        let writer = connect_tls(SECURE, fixture.certified("CN=app")).await;
        writer.create("/large", &value, &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        let mut slow = RawClient::new(fixture.stream(SECURE));
        let mut out = SessionState::new(40_000).request();
        let read = ReadRequest { path: "/large".into(), watch: false };
        // The responses exceed the socket buffers and the output limit of a connection.
        (1..=30).for_each(|xid| push_request(xid, OpCode::GetData, &read, &mut out));
        slow.send_bytes(&out);
        slow.receive_frame().unwrap().unwrap();
        for xid in 1..=30 {
            sleep(Duration::from_millis(20));
            writer.set_data("/", b"", -1).await.unwrap();
            assert!(slow.receive(xid).unwrap().body[4..4 + VALUE_BYTES] == value);
        }
    });
}

#[test]
fn stalled_handshakes_are_evicted_or_time_out_while_clients_work() {
    if !enter_network_namespace("") {
        return;
    }
    let fixture = Fixture::new();
    let server = fixture.serve(&format!("{BOTH_PORTS}maxCnxns=100\nmaxClientCnxns=0\n"));
    let mut hello = Vec::new();
    fixture.stream(SECURE).conn.write_tls(&mut hello).unwrap();
    let mut stalled = Vec::new();
    block_on(async {
        let writer = connect_tls(SECURE, fixture.certified("CN=app")).await;
        for version in 0..300 {
            let mut socket = TcpStream::connect(SECURE).unwrap();
            // Half of the clients stop within their first message, and the others after it.
            socket.write_all(&hello[..hello.len() - version as usize % 2]).unwrap();
            stalled.push(socket);
            writer.set_data("/", b"", version).await.unwrap();
        }
        let late = connect_tls(SECURE, fixture.certified("CN=late")).await;
        assert_eq!(late.get_data("/", Watch::No).await.unwrap().1.version, 300);
    });
    for mut socket in stalled {
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let ended = socket.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
        assert!(matches!(ended, Ok(_) | Err(std::io::ErrorKind::ConnectionReset)), "{ended:?}");
    }
    server.wait_for_line(&["too many handshakes are unfinished"]);
    server.wait_for_line(&["the TLS handshake failed", "longer than 10 s"]);
}
