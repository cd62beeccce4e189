//! Network fault injection between the members of a local ensemble.
//!
//! Members connect to each other through loopback relays, one for each direction and port. A
//! member's configuration lists the relays in place of its peers' real ports, so each direction can
//! fail independently. A relay cannot drop packets: like TCP, a silent link delivers the pending
//! data when it heals.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::BytesMut;
use jute::election::Hello;
use jute::{Decode as _, Encode as _};
use rustix::net::sockopt::set_socket_linger;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;

use crate::background::Background;
use crate::scratch::free_port;

/// The delay between two attempts to bind or connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// How late the timer of a limited link may fire without lowering its bandwidth.
const TIMER_SLACK: Duration = Duration::from_millis(5);

/// The state of the link from a source member to a destination member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// The link forwards data normally.
    Healthy,
    /// New connections from the source are refused, and its open connections are reset.
    Refusing,
    /// Data from the source is withheld without an error, whichever member opened the connection.
    Silent,
    /// Data from the source is forwarded at this many Mbit/s on each connection.
    Limited(u32),
}

/// The destination port of a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Port {
    Quorum,
    Election,
}

/// The links between all members of an ensemble.
#[derive(Debug)]
pub struct Links {
    /// Runs the relays. It is the first field, so that they stop before their states are dropped.
    _background: Background,
    states: BTreeMap<(u8, u8), watch::Sender<Link>>,
    relays: BTreeMap<(u8, u8, Port), u16>,
}

impl Links {
    /// Starts the relays. `members` maps each id to its quorum port and election port.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub fn start(members: &BTreeMap<u8, (u16, u16)>) -> Result<Self> {
        let mut states = BTreeMap::new();
        let mut relays = BTreeMap::new();
        for from in members.keys() {
            for to in members.keys().filter(|to| *to != from) {
                states.insert((*from, *to), watch::Sender::new(Link::Healthy));
                for port in [Port::Quorum, Port::Election] {
                    relays.insert((*from, *to, port), free_port());
                }
            }
        }
        let background = Background::new()?;
        for ((from, to, port), own) in &relays {
            let (quorum, election) = members[to];
            let relay = Relay {
                listen_port: *own,
                target: if *port == Port::Quorum { quorum } else { election },
                reverse_port: (*port == Port::Election)
                    .then(|| relays[&(*to, *from, Port::Election)]),
                outbound: states[&(*from, *to)].subscribe(),
                inbound: states[&(*to, *from)].subscribe(),
            };
            background.runtime().spawn(relay.run());
        }
        Ok(Self { _background: background, states, relays })
    }

    /// Returns the quorum port and election port through which `from` reaches `to`.
    #[must_use]
    pub fn ports(&self, from: u8, to: u8) -> (u16, u16) {
        (self.relays[&(from, to, Port::Quorum)], self.relays[&(from, to, Port::Election)])
    }

    /// Sets the state of the link from `from` to `to`.
    pub fn set(&self, from: u8, to: u8, link: Link) {
        self.states[&(from, to)].send_replace(link);
    }

    /// Sets the state of all links between `some` and the other members, in both directions.
    pub fn set_between(&self, some: &[u8], link: Link) {
        for ((from, to), state) in &self.states {
            if some.contains(from) != some.contains(to) {
                state.send_replace(link);
            }
        }
    }

    /// Sets all links to [`Link::Healthy`].
    pub fn heal(&self) {
        for state in self.states.values() {
            state.send_replace(Link::Healthy);
        }
    }
}

/// Forwards connections from one member to one port of another member.
#[derive(Clone)]
struct Relay {
    listen_port: u16,
    target: u16,
    /// For an election relay, the port of the relay in the opposite direction. It replaces the
    /// callback address in the election handshake.
    reverse_port: Option<u16>,
    outbound: watch::Receiver<Link>,
    inbound: watch::Receiver<Link>,
}

