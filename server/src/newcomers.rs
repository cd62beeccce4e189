//! Connections of which nothing is known yet: how many there may be, of one address and in all.
//!
//! Nobody is turned away. Who comes when all places are taken gets that of the one who has said
//! nothing for longest: a server or a browser says what it wants at once, so it is those that only
//! sit there who lose theirs, and no number of them keeps anybody out.
//!
//! When the process runs out of file descriptors, they give theirs back: see [`run_short`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Places of a port while descriptors are short: the other voters of five may come at once.
const PLACES_WHILE_SHORT: usize = 4;

/// How long that lasts: enough for an election, and not long for clients that come in crowds.
const SHORTAGE: Duration = Duration::from_secs(10);

/// All ports, and when descriptors ran out last. They belong to the process, and so do these.
static PORTS: Mutex<Vec<Weak<Places>>> = Mutex::new(Vec::new());
static RAN_SHORT: Mutex<Option<Instant>> = Mutex::new(None);

/// There was no descriptor left: all ports have few places for a while. Else a flood would take
/// each one that becomes free, and none would be there for a link to a leader, or for an epoch.
pub fn run_short() {
    *RAN_SHORT.lock() = Some(Instant::now());
    for port in PORTS.lock().iter().filter_map(Weak::upgrade) {
        port.taken.lock().keep_newest(PLACES_WHILE_SHORT);
    }
}

/// Whether that while lasts.
#[must_use]
pub fn is_short() -> bool {
    RAN_SHORT.lock().is_some_and(|at| at.elapsed() < SHORTAGE)
}

/// The places of one port. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Newcomers(Arc<Places>);

#[derive(Debug)]
struct Places {
    per_address_max: usize,
    all_max: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    next: u64,
    /// In the order of arrival. Who is dropped from here is told by the end of its channel.
    places: BTreeMap<u64, (IpAddr, oneshot::Sender<Infallible>)>,
}

impl Taken {
    fn keep_newest(&mut self, count: usize) {
        while self.places.len() > count {
            self.places.pop_first();
        }
    }
}

/// One connection's place; free again when dropped.
#[derive(Debug)]
pub struct Newcomer {
    number: u64,
    /// Until it is displaced.
    stays: Option<oneshot::Receiver<Infallible>>,
    places: Arc<Places>,
}

impl Newcomers {
    /// So many places, at least one.
    #[must_use]
    pub fn new(per_address_max: usize, all_max: usize) -> Self {
        let places = Arc::new(Places { per_address_max, all_max, taken: Mutex::default() });
        let mut ports = PORTS.lock();
        ports.retain(|port| port.strong_count() > 0);
        ports.push(Arc::downgrade(&places));
        Self(places)
    }

    /// A place for a connection from `address`.
    #[must_use]
    pub fn admit(&self, address: IpAddr) -> Newcomer {
        let address = address.to_canonical();
        let (keep, displaced) = oneshot::channel();
        let mut taken = self.0.taken.lock();
        let of_address = taken.places.iter().filter(|(_, (other, _))| *other == address);
        let oldest = match of_address.clone().count() >= self.0.per_address_max {
            true => of_address.map(|(number, _)| *number).next(),
            false if taken.places.len() >= self.0.all_max => taken.places.keys().next().copied(),
            false => None,
        };
        if let Some(oldest) = oldest {
            taken.places.remove(&oldest);
        }
        let number = taken.next;
        taken.next += 1;
        taken.places.insert(number, (address, keep));
        if is_short() {
            taken.keep_newest(PLACES_WHILE_SHORT);
        }
        drop(taken);
        Newcomer { number, stays: Some(displaced), places: self.0.clone() }
    }
}

impl Newcomer {
    /// Ready once the place is somebody else's, and ever after.
    pub fn poll_displaced(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(stays) = &mut self.stays
            && Pin::new(stays).poll(context).is_pending()
        {
            return Poll::Pending;
        }
        self.stays = None;
        Poll::Ready(())
    }

    /// Waits until the place is somebody else's.
    pub async fn displaced(&mut self) {
        std::future::poll_fn(|context| self.poll_displaced(context)).await;
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.places.taken.lock().places.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_displaced(newcomer: &mut Newcomer) -> bool {
        let mut context = Context::from_waker(std::task::Waker::noop());
        newcomer.poll_displaced(&mut context).is_ready()
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn the_one_that_has_waited_longest_makes_room() {
        let newcomers = Newcomers::new(2, 3);
        let mut admitted: Vec<_> = [1, 2, 1].map(|last| newcomers.admit(address(last))).into();
        assert!(!admitted.iter_mut().any(is_displaced));
        // The third of the same address: the first of that address.
        admitted.push(newcomers.admit(address(1)));
        let displaced = |admitted: &mut Vec<Newcomer>| -> Vec<bool> {
            admitted.iter_mut().map(is_displaced).collect()
        };
        assert_eq!(displaced(&mut admitted), [true, false, false, false]);
        // The fourth of all: the first of all.
        admitted.push(newcomers.admit(address(3)));
        assert_eq!(displaced(&mut admitted), [true, true, false, false, false]);
        // Places that were given back are free.
        admitted.clear();
        let mut again: Vec<_> = (4..7).map(|last| newcomers.admit(address(last))).collect();
        assert_eq!(displaced(&mut again), [false; 3]);
    }
}
