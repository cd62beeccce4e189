//! Runs seeded random schedules of crashes, partitions, resets, slow disks and delays. Each run
//! then ends the faults and checks for progress.

use std::collections::BTreeSet;

use bytes::Bytes;
use testkit::Random;
use zab::{Input, Joiners, Output, QuorumPeer, ServerId, Zxid};

use crate::cluster::{Cluster, Event};
use crate::codec::configuration;
use crate::trace;

/// The number of servers that may join.
const JOINERS: u64 = 2;

struct Run {
    cluster: Cluster,
    random: Random,
    ids: Vec<ServerId>,
    proposed: u64,
    /// Whether the run includes reconfigurations.
    changes: bool,
    configured: u64,
    /// The average number of steps per fault. It varies by seed.
    fault_in: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let voters = [3, 3, 5, 4, 1][random.below(5) as usize];
        let observers = random.below(2);
        let history_bytes_max = [0, 64, 1 << 20][random.below(3) as usize];
        let fault_in = [50, 200, 1000][random.below(3) as usize];
        let joiners = if random.one_in(2) { Joiners::Accepted } else { Joiners::Refused };
        let mut cluster = Cluster::new(voters, observers, |config| {
            config.history_bytes_max = history_bytes_max;
            config.joiners = joiners;
        });
        if joiners == Joiners::Accepted {
            for id in 1..=JOINERS {
                cluster.join(ServerId(voters + observers + id));
            }
        }
        // No server, all servers, or a mix of them have heartbeats. The timeout is long, because
        // time passes in large steps.
        for server in cluster.servers.values_mut() {
            let has_heartbeats = seed % 4 >= 2 || seed % 4 == 1 && random.one_in(2);
            server.config.failure_timeout_ms = if has_heartbeats { 1500 } else { 0 };
            if seed % 3 == 2 || seed % 3 == 1 && random.one_in(2) {
                server.config.capabilities = zab::Capabilities::EARLY_COMMIT;
            }
        }
        let ids = cluster.servers.keys().copied().collect();
        let changes = joiners == Joiners::Accepted;
        Self { cluster, random, ids, proposed: 0, changes, configured: 0, fault_in }
    }

    fn any(&mut self) -> ServerId {
        let position = self.random.below(self.ids.len() as u64) as usize;
        self.ids[position]
    }

    fn step(&mut self) {
        if self.random.one_in(self.fault_in) {
            self.fault();
        }
        if self.random.one_in(8) {
            self.propose();
        }
        let events = self.cluster.events();
        if events.is_empty() || self.random.one_in(20) {
            self.pass_time();
            return;
        }
        let event = events[self.random.below(events.len() as u64) as usize];
        // Delay some disk operations.
        if !matches!(event, Event::Disk(_)) || !self.random.one_in(3) {
            self.cluster.fire(event);
        }
    }

    fn pass_time(&mut self) {
        let now = self.cluster.now;
        let wake = self.cluster.next_wake().unwrap_or(now.plus(1000));
        self.cluster.now =
            if self.random.one_in(4) { now.plus(self.random.below(3000)) } else { now.max(wake) };
        self.cluster.tick();
    }

    fn propose(&mut self) {
        let id = self.any();
        self.proposed += 1;
        let payload = Bytes::from(format!("s{id} number {}", self.proposed));
        self.cluster.propose(id, payload);
        if self.proposed.is_multiple_of(3) {
            self.cluster.confirm(id);
        }
    }

    /// Proposes a random configuration as an administrator would: one change at a time, and only if
    /// the new configuration has a live quorum.
    fn configure(&mut self) {
        let Some(leader) = self.cluster.leader() else { return };
        let Some(member) = &self.cluster.servers[&leader].peer else { return };
        if member.configurations().next.is_some() {
            return;
        }
        let mut members = String::new();
        for id in &self.ids {
            match self.random.below(6) {
                0 => {}
                1 => members.push_str(&format!(" o{id}")),
                2 => members.push_str(&format!(" {id}@{}", self.random.below(2))),
                _ => members.push_str(&format!(" {id}")),
            }
        }
        if !members.split(' ').any(|it| !it.is_empty() && !it.starts_with('o')) {
            return;
        }
        let wanted = configuration(Zxid::ZERO, &members).ensemble;
        if member.has_live_quorum(self.cluster.now, &wanted) {
            self.cluster.configure(leader, members.trim_start());
            self.configured += 1;
        }
    }

    fn fault(&mut self) {
        let (a, b) = (self.any(), self.any());
        if self.changes && self.random.one_in(4) {
            return self.configure();
        }
        match self.random.below(8) {
            0 | 1 => self.crash(a),
            2 | 3 => {
                for id in self.ids.clone() {
                    self.start(id);
                }
            }
            4 => self.cluster.cut(a, b),
            5 => self.cluster.heal(),
            6 => self.cluster.reset(a, b),
            _ => match self.random.below(5) {
                4 => self.cluster.cut_one_way(a, b),
                3 => self.crash_leader_with_a_tail(),
                0 => self.cluster.handle(a, Input::HandOff),
                1 => self.cluster.server(a).disk.stalled = true,
                _ => {
                    for id in self.ids.clone() {
                        if self.random.one_in(3) {
                            self.crash(id);
                        }
                    }
                }
            },
        }
        if self.random.one_in(2) {
            self.cluster.server(a).disk.stalled = false;
        }
    }

    fn crash(&mut self, id: ServerId) {
        if self.cluster.servers[&id].peer.is_some() {
            let waiting = self.cluster.servers[&id].disk.queue.len() as u64;
            let survives = self.random.below(waiting + 1) as usize;
            self.cluster.crash(id, survives);
        }
    }

    /// Makes the leader log proposals that no other server receives, and then crashes it.
    fn crash_leader_with_a_tail(&mut self) {
        let Some(leader) = self.cluster.leader() else { return };
        for id in self.ids.clone() {
            self.cluster.cut(leader, id);
        }
        for _ in 0..self.random.below(4) {
            self.proposed += 1;
            let payload = Bytes::from(format!("tail {}", self.proposed));
            self.cluster.propose(leader, payload);
        }
        self.crash(leader);
        self.cluster.heal();
    }

    fn start(&mut self, id: ServerId) {
        if self.cluster.servers[&id].peer.is_none() {
            self.cluster.start(id, false);
        }
    }

    /// Ends all faults and asserts that the ensemble serves, commits and converges.
    fn assert_progress(&mut self) {
        self.cluster.heal();
        for id in self.ids.clone() {
            self.cluster.server(id).disk.stalled = false;
            self.start(id);
        }
        // Wait longer than the longest election backoff.
        let end = self.cluster.now.plus(130_000);
        while self.cluster.now < end && !self.all_serve() {
            self.cluster.run(1000);
        }
        assert!(
            self.all_serve(),
            "some servers do not serve after the faults ended:\n{}",
            self.state()
        );
        let leader = self.cluster.leader().expect("there must be a leader");
        let zxid = self.cluster.propose(leader, Bytes::from_static(b"the last")).expect("leads");
        self.cluster.run(3000);
        for (id, server) in &self.cluster.servers {
            let last = server.state.last().map(|(zxid, _)| *zxid);
            assert_eq!(last, Some(zxid), "s{id} lacks the last transaction:\n{}", self.state());
            assert_eq!(server.state, self.cluster.ghost.committed, "s{id} has a different history");
            assert_eq!(server.disk.history, server.state, "s{id} has a different history on disk");
        }
    }

    /// Describes the state of each running server.
    fn state(&self) -> String {
        let members = self.cluster.servers.values().filter_map(|server| server.peer.as_ref());
        let line = |member: &QuorumPeer| {
            let configurations = Box::new(member.configurations().clone());
            let id = member.status().id;
            let known = trace::line(id, &Output::SaveConfigurations { configurations }, None);
            format!("{}\n{known}\n", trace::status_line(&member.status()))
        };
        members.map(line).collect()
    }

    fn all_serve(&self) -> bool {
        self.ids.iter().all(|id| self.cluster.serves(*id))
            && self.cluster.leader().is_some_and(|leader| {
                let member = self.cluster.servers[&leader].peer.as_ref();
                member.is_some_and(|member| member.next_zxid().is_some())
            })
    }
}

