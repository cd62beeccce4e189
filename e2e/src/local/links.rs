//! Network fault injection between the members of a local ensemble.
//!
//! Members connect to each other through forwarders, one for each direction and port. A member's
//! configuration lists the forwarders in place of its peers' real ports, so each direction can fail
//! independently.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use bytes::BytesMut;
use jute::election::Hello;
use jute::{Decode as _, Encode as _};
use testkit::background::Background;
pub use testkit::forwarder::Link;
use testkit::forwarder::{Filter, Forwarder, Handling, Switch};

use crate::scratch::free_port;

/// How long a forwarder retries connecting to a quorum port.
///
/// A learner may connect before its leader listens. Without a forwarder, the connection is refused
/// and the learner retries. If a forwarder accepts the connection and then closes it, an Apache
/// ZooKeeper learner gives up instead, and its leader waits for it until `initLimit` expires.
pub const LEADER_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The links between all members of an ensemble.
#[derive(Debug)]
pub struct Links {
    _background: Background,
    switches: BTreeMap<(u8, u8), Switch>,
    ports: BTreeMap<(u8, u8), (u16, u16)>,
}

impl Links {
    /// Starts the forwarders. `members` maps each id to its quorum port and election port.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created, or a port is taken.
    pub fn start(members: &BTreeMap<u8, (u16, u16)>) -> Result<Self> {
        let (mut switches, mut ports) = (BTreeMap::new(), BTreeMap::new());
        for &from in members.keys() {
            for &to in members.keys().filter(|to| **to != from) {
                switches.insert((from, to), Switch::default());
                ports.insert((from, to), (free_port(), free_port()));
            }
        }
        let background = Background::new()?;
        for (&(from, to), &(quorum, election)) in &ports {
            let forwarder = |port, target, connect_timeout| Forwarder {
                address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
                target: SocketAddr::from((Ipv4Addr::LOCALHOST, target)),
                outbound: switches[&(from, to)].clone(),
                inbound: switches[&(to, from)].clone(),
                connect_timeout,
            };
            forwarder(quorum, members[&to].0, LEADER_CONNECT_TIMEOUT).start(&background)?;
            let back = ports[&(to, from)].1;
            forwarder(election, members[&to].1, Duration::ZERO)
                .start_with(&background, move |_| {
                    Handling::FilterOutbound(rewrite_handshake(back))
                })?;
        }
        Ok(Self { _background: background, switches, ports })
    }

    /// Returns the quorum port and election port through which `from` reaches `to`.
    #[must_use]
    pub fn ports(&self, from: u8, to: u8) -> (u16, u16) {
        self.ports[&(from, to)]
    }

    /// Sets the state of the link from `from` to `to`. It applies to the data that `from` sends,
    /// whichever member opened the connection.
    pub fn set(&self, from: u8, to: u8, link: Link) {
        self.switches[&(from, to)].set(link);
    }

    /// Sets the state of all links between `some` and the other members, in both directions.
    pub fn set_between(&self, some: &[u8], link: Link) {
        for ((from, to), switch) in &self.switches {
            if some.contains(from) != some.contains(to) {
                switch.set(link);
            }
        }
    }

    /// Heals all links, and delays those between zones. A member's zone is its id modulo 3.
    pub fn delay_between_zones(&self, delay: Duration) {
        for ((from, to), switch) in &self.switches {
            switch.set(if from % 3 == to % 3 { Link::Healthy } else { Link::Delayed(delay) });
        }
    }

    /// Sets all links to [`Link::Healthy`].
    pub fn heal(&self) {
        self.switches.values().for_each(|switch| switch.set(Link::Healthy));
    }
}

