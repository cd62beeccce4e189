//! The table of who serves, or waits for whom, when some voters are empty or have copied files.

use bytes::Bytes;
use testkit::Random;
use zab::{Doubt, ElectionWait, Epoch, Epochs, Input, Permission, ServerId, VoteRight, Zxid};

use crate::cluster::Cluster;
use crate::disk::Disk;

/// Several times the duration of an election, and less than `initLimit`, so that no cell relies on
/// a timeout.
const ELECTIONS_MS: u64 = 5_000;

/// The number of orders of events in which each cell runs.
const ORDERS: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// All running servers serve this many transactions.
    Serves(usize),
    /// No server serves, and each empty voter or copy names these voters.
    Waits(&'static [u64]),
}
use Outcome::{Serves, Waits};

/// Each row has a letter for each voter, the outcome if each may vote at once, and the real one.
///
/// | Letter | Disk |
/// |---|---|
/// | `c` | Current: three transactions |
/// | `s` | Stale: the first two of them |
/// | `n` | Synchronized in an epoch without transactions |
/// | `a` | One transaction of a standalone server |
/// | `e` | Empty |
/// | `p` | Empty, with a promise from an interrupted election |
/// | `t` | Empty, with `db.autocreate=true` |
/// | `i` | Empty, with `db.autocreate=false` and `initialize` |
/// | `k` | A copy of the stale files |
/// | `f` | Empty, with `db.autocreate=false` |
/// | `-` | Down |
const TABLE: &[(&str, Outcome, Outcome)] = &[
    // A first start, and a restart without volumes.
    ("eee", Serves(0), Serves(0)),
    ("ee-", Serves(0), Serves(0)),
    ("e--", Waits(&[]), Waits(&[])),
    ("et-", Serves(0), Serves(0)),
    ("eeeee", Serves(0), Serves(0)),
    ("eee--", Serves(0), Serves(0)),
    // An interrupted first election.
    ("pp-", Serves(0), Serves(0)),
    ("np-", Serves(0), Serves(0)),
    ("n-e", Serves(0), Serves(0)),
    ("npe--", Serves(0), Serves(0)),
    // Lost disks beside a majority.
    ("ecc", Serves(3), Serves(3)),
    ("ecs", Serves(3), Serves(3)),
    ("eccc-", Serves(3), Serves(3)),
    ("eeccc", Serves(3), Serves(3)),
    // The voter that is down may have the only copy of a write.
    ("e-s", Serves(2), Waits(&[2])),
    ("p-s", Serves(2), Waits(&[2])),
    ("a-s", Serves(2), Waits(&[2])),
    ("e--ss", Serves(2), Waits(&[2, 3])),
    ("ee-ss", Serves(2), Waits(&[3])),
    ("t-s", Serves(2), Serves(2)),
    ("f-s", Waits(&[]), Waits(&[])),
    // A restore from one server's files, and growing from one voter.
    ("cee", Serves(3), Serves(3)),
    ("ce-", Serves(3), Waits(&[3])),
    ("ct-", Serves(3), Serves(3)),
    ("cet", Serves(3), Serves(3)),
    ("ctf", Serves(3), Serves(3)),
    ("cef", Serves(3), Waits(&[3])),
    ("ceeee", Serves(3), Serves(3)),
    ("cee--", Serves(3), Waits(&[4, 5])),
    ("ctt--", Serves(3), Serves(3)),
    ("cceee", Serves(3), Serves(3)),
    ("ce", Serves(3), Serves(3)),
    // A first start with `db.autocreate=false`, and a rebuilt majority.
    ("i", Serves(0), Serves(0)),
    ("iii", Serves(0), Serves(0)),
    ("ii-", Serves(0), Serves(0)),
    ("cii", Serves(3), Serves(3)),
    ("cif", Serves(3), Serves(3)),
    ("cff", Waits(&[]), Waits(&[])),
    ("csii-", Serves(3), Serves(3)),
    // A copy beside original files, and a restore from copies.
    ("k-s", Serves(2), Waits(&[2])),
    ("kcs", Serves(3), Serves(3)),
    ("kk-ss", Serves(2), Waits(&[3])),
    ("kkk", Serves(2), Serves(2)),
    ("kk-", Serves(2), Serves(2)),
    ("kke", Serves(2), Serves(2)),
    ("kt-", Serves(2), Serves(2)),
    // Growing from a standalone server.
    ("ae-", Serves(1), Serves(1)),
    ("aee", Serves(1), Serves(1)),
    ("aee--", Serves(1), Serves(1)),
];