fn run(seed: u64, live: bool) -> (usize, BTreeSet<String>) {
    let mut run = Run::new(seed);
    run.cluster.live = live;
    run.cluster.show_notifications = live;
    for id in run.ids.clone() {
        run.start(id);
    }
    for _ in 0..3000 {
        run.step();
    }
    run.assert_progress();
    (run.cluster.ghost.committed.len(), run.cluster.kinds_sent)
}

/// `SEED=n` replays one seed and prints its trace. `SEEDS=n` sets the number of seeds.
#[test]
fn ensemble_keeps_committed_transactions_and_recovers_under_random_faults() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds = match number("SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("SEEDS").unwrap_or(400),
    };
    let mut committed = 0;
    let mut kinds_sent = BTreeSet::new();
    let one = number("SEED").is_some();
    for seed in seeds {
        let result = std::panic::catch_unwind(|| run(seed, number("SEED").is_some()));
        match result {
            Ok((count, sent)) => {
                committed += count;
                kinds_sent.extend(sent);
            }
            Err(panic) => {
                println!("failed: SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{committed} transactions committed");
    assert!(committed > 0, "no schedule committed a transaction");
    let kinds = "AckEpoch Ack Commit CommitAndActivate Diff FollowerInfo Heartbeat Inform InformAndActivate LeaderInfo NewLeader ObserverInfo Ping Propose Snap Trunc UpToDate";
    for kind in kinds.split(' ') {
        assert!(one || kinds_sent.contains(kind), "no schedule sent a {kind} packet");
    }
}
