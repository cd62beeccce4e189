//! A proxy that behaves like a cloud's load balancer: it routes to a new target late, accepts
//! connections without a target, and drops traffic from its target's node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::background::Background;
use testkit::forwarder::{Forwarder, Handling};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// How often a target's health is checked. A restart takes longer.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The settings, which a test changes, and the health of the targets.
#[derive(Default)]
pub(super) struct State {
    /// The time from a target's first successful check until it gets traffic.
    pub(super) routing_delay: Duration,
    /// The ports that a firewall closes.
    pub(super) closed: Vec<u16>,
    /// The prefixes of the source addresses whose traffic is dropped.
    pub(super) dropped: Vec<&'static str>,
    routed_from: BTreeMap<u16, Instant>,
}

impl State {
    /// Whether connections to `port` reach a server.
    pub(super) fn routes(&self, port: u16) -> bool {
        !self.closed.contains(&port)
            && self.routed_from.get(&port).is_some_and(|it| *it <= Instant::now())
    }
}

/// Forwards ports of this test's address to the same ports of a node.
pub(super) struct LoadBalancer {
    pub(super) host: IpAddr,
    pub(super) state: Arc<Mutex<State>>,
    _background: Background,
}

impl LoadBalancer {
    pub(super) fn start(node: IpAddr, ports: impl IntoIterator<Item = u16>) -> Result<Self> {
        // Connecting sends nothing, and selects the address that the node reaches.
        let route = UdpSocket::bind("0.0.0.0:0")?;
        route.connect((node, 1))?;
        let (host, background) = (route.local_addr()?.ip(), Background::new()?);
        let state = Arc::<Mutex<State>>::default();
        for port in ports {
            let (target, state) = (SocketAddr::new(node, port), state.clone());
            background.runtime().spawn(check_health(target, state.clone()));
            let forwarder = Forwarder { address: (host, port).into(), ..Forwarder::to(target) };
            forwarder.start_with(&background, move |from| {
                let state = state.lock().unwrap();
                let is_dropped = state.dropped.iter().any(|it| from.to_string().starts_with(it));
                let is_routed = state.routes(port) && !is_dropped;
                if is_routed { Handling::Forward } else { Handling::Discard }
            })?;
        }
        Ok(Self { host, state, _background: background })
    }
}

async fn check_health(target: SocketAddr, state: Arc<Mutex<State>>) {
    loop {
        // A timeout says nothing on a busy machine.
        if let Ok(connected) = timeout(CHECK_EVERY * 5, TcpStream::connect(target)).await {
            let mut state = state.lock().unwrap();
            let from = Instant::now() + state.routing_delay;
            match connected {
                Ok(_) => drop(state.routed_from.entry(target.port()).or_insert(from)),
                Err(_) => drop(state.routed_from.remove(&target.port())),
            }
        }
        sleep(CHECK_EVERY).await;
    }
}
