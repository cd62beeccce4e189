//! Chooses the server to dial. A client has only the proxy's address, so it cannot choose.

use std::collections::BTreeMap;

/// What all connections of a proxy know about the servers, each of which has an address `A`.
#[derive(Debug)]
pub struct Servers<A> {
    avoided_until_ms: BTreeMap<A, u64>,
    /// Rotates the choice among equally good servers.
    turn: usize,
    /// The addresses that the servers have reported.
    pub learned: Vec<A>,
}

impl<A: Clone + Ord> Servers<A> {
    /// `turn` should be random, so that many proxies with one session each spread evenly.
    #[must_use]
    pub fn new(turn: usize) -> Self {
        Self { avoided_until_ms: BTreeMap::new(), turn, learned: Vec::new() }
    }

    /// Chooses one of `addresses`, and appends it to the connection's list `tried`. A connection
    /// tries each server before it repeats one, and the avoided ones last.
    pub fn choose(&mut self, now_ms: u64, addresses: &[A], tried: &mut Vec<A>) -> Option<A> {
        self.avoided_until_ms.retain(|_, until_ms| *until_ms > now_ms);
        if addresses.iter().all(|address| tried.contains(address)) {
            tried.clear();
        }
        let rank = |address: &A| (tried.contains(address), self.avoided_until_ms.get(address));
        let best = addresses.iter().map(rank).min()?;
        let equals = Vec::from_iter(addresses.iter().filter(|address| rank(address) == best));
        let chosen = equals[self.turn % equals.len()].clone();
        self.turn = self.turn.wrapping_add(1);
        tried.push(chosen.clone());
        Some(chosen)
    }

    /// Like [`choose`](Self::choose), after an attempt has failed. Once all `addresses` have, it
    /// chooses one learned address. Those may be unreachable, so the given ones then follow again.
    pub fn choose_again(&mut self, now_ms: u64, addresses: &[A], tried: &mut Vec<A>) -> Option<A> {
        if addresses.iter().all(|address| tried.contains(address)) {
            tried.clear();
            let others =
                Vec::from_iter(self.learned.iter().filter(|it| !addresses.contains(it)).cloned());
            if let Some(learned) = self.choose(now_ms, &others, tried) {
                return Some(learned);
            }
        }
        self.choose(now_ms, addresses, tried)
    }

    /// Prefers other servers to `address` until the given time.
    pub fn avoid(&mut self, address: A, until_ms: u64) {
        self.avoided_until_ms.insert(address, until_ms);
    }
}