impl Relay {
    async fn run(mut self) {
        // The loop ends when `Links` is dropped.
        while self.outbound.wait_for(|link| *link != Link::Refusing).await.is_ok() {
            let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, self.listen_port)).await
            else {
                // A connection that was just reset still occupies the port.
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            };
            let mut there = self.outbound.clone();
            loop {
                tokio::select! {
                    accepted = listener.accept() => match accepted {
                        Ok((dialed, _)) => drop(tokio::spawn(self.clone().serve(dialed))),
                        Err(_) => break,
                    },
                    _ = there.wait_for(|link| *link == Link::Refusing) => break,
                }
            }
        }
    }

    /// Forwards one connection until either side closes it or the link starts refusing.
    async fn serve(self, dialed: TcpStream) {
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, self.target));
        let mut there = self.outbound.clone();
        tokio::select! {
            () = self.forward(dialed, target) => {}
            _ = there.wait_for(|link| *link == Link::Refusing) => {}
        }
    }

    async fn forward(self, mut dialed: TcpStream, target: SocketAddr) {
        if set_socket_linger(&dialed, Some(Duration::ZERO)).is_err() {
            return;
        }
        let Self { reverse_port: back, outbound: mut there, inbound: home, .. } = self;
        if wait_while_silent(&mut there).await.is_err() {
            return;
        }
        let timeout = if back.is_none() { LEADER_CONNECT_TIMEOUT } else { Duration::ZERO };
        let Ok(mut upstream) = connect_within(timeout, target).await else { return };
        if upstream.set_nodelay(true).and_then(|()| dialed.set_nodelay(true)).is_err() {
            return;
        }
        // Use borrowed halves. Dropping an owned write half would send a FIN instead of a reset.
        let (mut from_dialer, to_dialer) = dialed.split();
        let (from_target, mut to_target) = upstream.split();
        let outward = async move {
            if let Some(back) = back {
                let hello = rewrite_handshake(&mut from_dialer, back).await?;
                wait_while_silent(&mut there).await?;
                to_target.write_all(&hello).await?;
            }
            copy(from_dialer, to_target, there).await
        };
        // Close both directions when one ends. Neither protocol uses half-closed connections.
        tokio::select! {
            _ = outward => {}
            _ = copy(from_target, to_dialer, home) => {}
        }
    }
}

/// How long a relay retries connecting to a quorum port.
///
/// A learner may connect before its leader listens. Without a relay, the connection is refused and
/// the learner retries. If a relay accepts the connection and then closes it, an Apache ZooKeeper
/// learner gives up instead, and its leader waits for it until `initLimit` expires.
const LEADER_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

async fn connect_within(timeout: Duration, target: SocketAddr) -> io::Result<TcpStream> {
    let start = Instant::now();
    loop {
        match connect(target).await {
            Err(_) if start.elapsed() < timeout => tokio::time::sleep(RETRY_INTERVAL).await,
            upstream => return upstream,
        }
    }
}

/// Connects with `SO_LINGER` set to zero, so that closing always sends a reset.
async fn connect(target: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    set_socket_linger(&socket, Some(Duration::ZERO))?;
    socket.connect(target).await
}

/// Waits until the link is no longer [`Link::Silent`].
async fn wait_while_silent(link: &mut watch::Receiver<Link>) -> io::Result<()> {
    let changed = link.wait_for(|link| *link != Link::Silent).await;
    changed.map(drop).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut link: watch::Receiver<Link>,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    let mut free_at = Instant::now();
    loop {
        wait_while_silent(&mut link).await?;
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        wait_while_silent(&mut link).await?;
        to.write_all(&buffer[..length]).await?;
        let state = *link.borrow();
        if let Link::Limited(mbit) = state {
            // The timer rounds up, so the next pause makes up for the excess.
            free_at = free_at.max(Instant::now() - TIMER_SLACK);
            free_at += Duration::from_micros(8 * length as u64) / mbit;
            tokio::time::sleep_until(free_at.into()).await;
        }
    }
}

