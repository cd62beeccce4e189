//! Forwarders on loopback that delay the traffic between the members of an ensemble.
//!
//! Tokio's timer has steps of 1 ms. So each direction of a connection has a thread that waits in
//! `ppoll`. It keeps reading while earlier bytes wait, so the delay does not limit the bandwidth.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::{LEADER_CONNECT_TIMEOUT, rewrite_handshake};
use e2e::scratch::free_port;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use serde::{Deserialize, Serialize};
use testkit::background::Background;
use testkit::forwarder::Filter;
use testkit::raw_client::{SOCKET_TIMEOUT, open_socket};
use testkit::wait::{accept, poll_for};

use crate::latency::median_ms;

/// The most bytes that one read takes. A large write of the benchmark fits.
const READ_BYTES: usize = 256 << 10;

/// How long a calibration times round trips. That gives hundreds of the shortest.
const CALIBRATION: Duration = Duration::from_millis(300);

/// The most that waking up adds to a round trip. More comes from other processes, and correcting
/// that would leave too short a delay when they end.
const CORRECTION_MAX: Duration = Duration::from_micros(300);

/// The bytes with which a calibration measures the bandwidth. They take 1 s at 100 MB/s.
const BANDWIDTH_BYTES: u64 = 100_000_000;

/// The delay of each direction of a forwarder, in ns. Clones share it.
#[derive(Clone, Debug, Default)]
struct Delay(Arc<AtomicU64>);

impl Delay {
    fn set(&self, delay: Duration) {
        self.0.store(delay.as_nanos() as u64, Ordering::Relaxed);
    }

    fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}

#[derive(Clone, Debug)]
struct Forwarder {
    target: SocketAddr,
    delay: Delay,
    /// In front of an election port, the port on which the target calls the sender back.
    callback_port: Option<u16>,
}

impl Forwarder {
    /// Accepts connections on `port` until `background` is dropped.
    fn start(self, background: &Background, port: u16) -> Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        let _runtime = background.runtime().enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let forwarder = self.clone();
                // An error closes the connection, which is how the servers learn of it.
                thread::spawn(move || forwarder.serve(&client.into_std()?));
            }
        });
        Ok(())
    }

    fn serve(&self, client: &TcpStream) -> Result<()> {
        let connect = || Ok(Some(TcpStream::connect(self.target)?));
        let target = poll_for(LEADER_CONNECT_TIMEOUT, "the target to listen", connect)?;
        client.set_nonblocking(false)?;
        client.set_nodelay(true)?;
        target.set_nodelay(true)?;
        // Linux would otherwise let each timer fire 50 µs late.
        rustix::thread::set_current_timer_slack(Some(NonZeroU64::MIN))?;
        let forward = |from: &TcpStream, to: &TcpStream, filter| {
            let copied = self.copy(from, to, filter);
            to.shutdown(Shutdown::Write)?;
            copied
        };
        thread::scope(|scope| {
            scope.spawn(|| forward(&target, client, None));
            forward(client, &target, self.callback_port.map(rewrite_handshake))
        })
    }

    /// Writes the bytes of each read when their delay has passed, until the stream ends.
    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream, filter: Option<Filter>) -> Result<()> {
        let mut filter = filter.unwrap_or_else(|| Box::new(|_| true));
        let mut buffer = vec![0; READ_BYTES];
        let mut in_flight = VecDeque::<(Instant, Vec<u8>)>::new();
        loop {
            while let Some((_, bytes)) = in_flight.pop_front_if(|(due, _)| *due <= Instant::now()) {
                to.write_all(&bytes)?;
            }
            let timeout = in_flight.front().map(|(due, _)| Timespec::try_from(time_until(*due)));
            let timeout = timeout.transpose()?;
            let mut readable = [PollFd::new(from, PollFlags::IN)];
            if retry_on_intr(|| poll(&mut readable, timeout.as_ref()))? == 0 {
                continue;
            }
            let due = Instant::now() + self.delay.get();
            let Ok(count @ 1..) = from.read(&mut buffer) else { break };
            let mut bytes = buffer[..count].to_vec();
            filter(&mut bytes);
            in_flight.push_back((due, bytes));
        }
        for (due, bytes) in in_flight {
            thread::sleep(time_until(due));
            to.write_all(&bytes)?;
        }
        Ok(())
    }
}

fn time_until(due: Instant) -> Duration {
    due.saturating_duration_since(Instant::now())
}

/// The forwarders through which one member connects to another.
#[derive(Debug)]
struct Route {
    quorum_port: u16,
    election_port: u16,
    delay: Delay,
}

/// The forwarders between all members of an ensemble. They start without a delay.
#[derive(Debug)]
pub struct Network {
    _background: Background,
    routes: BTreeMap<(u8, u8), Route>,
}

impl Network {
    /// Starts the forwarders.
    pub fn start(ensemble: &Ensemble) -> Result<Self> {
        let mut routes = BTreeMap::new();
        for from in ensemble.ids() {
            for to in ensemble.ids().filter(|to| *to != from) {
                let route = Route {
                    quorum_port: free_port(),
                    election_port: free_port(),
                    delay: Delay::default(),
                };
                routes.insert((from, to), route);
            }
        }
        let background = Background::new()?;
        for (&(from, to), route) in &routes {
            let [quorum, election] = ensemble.peer_addresses(to);
            let forwarder = |target, callback_port| Forwarder {
                target,
                delay: route.delay.clone(),
                callback_port,
            };
            forwarder(quorum, None).start(&background, route.quorum_port)?;
            let callback_port = routes[&(to, from)].election_port;
            forwarder(election, Some(callback_port)).start(&background, route.election_port)?;
        }
        Ok(Self { _background: background, routes })
    }