fn prepare(cell: &str, has_rule: bool, failure_timeout_ms: u64) -> Cluster {
    let voters = cell.len() as u64;
    let mut cluster = Cluster::new(voters, 0, |it| it.failure_timeout_ms = failure_timeout_ms);
    for (id, letter) in (1..).map(ServerId).zip(cell.chars()) {
        let (accepted, current, transactions) = match letter {
            'c' | '-' => (1, 1, 3),
            's' | 'k' => (1, 1, 2),
            'n' => (1, 1, 0),
            'p' => (1, 0, 0),
            'a' => (0, 0, 1),
            _ => (0, 0, 0),
        };
        let server = cluster.server(id);
        let entry = |counter| (Zxid::new(Epoch(current), counter), Bytes::from_static(b"write"));
        server.has_id = current > 0;
        server.disk.history = (1..=transactions).map(entry).collect();
        server.disk.epochs = Epochs { accepted: Epoch(accepted), current: Epoch(current) };
        server.disk.right_if_empty = match letter {
            'f' | 'i' => VoteRight::AfterSync(Doubt::Empty),
            _ if has_rule && letter != 't' => VoteRight::Provisional(Doubt::Empty),
            _ => VoteRight::Full,
        };
        if has_rule && letter == 'k' {
            server.disk.right_with_history = VoteRight::Provisional(Doubt::CopiedFiles);
        }
    }
    cluster
}

fn ids_of(cell: &str, letters: &str) -> Vec<ServerId> {
    let voters = (1..).map(ServerId).zip(cell.chars());
    voters.filter(|(_, letter)| letters.contains(*letter)).map(|(id, _)| id).collect()
}

/// Fires the ready events in a random order, and then lets the timers run.
fn settle(cluster: &mut Cluster, random: &mut Random) {
    loop {
        let events = cluster.events();
        if events.is_empty() {
            return cluster.run(ELECTIONS_MS);
        }
        cluster.fire(random.pick(&events));
    }
}

fn start(cell: &str, has_rule: bool, seed: u64) -> Cluster {
    // Half of the runs have no pre-votes, by which a zab-server is otherwise recognized.
    let mut cluster = prepare(cell, has_rule, seed % 2 * 500);
    ids_of(cell, "csnaeptfik").into_iter().for_each(|id| cluster.start(id, false));
    ids_of(cell, "i").into_iter().for_each(|id| cluster.handle(id, Input::PermitVote));
    settle(&mut cluster, &mut Random::new(seed));
    cluster
}

fn status(cluster: &Cluster, id: ServerId) -> zab::Status {
    cluster.servers[&id].peer.as_ref().expect("the server runs").status()
}

fn awaited_by(cluster: &Cluster, id: ServerId) -> Vec<u64> {
    match status(cluster, id).election_wait {
        Some(ElectionWait::Histories(_, voters)) => voters.iter().map(|it| it.0).collect(),
        _ => Vec::new(),
    }
}

#[track_caller]
fn assert_outcome(cluster: &Cluster, cell: &str, outcome: Outcome) {
    for (id, server) in cluster.servers.iter().filter(|(_, server)| server.peer.is_some()) {
        let found = cluster.serves(*id).then_some(server.state.len());
        let (served, awaited) = match outcome {
            Serves(transactions) => (Some(transactions), &[][..]),
            Waits(voters) if ids_of(cell, "epak").contains(id) => (None, voters),
            Waits(_) => (None, &[][..]),
        };
        assert_eq!((found, &awaited_by(cluster, *id)[..]), (served, awaited), "s{id} in {cell}");
    }
}

#[test]
fn each_cell_has_its_outcome_with_and_without_the_rule() {
    for (cell, before, now) in TABLE {
        for seed in 0..ORDERS {
            assert_outcome(&start(cell, false, seed), cell, *before);
            assert_outcome(&start(cell, true, seed), cell, *now);
        }
    }
}

#[test]
fn each_wait_ends_with_the_missing_voters_or_with_permission() {
    for (cell, before, _) in TABLE.iter().filter(|(_, before, now)| before != now) {
        for seed in 0..ORDERS {
            let mut cluster = start(cell, true, seed);
            for id in ids_of(cell, "epak") {
                cluster.handle(id, Input::PermitVote);
            }
            settle(&mut cluster, &mut Random::new(seed));
            assert_outcome(&cluster, cell, *before);

            let missing = ids_of(cell, "-");
            if !missing.is_empty() {
                let mut cluster = start(cell, true, seed);
                missing.into_iter().for_each(|id| cluster.start(id, false));
                settle(&mut cluster, &mut Random::new(seed));
                assert_outcome(&cluster, cell, Serves(3));
            }
        }
    }
}

#[test]
fn empty_voter_joins_a_working_majority_without_a_timer() {
    for cell in ["ecc", "eccc-"] {
        let mut cluster = prepare(cell, true, 500);
        ids_of(cell, "c").into_iter().for_each(|id| cluster.start(id, false));
        cluster.run(ELECTIONS_MS);
        cluster.start(ServerId(1), false);
        cluster.stabilize();
        assert_outcome(&cluster, cell, Serves(3));
    }
}

