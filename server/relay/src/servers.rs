//! Chooses the server to dial. A client has only the proxy's address, so it cannot choose.

use std::collections::BTreeMap;

use crate::distance::{Distance, Probe};

/// What all connections of a proxy know about the servers, each of which has an address `A`.
#[derive(Debug)]
pub struct Servers<A> {
    avoided_until_ms: BTreeMap<A, u64>,
    distances: BTreeMap<A, Distance>,
    /// Rotates the choice among equally good servers.
    turn: usize,
    /// The addresses that the servers have reported.
    pub learned: Vec<A>,
}

impl<A: Clone + Ord> Servers<A> {
    /// `turn` should be random, so that many proxies with one session each spread evenly.
    #[must_use]
    pub fn new(turn: usize) -> Self {
        Self {
            avoided_until_ms: BTreeMap::new(),
            distances: BTreeMap::new(),
            turn,
            learned: Vec::new(),
        }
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

    /// Like [`choose`](Self::choose), but a near server comes first unless it is tried or avoided.
    pub fn choose_near(&mut self, now_ms: u64, addresses: &[A], tried: &mut Vec<A>) -> Option<A> {
        let is_usable = |it: &&A| !tried.contains(it) && !self.is_avoided(now_ms, it);
        let usable = Vec::from_iter(addresses.iter().filter(is_usable));
        let is_near = |address: &&A| !usable.iter().any(|other| self.is_nearer(other, address));
        let near = Vec::from_iter(usable.iter().copied().filter(is_near).cloned());
        self.choose(now_ms, if near.is_empty() { addresses } else { &near }, tried)
    }

    /// Chooses a server that is clearly nearer than `current`, and to which a session can move.
    pub fn nearer(&mut self, now_ms: u64, current: &A) -> Option<A> {
        let takes_moves = |it: &Distance| it.fastest.is_some_and(|probe| !probe.is_apache);
        let nearer = self.distances.iter().filter(|(address, distance)| {
            takes_moves(distance) && self.is_nearer(address, current)
        });
        let nearer = Vec::from_iter(nearer.map(|(address, _)| address.clone()));
        self.choose_near(now_ms, &nearer, &mut Vec::new())
    }

    /// Prefers other servers to `address` for the given time, or until it answers a probe.
    pub fn avoid(&mut self, now_ms: u64, address: A, for_ms: u64) {
        if for_ms > 0 {
            self.distances.insert(address.clone(), Distance::after_failure(now_ms));
            self.avoided_until_ms.insert(address, now_ms + for_ms);
        }
    }

    /// Returns those of `addresses` that need a probe, and forgets the distances of all others.
    pub fn due_probes(&mut self, now_ms: u64, addresses: &[A]) -> Vec<A> {
        self.distances.retain(|address, _| addresses.contains(address));
        let has_choice = addresses.len() > 1;
        let probe_at_ms = |address| self.distances.get(address).map_or(0, |it| it.probe_at_ms);
        let due = addresses.iter().filter(|address| has_choice && now_ms >= probe_at_ms(*address));
        due.cloned().collect()
    }

    /// Records the answer to a probe, or that `address` serves no clients.
    pub fn on_probed(&mut self, now_ms: u64, address: A, answer: Option<Probe>) {
        if let Some(probe) = answer {
            self.avoided_until_ms.remove(&address);
            self.distances.entry(address).or_default().on_answer(now_ms, probe);
        } else {
            self.distances.insert(address, Distance::after_failure(now_ms));
        }
    }

    fn is_avoided(&self, now_ms: u64, address: &A) -> bool {
        self.avoided_until_ms.get(address).is_some_and(|until_ms| *until_ms > now_ms)
    }

    fn is_nearer(&self, address: &A, than: &A) -> bool {
        let distances = self.distances.get(address).zip(self.distances.get(than));
        distances.is_some_and(|(near, far)| near.is_clearly_nearer_than(far))
    }
}
