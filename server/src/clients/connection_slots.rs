//! Limits the number of open client connections.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::network::handshake_slots::HandshakeSlots;

/// The server's memory for each connection that may be in its handshake. A peer can make an
/// unfinished TLS handshake hold about a sixth of this.
const MEMORY_PER_HANDSHAKE: usize = 512 << 10;

/// The bounds of the number of connections that may be in their handshake.
///
/// When thousands of clients reconnect, the server starts several thousand TLS handshakes per
/// second, and a busy client needs a few hundred milliseconds to answer. With too few slots, the
/// server would close each connection before its answer arrives. The upper bound keeps the search
/// for the connection to close short.
const HANDSHAKE_SLOTS_MIN: usize = 512;
const HANDSHAKE_SLOTS_MAX: usize = 4_096;

/// Counts the open connections, in total and per IP. It is shared between threads.
#[derive(Debug)]
pub struct ConnectionSlots {
    per_address_max: usize,
    total_max: usize,
    open: Mutex<(usize, HashMap<IpAddr, usize>)>,
    /// The open connections from `zab proxy`. A flag in each slot would cost every client memory.
    proxies: Mutex<BTreeSet<SocketAddr>>,
    /// The handshake slots of all client ports, which are at most half of all connection slots.
    pub(super) handshakes: HandshakeSlots,
}

/// One open connection in [`ConnectionSlots`]. Dropping it frees the slot.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    address: SocketAddr,
}

/// The limit that refuses a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum LimitReached {
    #[error("maxCnxns reached: {0} connections are open")]
    Total(usize),
    #[error("maxClientCnxns reached: {0} connections from {1} are open")]
    PerAddress(usize, IpAddr),
}

impl ConnectionSlots {
    /// Creates the counters of a server with `memory_bytes`. A limit of 0 means unlimited.
    #[must_use]
    pub fn new(per_address_max: usize, total_max: usize, memory_bytes: usize) -> Arc<Self> {
        let half = if total_max == 0 { usize::MAX } else { total_max.div_ceil(2) };
        let affordable = memory_bytes / MEMORY_PER_HANDSHAKE;
        let handshakes_max = affordable.clamp(HANDSHAKE_SLOTS_MIN, HANDSHAKE_SLOTS_MAX).min(half);
        let handshakes = HandshakeSlots::new(handshakes_max, handshakes_max);
        let (open, proxies) = Default::default();
        Arc::new(Self { per_address_max, total_max, open, proxies, handshakes })
    }

    /// Takes a slot, unless a limit is reached.
    pub(super) fn acquire(
        self: &Arc<Self>,
        client: SocketAddr,
    ) -> Result<ConnectionSlot, LimitReached> {
        let (mut open, address) = (self.open.lock(), client.ip());
        let (total, per_address) = &mut *open;
        if self.total_max != 0 && *total >= self.total_max {
            return Err(LimitReached::Total(self.total_max));
        }
        let count = per_address.entry(address).or_default();
        if self.per_address_max != 0 && *count >= self.per_address_max {
            return Err(LimitReached::PerAddress(self.per_address_max, address));
        }
        *total += 1;
        *count += 1;
        Ok(ConnectionSlot { slots: self.clone(), address: client })
    }

    /// Whether no connection is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.lock().0 == 0
    }

    /// Whether a connection from `zab proxy` is open.
    #[must_use]
    pub fn has_proxy(&self) -> bool {
        !self.proxies.lock().is_empty()
    }
}

impl ConnectionSlot {
    /// Returns the client's address.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Records that the connection is from `zab proxy`.
    pub(super) fn count_as_proxy(&self) {
        self.slots.proxies.lock().insert(self.address);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.proxies.lock().remove(&self.address);
        let mut open = self.slots.open.lock();
        let (total, per_address) = &mut *open;
        *total -= 1;
        if let Some(count) = per_address.get_mut(&self.address.ip()) {
            *count -= 1;
            if *count == 0 {
                per_address.remove(&self.address.ip());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn handshakes_are_limited_by_the_memory_and_by_half_of_the_connections() {
        for (memory_mib, total_max, expected) in [
            (64, 0, 512),
            (256, 0, 512),
            (1_024, 0, 2_048),
            (65_536, 0, 4_096),
            (64, 100, 50),
            (65_536, 768, 384),
            (65_536, 3_000, 1_500),
        ] {
            let slots = ConnectionSlots::new(0, total_max, memory_mib << 20);
            let admit = || slots.handshakes.admit([10, 0, 0, 1].into());
            let mut context = Context::from_waker(Waker::noop());
            let mut oldest = admit();
            let _others = Vec::from_iter((1..expected).map(|_| admit()));
            assert!(oldest.poll_evicted(&mut context).is_pending(), "{memory_mib} {total_max}");
            let _one_more = admit();
            assert!(oldest.poll_evicted(&mut context).is_ready(), "{memory_mib} {total_max}");
        }
    }
}
