//! Limits the connections that have not sent their handshake yet, per IP and per port.
//!
//! A new connection is never rejected. If all slots are taken, it evicts the oldest connection of
//! the address that holds the most. A TLS or SASL handshake takes several round trips, and a flood
//! from a few addresses must not evict it meanwhile.
//!
//! When the process runs out of file descriptors, most of these connections are closed: see
//! [`report_descriptor_shortage`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The slots per port during a descriptor shortage. In an ensemble of five, the other four voters
/// may connect at once.
const SLOTS_DURING_SHORTAGE: usize = 4;

/// The duration of a shortage. It is long enough for an election, and short for clients that
/// connect in bursts.
const SHORTAGE: Duration = Duration::from_secs(10);

/// All ports, and the time at which descriptors last ran out. They are global because descriptors
/// belong to the process.
static PORTS: Mutex<Vec<Weak<Port>>> = Mutex::new(Vec::new());
static LAST_SHORTAGE: Mutex<Option<Instant>> = Mutex::new(None);

/// Reduces all ports to a few slots for a while, because the process has run out of file
/// descriptors. Otherwise a connection flood would take every freed descriptor, leaving none for a
/// link to the leader or an epoch file.
pub fn report_descriptor_shortage() {
    *LAST_SHORTAGE.lock() = Some(Instant::now());
    for port in PORTS.lock().iter().filter_map(Weak::upgrade) {
        port.occupied.lock().keep_newest(SLOTS_DURING_SHORTAGE);
    }
}

/// Whether file descriptors ran out recently.
#[must_use]
pub fn is_descriptor_shortage() -> bool {
    LAST_SHORTAGE.lock().is_some_and(|at| at.elapsed() < SHORTAGE)
}

/// The handshake slots of one port. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HandshakeSlots(Arc<Port>);

#[derive(Debug)]
struct Port {
    per_address_max: usize,
    total_max: usize,
    occupied: Mutex<Occupied>,
}

#[derive(Debug, Default)]
struct Occupied {
    next: u64,
    /// The slots in order of arrival. Removing one closes its channel, which signals the eviction.
    slots: BTreeMap<u64, (IpAddr, oneshot::Sender<Infallible>)>,
}

impl Occupied {
    /// Returns the oldest slot of the addresses that hold the most slots.
    fn oldest_of_busiest(&self) -> Option<u64> {
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        for (address, _) in self.slots.values() {
            *counts.entry(*address).or_default() += 1;
        }
        let most = *counts.values().max()?;
        self.slots.iter().find(|(_, (address, _))| counts[address] == most).map(|(it, _)| *it)
    }

    fn keep_newest(&mut self, count: usize) {
        while self.slots.len() > count {
            self.slots.pop_first();
        }
    }
}

/// The slot of one connection. Dropping it frees the slot.
#[derive(Debug)]
pub struct HandshakeSlot {
    number: u64,
    /// Resolves on eviction. It is `None` afterwards.
    eviction: Option<oneshot::Receiver<Infallible>>,
    port: Arc<Port>,
}

impl HandshakeSlots {
    /// Creates the slots of a port. Both limits must be at least 1.
    #[must_use]
    pub fn new(per_address_max: usize, total_max: usize) -> Self {
        let places = Arc::new(Port { per_address_max, total_max, occupied: Mutex::default() });
        let mut ports = PORTS.lock();
        ports.retain(|port| port.strong_count() > 0);
        ports.push(Arc::downgrade(&places));
        Self(places)
    }

    /// Returns a slot for a connection from `address`, evicting another connection if necessary.
    #[must_use]
    pub fn admit(&self, address: IpAddr) -> HandshakeSlot {
        let address = address.to_canonical();
        let (keep, evicted) = oneshot::channel();
        let mut occupied = self.0.occupied.lock();
        let of_address = occupied.slots.iter().filter(|(_, (other, _))| *other == address);
        let oldest = match of_address.clone().count() >= self.0.per_address_max {
            true => of_address.map(|(number, _)| *number).next(),
            false if occupied.slots.len() >= self.0.total_max => occupied.oldest_of_busiest(),
            false => None,
        };
        if let Some(oldest) = oldest {
            occupied.slots.remove(&oldest);
        }
        let number = occupied.next;
        occupied.next += 1;
        occupied.slots.insert(number, (address, keep));
        if is_descriptor_shortage() {
            occupied.keep_newest(SLOTS_DURING_SHORTAGE);
        }
        drop(occupied);
        HandshakeSlot { number, eviction: Some(evicted), port: self.0.clone() }
    }
}

impl HandshakeSlot {
    /// Returns `Ready` once the connection is evicted, and on every later call.
    pub fn poll_evicted(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(stays) = &mut self.eviction
            && Pin::new(stays).poll(context).is_pending()
        {
            return Poll::Pending;
        }
        self.eviction = None;
        Poll::Ready(())
    }

    /// Waits until the connection is evicted.
    pub async fn evicted(&mut self) {
        std::future::poll_fn(|context| self.poll_evicted(context)).await;
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.port.occupied.lock().slots.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_evicted(slot: &mut HandshakeSlot) -> bool {
        let mut context = Context::from_waker(std::task::Waker::noop());
        slot.poll_evicted(&mut context).is_ready()
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn oldest_connection_is_evicted_first() {
        let slots = HandshakeSlots::new(2, 3);
        let mut admitted: Vec<_> = [1, 2, 1].map(|last| slots.admit(address(last))).into();
        assert!(!admitted.iter_mut().any(is_evicted));
        // A third connection from one IP evicts the oldest of that IP.
        admitted.push(slots.admit(address(1)));
        let evicted = |admitted: &mut Vec<HandshakeSlot>| -> Vec<bool> {
            admitted.iter_mut().map(is_evicted).collect()
        };
        assert_eq!(evicted(&mut admitted), [true, false, false, false]);
        // A fourth connection in total evicts the oldest of the IP with the most connections.
        admitted.push(slots.admit(address(3)));
        assert_eq!(evicted(&mut admitted), [true, false, true, false, false]);
        // Dropped slots are free again.
        admitted.clear();
        let mut again: Vec<_> = (4..7).map(|last| slots.admit(address(last))).collect();
        assert_eq!(evicted(&mut again), [false; 3]);
    }
}
