//! A server ignores a malformed member list from a peer, and processes the rest of the message. The
//! test acts as that peer.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use anyhow::{Result, ensure};
use bytes::BytesMut;
use e2e::local::ensemble::Port;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::{accept, poll_for};
use jute::election::{Hello, Notification, ServerState};
use jute::quorum::{PROTOCOL_VERSION, PacketType, QuorumPacket, take_packet};
use jute::{Decode as _, Encode as _};
use testkit::raw_client::RawClient;

use super::fixture::{Fixture, THREE};

/// A malformed member list. Its version would win if the list could be parsed.
const GARBAGE: &str = "server.9=nonsense\nversion=100000000";

/// The first zxid of epoch 1.
const EPOCH_START: i64 = 1 << 32;

/// A limit far above the size of any packet that a learner sends during synchronization.
const PACKET_BYTES_MAX: usize = 64 * 1024;

#[test]
fn malformed_member_list_in_vote_and_newleader_is_ignored() {
    Fixture::run(&[Zab; 3], lead_with_garbage);
}

#[test]
fn apache_zookeeper_ignores_a_malformed_member_list() {
    Fixture::run(&[Java; 3], lead_with_garbage);
}

fn lead_with_garbage(fixture: &mut Fixture) -> Result<()> {
    // The fake leader sends no pings.
    fixture.servers.set(&[1], "syncLimit", "120");
    fixture.servers.start_among(1, THREE)?;
    let mut link = win_election(fixture)?;
    let mut received = BytesMut::new();
    expect(&mut link, &mut received, PacketType::FollowerInfo)?;
    let protocol = PROTOCOL_VERSION.to_be_bytes();
    let info = QuorumPacket::with_data(PacketType::LeaderInfo, EPOCH_START, &protocol);
    link.write_all(&info.to_bytes())?;
    expect(&mut link, &mut received, PacketType::AckEpoch)?;
    link.write_all(&QuorumPacket::bare(PacketType::Diff, 0).to_bytes())?;
    let new = QuorumPacket::with_data(PacketType::NewLeader, EPOCH_START, GARBAGE.as_bytes());
    link.write_all(&new.to_bytes())?;
    expect(&mut link, &mut received, PacketType::Ack)?;
    link.write_all(&QuorumPacket::bare(PacketType::UpToDate, -1).to_bytes())?;

    fixture.servers.wait_for_mode(1, "follower")?;
    let conf = fixture.servers.running(1)?.four_letter_word("conf")?;
    let lines: Vec<_> = conf.lines().filter(|line| line.starts_with("server.")).collect();
    ensure!(lines == fixture.voters(THREE) && conf.contains("version=0"), "{conf}");
    Ok(())
}

/// Votes for server 3 as server 3, and returns the connection that server 1 opens to follow it.
fn win_election(fixture: &Fixture) -> Result<TcpStream> {
    let address = |id, port| (Ipv4Addr::LOCALHOST, fixture.servers.port(id, port));
    let listener = TcpListener::bind(address(3, Port::Quorum))?;
    let mut peer = poll_for(TIMEOUT, "the election port to open", || {
        RawClient::dial(address(1, Port::Election).into(), TIMEOUT).map(Some)
    })?;
    let own = format!("127.0.0.1:{}", fixture.servers.port(3, Port::Election));
    peer.send_bytes(&Hello { server_id: 3, addresses: vec![&own] }.to_bytes());
    let vote = Notification {
        state: ServerState::Looking,
        leader: 3,
        zxid: 0,
        // This is higher than any election round that server 1 has started.
        election_epoch: 100,
        peer_epoch: 0,
        version: Notification::VERSION,
        config: Some(GARBAGE),
    };
    peer.send_frames(&[vote.to_bytes()]);
    accept(&listener)
}

fn expect(link: &mut TcpStream, received: &mut BytesMut, expected: PacketType) -> Result<()> {
    loop {
        if let Some(packet) = take_packet(received, PACKET_BYTES_MAX)? {
            let packet = QuorumPacket::decode_all(&packet)?;
            ensure!(packet.packet_type == expected, "expected {expected:?}, found {packet:?}");
            return Ok(());
        }
        let mut byte = [0];
        link.read_exact(&mut byte)?;
        received.extend_from_slice(&byte);
    }
}