    /// Returns the member list with which the member `id` connects through the forwarders.
    #[must_use]
    pub fn member_list(&self, ensemble: &Ensemble, id: u8) -> String {
        let line = |other| {
            let own_ports = ensemble.peer_addresses(other).map(|address| address.port());
            let route = self.routes.get(&(id, other));
            let [quorum, election] =
                route.map_or(own_ports, |route| [route.quorum_port, route.election_port]);
            format!("server.{other}=127.0.0.1:{quorum}:{election}\n")
        };
        ensemble.ids().map(line).collect()
    }

    /// Delays each direction between members of different zones by `delay`, on open connections
    /// too.
    pub fn delay_between_zones(&self, delay: Duration, zone_of: impl Fn(u8) -> u8) {
        for (&(from, to), route) in &self.routes {
            route.delay.set(if zone_of(from) == zone_of(to) { Duration::ZERO } else { delay });
        }
    }
}

/// What a forwarder does on this machine.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Calibration {
    /// The delay of each direction that gives the wanted round trip.
    pub delay: Duration,
    /// The median round trip that was measured with that delay, in ms.
    pub round_trip_ms: f64,
    /// The bandwidth of one connection that was measured with that delay.
    pub bytes_per_second: f64,
}

/// Finds the delay for `round_trip`. It is less than half of it, because the threads of a forwarder
/// take time to wake up.
pub fn calibrate(round_trip: Duration) -> Result<Calibration> {
    let background = Background::new()?;
    let delay = Delay::default();
    let [near, far] = connection(&background, &delay)?;
    let measure = || median_ms(CALIBRATION, || time_round_trip(&near, &far));
    delay.set(round_trip / 2);
    delay.set(corrected_delay(round_trip, Duration::from_secs_f64(measure()? / 1e3)));
    let round_trip_ms = measure()?;

    let start = Instant::now();
    let received = thread::scope(|scope| {
        scope.spawn(|| {
            let chunk = vec![0; READ_BYTES];
            let chunks = BANDWIDTH_BYTES.div_ceil(READ_BYTES as u64);
            (0..chunks).try_for_each(|_| (&near).write_all(&chunk))?;
            near.shutdown(Shutdown::Write)
        });
        io::copy(&mut io::BufReader::with_capacity(READ_BYTES, &far), &mut io::sink())
    })?;
    let bytes_per_second = received as f64 / start.elapsed().as_secs_f64();
    Ok(Calibration { delay: delay.get(), round_trip_ms, bytes_per_second })
}

/// Returns the delay for the round trip `wanted`, if half of that has given `measured`.
fn corrected_delay(wanted: Duration, measured: Duration) -> Duration {
    let excess = measured.saturating_sub(wanted).min(CORRECTION_MAX);
    wanted.saturating_sub(excess) / 2
}

/// Returns both ends of a connection through a new forwarder.
fn connection(background: &Background, delay: &Delay) -> Result<[TcpStream; 2]> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = free_port();
    let target = listener.local_addr()?;
    Forwarder { target, delay: delay.clone(), callback_port: None }.start(background, port)?;
    let near = open_socket((Ipv4Addr::LOCALHOST, port).into(), SOCKET_TIMEOUT)?;
    let far = accept(&listener)?;
    far.set_nodelay(true)?;
    Ok([near, far])
}

fn time_round_trip(near: &TcpStream, far: &TcpStream) -> Result<Duration> {
    let start = Instant::now();
    for (mut from, mut to) in [(near, far), (far, near)] {
        from.write_all(&[0])?;
        to.read_exact(&mut [0])?;
    }
    Ok(start.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn correction_covers_waking_up_but_not_a_busy_machine() {
        let us = Duration::from_micros;
        assert_eq!(corrected_delay(us(1_000), us(1_120)), us(440));
        assert_eq!(corrected_delay(us(30_000), us(70_000)), us(14_850));
    }

    #[test]
    fn delay_applies_to_both_directions_of_an_open_connection() {
        let background = Background::new().unwrap();
        let delay = Delay::default();
        let [near, far] = connection(&background, &delay).unwrap();
        time_round_trip(&near, &far).unwrap();
        delay.set(Duration::from_millis(10));
        assert!(time_round_trip(&near, &far).unwrap() >= Duration::from_millis(20));
    }

    #[test]
    fn delayed_bytes_arrive_in_order_before_the_end_of_the_stream() {
        let background = Background::new().unwrap();
        let delay = Delay::default();
        delay.set(Duration::from_millis(10));
        let [mut near, far] = connection(&background, &delay).unwrap();
        let sent = "0123456".repeat(READ_BYTES);
        let receiver = thread::spawn(|| io::read_to_string(far).unwrap());
        near.write_all(sent.as_bytes()).unwrap();
        drop(near);
        assert!(receiver.join().unwrap() == sent);
    }

    #[test]
    fn bytes_in_flight_are_not_limited_by_the_socket_buffers() {
        let background = Background::new().unwrap();
        let delay = Delay::default();
        delay.set(2 * SOCKET_TIMEOUT);
        let [mut near, mut far] = connection(&background, &delay).unwrap();
        near.write_all(&vec![0; 48 << 20]).unwrap();
        far.set_nonblocking(true).unwrap();
        assert_eq!(far.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