/// Replaces the callback address in an election handshake with the loopback port `back`.
pub fn rewrite_handshake(back: u16) -> Filter {
    const HEAD_LEN: usize = 8 + 8 + 4;
    let mut incomplete = Some(Vec::new());
    Box::new(move |bytes| {
        let Some(received) = &mut incomplete else { return true };
        received.append(bytes);
        let Some(&[.., a, b, c, d]) = received.first_chunk::<HEAD_LEN>() else { return true };
        let length = HEAD_LEN + u32::from_be_bytes([a, b, c, d]) as usize;
        if let Some((handshake, rest)) = received.split_at_checked(length) {
            let hello = Hello::decode_all(handshake).expect("members start with a handshake");
            let (address, mut rewritten) = (format!("127.0.0.1:{back}"), BytesMut::new());
            Hello { addresses: vec![&address], ..hello }.encode(&mut rewritten);
            bytes.extend(rewritten.iter().chain(rest));
            incomplete = None;
        }
        true
    })
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read as _, Write as _};
    use std::net::TcpStream as Stream;

    use testkit::process::TIMEOUT;
    use testkit::wait::{accept, poll_for};

    use super::*;

    /// Returns links between members 1 and 2, and the quorum and election listeners of member 2.
    fn links() -> (Links, std::net::TcpListener, std::net::TcpListener) {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = |listener: &std::net::TcpListener| listener.local_addr().unwrap().port();
        let (quorum, election) = (listen(), listen());
        let members = [(1, (9, 9)), (2, (port(&quorum), port(&election)))].into();
        (Links::start(&members).unwrap(), quorum, election)
    }

    fn dial(port: u16) -> Stream {
        // A link that has just healed opens its port a moment later.
        let connect = || Ok(Some(Stream::connect(("127.0.0.1", port))?));
        let stream = poll_for(TIMEOUT, "the forwarder to listen", connect).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
        stream
    }

    fn read_byte(stream: &mut Stream) -> Option<u8> {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok().map(|()| byte[0])
    }

    #[test]
    fn silent_link_buffers_data_and_leaves_the_reverse_link_open() {
        let (links, quorum, _election) = links();
        let mut near = dial(links.ports(1, 2).0);
        let mut far = accept(&quorum).unwrap();
        far.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
        near.write_all(&[1]).unwrap();
        assert_eq!(read_byte(&mut far), Some(1));
        links.set(1, 2, Link::Silent);
        near.write_all(&[2]).unwrap();
        assert_eq!(read_byte(&mut far), None);
        far.write_all(&[3]).unwrap();
        assert_eq!(read_byte(&mut near), Some(3));
        links.heal();
        assert_eq!(read_byte(&mut far), Some(2));
    }

    #[test]
    fn refusing_link_resets_open_connections_and_refuses_new_ones() {
        let (links, quorum, _election) = links();
        let port = links.ports(1, 2).0;
        let mut near = dial(port);
        let mut far = accept(&quorum).unwrap();
        near.write_all(&[1]).unwrap();
        assert_eq!(read_byte(&mut far), Some(1));
        links.set(1, 2, Link::Refusing);
        for stream in [&mut far, &mut near] {
            assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
        poll_for(TIMEOUT, "a refusal", || Ok(Stream::connect(("127.0.0.1", port)).err())).unwrap();
        links.heal();
        dial(port).write_all(&[1]).unwrap();
        assert_eq!(read_byte(&mut accept(&quorum).unwrap()), Some(1));
    }

    #[test]
    fn learner_that_connects_before_its_leader_listens_is_not_reset() {
        let port = free_port();
        let links = Links::start(&[(1, (9, 9)), (2, (port, 9))].into()).unwrap();
        let mut near = dial(links.ports(1, 2).0);
        near.write_all(&[1]).unwrap();
        assert_eq!(near.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        let quorum = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        assert_eq!(read_byte(&mut accept(&quorum).unwrap()), Some(1));
    }

    #[test]
    fn election_handshake_names_the_reverse_forwarder() {
        let (links, _quorum, election) = links();
        let mut near = dial(links.ports(1, 2).1);
        let mut handshake = BytesMut::new();
        Hello { server_id: 1, addresses: vec!["10.0.0.1:3888"] }.encode(&mut handshake);
        near.write_all(&handshake).unwrap();
        near.write_all(b"more").unwrap();
        let mut far = accept(&election).unwrap();
        let expected = format!("127.0.0.1:{}", links.ports(2, 1).1);
        let mut bytes = vec![0; 20 + expected.len() + 4];
        far.read_exact(&mut bytes).unwrap();
        let (hello, more) = bytes.split_at(20 + expected.len());
        assert_eq!(Hello::decode_all(hello).unwrap().addresses, [expected.as_str()]);
        assert_eq!(more, b"more");
    }
}
