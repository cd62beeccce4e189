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

use super::harness::{WAIT_TIMEOUT, block_on, client_port, exchange, peer_address, standalone};
use super::tls_fixture::{
    Fixture, assert_refused, both_ports, connect, connect_tls, identities, plain, secure,
    secure_port,
};

const VALUE_BYTES: usize = 1_000_000;

fn value() -> Vec<u8> {
    (0..VALUE_BYTES).map(|index| (index % 251) as u8).collect()
}

#[test]
fn unified_port_carries_large_pipelined_requests_on_every_shard() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&(standalone(1) + "client.portUnification=true\nzab.ioShards=2\n"));
    block_on(async {
        // The second client gets the other shard only while the first is connected.
        let mut connected = Vec::new();
        for _shard in 0..2 {
            let (client, value) =
                (connect_tls(&plain(), fixture.certified("CN=app")).await, value());
            assert_eq!(identities(&client).await, ["x509:CN=app"]);
            let write = SetDataRequest { path: "/".into(), data: Some(&value), version: -1 };
            let read = ReadRequest { path: "/".into(), watch: false };
            let both =
                |_| (client.start(OpCode::SetData, &write), client.start(OpCode::GetData, &read));
            for (written, read) in (0..8).map(both).collect::<Vec<_>>() {
                written.await.unwrap();
                assert!(read.await.unwrap().body[4..4 + VALUE_BYTES] == value);
            }
            connected.push(client);
        }
        assert!(identities(&connect(&plain(), Options::new()).await.unwrap()).await.is_empty());
    });
    assert_eq!(exchange(&plain(), "ruok").unwrap(), "imok");
    assert_eq!(fixture.word(&plain(), "ruok"), "imok");
}

#[test]
fn four_letter_words_work_over_tls_and_list_their_own_port() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&(both_ports() + "ssl.keyStore.password=hunter2\n"));
    block_on(async {
        let client = connect_tls(&secure(), fixture.certified("CN=app")).await;
        let session = format!("sid={:#x}", client.session().unwrap().id);
        assert!(fixture.word(&secure(), "cons").contains(&session));
        assert!(!exchange(&plain(), "cons").unwrap().contains(&session));
    });
    let ports = format!("clientPort={}\nsecureClientPort={}\n", client_port(1), client_port(2));
    assert!(fixture.word(&secure(), "conf").starts_with(&ports));
    assert!(fixture.word(&secure(), "srvr").contains("Mode: standalone"));
    assert_eq!(fixture.word(&secure(), "stmk\0\0\0\0\0\0\0\x07"), "7");
    for word in ["conf", "envi", "mntr"] {
        assert!(!fixture.word(&secure(), word).contains("hunter2"), "{word}");
    }
}

#[test]
fn server_can_have_only_a_secure_port() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&secure_port());
    block_on(async { drop(connect_tls(&secure(), fixture.certified("CN=app")).await) });
    let ports = format!("clientPort=-1\nsecureClientPort={}\n", client_port(2));
    assert!(fixture.word(&secure(), "conf").starts_with(&ports));
    // On a host without this address, the attempt times out.
    let elsewhere = ([127, 0, 0, 2], client_port(2)).into();
    assert!(TcpStream::connect_timeout(&elsewhere, Duration::from_secs(1)).is_err());
}

#[test]
fn secure_port_serves_only_tls_while_the_client_port_moves_from_and_to_it() {
    let fixture = Fixture::new();
    let line = |port: u16| format!("server.1={};{port}", peer_address(1));
    let (plain_port, secure_port) = (client_port(1), client_port(2));
    let lines = "standaloneEnabled=false\nreconfigEnabled=true\n\
                 tickTime=2000\ninitLimit=10\nsyncLimit=5\n\
                 X509AuthenticationProvider.superUser=CN=admin\n";
    let server = fixture
        .start(Some(1), &format!("secureClientPort={secure_port}\n{lines}{}\n", line(secure_port)));
    block_on(async {
        let admin = connect_tls(&secure(), fixture.certified("CN=admin")).await;
        let moved = format!("to=0.0.0.0:{plain_port}");
        for (port, logged) in [(plain_port, moved.as_str()), (secure_port, "to=none")] {
            assert_eq!(exchange(&secure(), "ruok").unwrap_or_default(), "");
            replace_line(&admin, &line(port)).await;
            server.wait_for_line(&["moved the client port", logged]);
            assert_eq!(exchange(&plain(), "ruok").is_some(), port == plain_port);
            assert_eq!(fixture.word(&secure(), "ruok"), "imok");
        }
    });
    assert_eq!(exchange(&secure(), "ruok").unwrap_or_default(), "");
}