/// The empty voters have elected one of themselves, but their promises have not reached a disk.
#[test]
fn empty_majority_gives_up_its_election_when_a_history_appears() {
    let mut cluster = prepare("cee", true, 500);
    let empty = ids_of("cee", "e");
    for id in &empty {
        cluster.server(*id).disk.stalled = true;
        cluster.start(*id, false);
    }
    cluster.run(300);
    cluster.start(ServerId(1), false);
    cluster.stabilize();
    empty.iter().for_each(|id| cluster.server(*id).disk.stalled = false);
    cluster.run(ELECTIONS_MS);
    assert_outcome(&cluster, "cee", Serves(3));
}

/// The leader's own vote is from before its first transaction.
#[test]
fn followers_of_the_first_leader_wait_if_both_return_empty() {
    for seed in 0..ORDERS {
        let mut cluster = start("eee", true, seed);
        let leader = status(&cluster, ServerId(1)).leader.expect("a leader");
        cluster.propose(leader, Bytes::from_static(b"write")).expect("it proposes");
        cluster.stabilize();
        // The leader's timers stand still, so it has not noticed the loss.
        let followers = ids_of("eee", "e").into_iter().filter(|id| *id != leader);
        for id in Vec::from_iter(followers) {
            cluster.crash(id, 0);
            let right_if_empty = VoteRight::Provisional(Doubt::Empty);
            cluster.server(id).disk = Disk { right_if_empty, ..Disk::default() };
            cluster.start(id, false);
        }
        settle(&mut cluster, &mut Random::new(seed));
        cluster.run(4 * ELECTIONS_MS);
        assert_outcome(&cluster, "eee", Serves(1));
    }
}

/// Two voters elect a leader, and one of them returns on a doubtful volume after each event.
#[test]
fn voter_that_returns_without_a_vote_ends_the_election_that_relied_on_it() {
    for (cell, failure_timeout_ms) in [("c-c", 0), ("c-c", 500), ("c-s", 0), ("c-s", 500)] {
        for events in 0.. {
            let mut cluster = prepare(cell, true, failure_timeout_ms);
            ids_of(cell, "cs").into_iter().for_each(|id| cluster.start(id, false));
            for _ in 0..events {
                if let Some(event) = cluster.events().first() {
                    cluster.fire(*event);
                } else {
                    cluster.now = cluster.next_wake().expect("an election has timers");
                    cluster.tick();
                }
            }
            if cluster.leader().is_some() {
                break;
            }
            cluster.crash(ServerId(3), 0);
            for id in [ServerId(2), ServerId(3)] {
                cluster.server(id).disk.right_with_history =
                    VoteRight::WithAllVoters(Doubt::Volume);
                cluster.start(id, false);
            }
            cluster.run(ELECTIONS_MS);
            assert!(cluster.leader().is_some(), "{cell} after {events} events");
            assert_outcome(&cluster, cell, Serves(3));
        }
    }
}

#[test]
fn each_server_of_a_rebuilt_majority_names_the_cause() {
    let cluster = start("cff", true, 0);
    let waits = [1, 2].map(|id| status(&cluster, ServerId(id)).election_wait);
    let expected = [ElectionWait::Votes(ids_of("cff", "f")), ElectionWait::Leader(Doubt::Empty)];
    assert_eq!(waits, expected.map(Some));
}

#[test]
fn permission_is_withdrawn_while_a_voter_serves_and_waits_for_a_silent_one() {
    let mut cluster = start("f--", true, 1);
    let (id, other) = (ServerId(1), ServerId(2));
    let mut notification = cluster.servers[&id].peer.as_ref().unwrap().refusal();
    notification.sender_state.as_mut().unwrap().serves = true;
    let refusal = Input::Notification { from: other, notification };
    cluster.handle(id, Input::PermitVote);
    cluster.run(2_000);
    assert_eq!(status(&cluster, id).permission, Permission::Granted);
    cluster.handle(id, refusal);
    let found = status(&cluster, id);
    assert_eq!(found.permission, Permission::Withdrawn(other));
    assert_eq!(found.election_wait, Some(ElectionWait::ServingVoters(vec![other])));

    // `initLimit` is ten seconds.
    cluster.handle(id, Input::PermitVote);
    cluster.run(9_000);
    assert_eq!(status(&cluster, id).permission, Permission::Listening);
    cluster.run(2_000);
    assert_eq!(status(&cluster, id).permission, Permission::Granted);
}

#[test]
fn permission_stops_waiting_for_a_better_history_that_has_become_silent() {
    let mut cluster = prepare("ci-ff", true, 500);
    [1, 2].into_iter().for_each(|id| cluster.start(ServerId(id), false));
    cluster.handle(ServerId(2), Input::PermitVote);
    cluster.run(ELECTIONS_MS);
    cluster.crash(ServerId(1), 0);
    for id in ids_of("ci-ff", "f") {
        cluster.start(id, false);
        cluster.handle(id, Input::PermitVote);
    }
    cluster.run(6 * ELECTIONS_MS);
    assert_outcome(&cluster, "ci-ff", Serves(0));
}