/// Reads an election handshake and replaces its callback address with the loopback port `back`.
async fn rewrite_handshake(from: &mut ReadHalf<'_>, back: u16) -> io::Result<BytesMut> {
    const HEAD_LEN: usize = 8 + 8 + 4;
    let mut handshake = vec![0; HEAD_LEN];
    from.read_exact(&mut handshake).await?;
    let length = i32::from_be_bytes([handshake[16], handshake[17], handshake[18], handshake[19]]);
    let length = usize::try_from(length).map_err(io::Error::other)?;
    handshake.resize(HEAD_LEN + length.min(4096), 0);
    from.read_exact(&mut handshake[HEAD_LEN..]).await?;
    let hello = Hello::decode_all(&handshake).map_err(io::Error::other)?;
    let address = format!("127.0.0.1:{back}");
    let mut rewritten = BytesMut::new();
    Hello { addresses: vec![&address], ..hello }.encode(&mut rewritten);
    Ok(rewritten)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream as Stream;

    use super::*;

    /// Returns links between members 1 and 2, and the quorum and election listeners of member 2.
    fn links() -> (Links, std::net::TcpListener, std::net::TcpListener) {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = |listener: &std::net::TcpListener| listener.local_addr().unwrap().port();
        let (quorum, election) = (listen(), listen());
        let members = [(1, (9, 9)), (2, (port(&quorum), port(&election)))].into();
        (Links::start(&members).unwrap(), quorum, election)
    }

    fn dial(port: u16) -> io::Result<Stream> {
        // Retry, because the relay binds its port asynchronously.
        for _ in 0..200 {
            if let Ok(stream) = Stream::connect(("127.0.0.1", port)) {
                stream.set_read_timeout(Some(Duration::from_millis(300)))?;
                return Ok(stream);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Stream::connect(("127.0.0.1", port))
    }

    fn read_byte(stream: &mut Stream) -> Option<u8> {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok().map(|()| byte[0])
    }

    #[test]
    fn silent_link_buffers_data_and_leaves_the_reverse_link_open() {
        let (links, quorum, _election) = links();
        let mut near = dial(links.ports(1, 2).0).unwrap();
        let mut far = quorum.accept().unwrap().0;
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
        let mut near = dial(port).unwrap();
        let mut far = quorum.accept().unwrap().0;
        links.set(1, 2, Link::Refusing);
        assert!(near.read(&mut [0]).is_err() && far.read(&mut [0]).is_err());
        // Wait until the relay has closed its listener too.
        while Stream::connect(("127.0.0.1", port)).is_ok() {}
        links.heal();
        dial(port).unwrap().write_all(&[1]).unwrap();
        assert_eq!(read_byte(&mut quorum.accept().unwrap().0), Some(1));
    }

    #[test]
    fn learner_that_connects_before_its_leader_listens_is_not_reset() {
        let port = free_port();
        let links = Links::start(&[(1, (9, 9)), (2, (port, 9))].into()).unwrap();
        let mut near = dial(links.ports(1, 2).0).unwrap();
        near.write_all(&[1]).unwrap();
        assert_eq!(near.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let quorum = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        assert_eq!(read_byte(&mut quorum.accept().unwrap().0), Some(1));
    }

    #[test]
    fn election_handshake_names_the_reverse_relay() {
        let (links, _quorum, election) = links();
        let mut near = dial(links.ports(1, 2).1).unwrap();
        let mut handshake = BytesMut::new();
        Hello { server_id: 1, addresses: vec!["10.0.0.1:3888"] }.encode(&mut handshake);
        near.write_all(&handshake).unwrap();
        near.write_all(b"more").unwrap();
        let mut far = election.accept().unwrap().0;
        let expected = format!("127.0.0.1:{}", links.ports(2, 1).1);
        let mut bytes = vec![0; 20 + expected.len() + 4];
        far.read_exact(&mut bytes).unwrap();
        let (hello, more) = bytes.split_at(20 + expected.len());
        assert_eq!(Hello::decode_all(hello).unwrap().addresses, [expected.as_str()]);
        assert_eq!(more, b"more");
    }
}