const ONE_MEMBER: &str = "standaloneEnabled=false\nreconfigEnabled=true\nskipACL=yes\n\
                          tickTime=2000\ninitLimit=10\nsyncLimit=5\n";

async fn replace_line(client: &client::Client, line: &str) {
    let request = ReconfigRequest {
        joining: line.into(),
        leaving: Text::NULL,
        new_members: Text::NULL,
        current_config_id: -1,
    };
    client.reconfig(&request).await.unwrap();
}

#[test]
fn reconfiguration_opens_and_closes_the_ports_of_a_member_line() {
    let fixture = Fixture::new();
    let line = |ports: &str| format!("server.1={};{ports}", peer_address(1));
    let both = line(&format!("{};{}", plain(), secure()));
    let server = fixture.start(Some(1), &format!("{ONE_MEMBER}{both}\n"));
    block_on(async {
        let admin = connect_tls(&secure(), fixture.certified("CN=admin")).await;
        assert_eq!(exchange(&plain(), "ruok").as_deref(), Some("imok"));
        assert_refused(fixture.anonymous(), "received fatal alert").await;

        replace_line(&admin, &line(&format!(";{}", secure()))).await;
        server.wait_for_line(&[&format!("from={} to=none", plain())]);
        assert_eq!(exchange(&plain(), "ruok"), None);
        let ports = format!("clientPort=-1\nsecureClientPort={}\n", client_port(2));
        assert!(fixture.word(&secure(), "conf").starts_with(&ports));

        replace_line(&admin, &line(&plain())).await;
        server.wait_for_line(&[&format!("from={} to=none", secure())]);
        assert_eq!(exchange(&plain(), "ruok").as_deref(), Some("imok"));
        assert_eq!(exchange(&secure(), "ruok"), None);
    });
}

#[test]
fn reconfiguration_swaps_the_ports_for_plaintext_and_tls() {
    let fixture = Fixture::new();
    let line = |plain: &str, secure: &str| format!("server.1={};{plain};{secure}", peer_address(1));
    let server = fixture.start(Some(1), &format!("{ONE_MEMBER}{}\n", line(&plain(), &secure())));
    block_on(async {
        let admin = connect(&plain(), Options::new()).await.unwrap();
        replace_line(&admin, &line(&secure(), &plain())).await;
    });
    server.wait_for_line(&[&format!("from=none to={}", plain())]);
    assert_eq!(exchange(&secure(), "ruok").as_deref(), Some("imok"));
    assert_eq!(fixture.word(&plain(), "ruok"), "imok");
}

#[test]
fn tls_port_of_a_new_member_line_stays_closed_on_a_server_without_tls() {
    let fixture = Fixture::new();
    let line = format!("server.1={};{}", peer_address(1), plain());
    let server = fixture.start(Some(1), &format!("{ONE_MEMBER}{line}\n"));
    block_on(async {
        let admin = connect(&plain(), Options::new()).await.unwrap();
        replace_line(&admin, &format!("{line};{}", secure())).await;
    });
    server.wait_for_line(&["TLS port", "stays closed"]);
    assert_eq!(exchange(&secure(), "ruok"), None);
}

#[test]
fn slow_reader_gets_every_response_while_others_write() {
    let (fixture, value) = (Fixture::new(), value());
    let _server = fixture.serve(&both_ports());
    block_on(async {
        let writer = connect_tls(&secure(), fixture.certified("CN=app")).await;
        writer.create("/large", &value, &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        let mut slow = RawClient::new(fixture.stream(&secure()));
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
    let fixture = Fixture::new();
    let server = fixture.serve(&(both_ports() + "maxCnxns=100\nmaxClientCnxns=0\n"));
    zab_server::runtime::descriptors::raise_open_files_max();
    let mut hello = Vec::new();
    fixture.stream(&secure()).conn.write_tls(&mut hello).unwrap();
    let mut stalled = Vec::new();
    block_on(async {
        let writer = connect_tls(&secure(), fixture.certified("CN=app")).await;
        for version in 0..300 {
            let mut socket = TcpStream::connect(secure()).unwrap();
            // Half of the clients stop within their first message, and the others after it.
            socket.write_all(&hello[..hello.len() - version as usize % 2]).unwrap();
            stalled.push(socket);
            writer.set_data("/", b"", version).await.unwrap();
        }
        let late = connect_tls(&secure(), fixture.certified("CN=late")).await;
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
