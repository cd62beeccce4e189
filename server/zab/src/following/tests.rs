//! Tests of the memory that a learner uses during synchronization.

use super::*;
use crate::config::Config;
use crate::ensemble::{Ensemble, Membership};
use crate::io::{AppendId, Recovered};

/// The payload size of each transaction.
const LENGTH: usize = 1 << 20;

/// Returns a learner that is ready to receive history. It has the smallest backlogs, of 48 MiB.
fn learner() -> (Server, Following) {
    let voters = [1, 2].map(|id| (ServerId(id), Membership::Voter));
    let config = Config::for_test(Ensemble::new(voters));
    let outputs = &mut Vec::new();
    let epochs = Epochs { accepted: Epoch(1), current: Epoch(0) };
    let recovered = Recovered { epochs, ..Recovered::default() };
    let mut server = Server::new(config, recovered, outputs);
    let mut following = Following::start(&mut server, ServerId(2), Millis(0), outputs);
    following.epoch = Epoch(1);
    following.stage = Stage::Receiving { buffered: VecDeque::new() };
    (server, following)
}

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

fn propose(counter: u32) -> Message {
    Message::Propose { zxid: zxid(counter), payload: Bytes::from_static(&[0; LENGTH]) }
}

/// Sends the learner one committed transaction, as a leader does before NEWLEADER.
fn receive_committed(server: &mut Server, following: &mut Following, now: Millis, counter: u32) {
    for message in [propose(counter), Message::Commit { zxid: zxid(counter) }] {
        let link = following.link;
        let outputs = &mut Vec::new();
        assert_eq!(following.on_message(server, now, link, message, outputs), None);
    }
}

/// Proposals keep arriving while a slow disk writes a large snapshot.
#[test]
fn learner_reconnects_when_its_proposal_buffer_is_full() {
    let (mut server, mut following) = learner();
    let link = following.link;
    let mut receive =
        |message| following.on_message(&mut server, Millis(0), link, message, &mut Vec::new());
    // Committed proposals do not stay in the buffer.
    for counter in 1..=300 {
        assert_eq!(receive(propose(counter)), None);
        assert_eq!(receive(Message::Commit { zxid: zxid(counter) }), None);
    }
    assert_eq!(receive(Message::NewLeader { epoch: Epoch(1), config: Bytes::new() }), None);
    for counter in 301..=300 + 48 {
        assert_eq!(receive(propose(counter)), None);
    }
    assert_eq!(receive(propose(349)), Some(Transition::Look));
}

#[test]
fn backlog_accepts_one_transaction_of_any_size() {
    let (mut server, mut following) = learner();
    let payload = Bytes::from(vec![0; server.config.backlog_bytes_max() + 1]);
    for message in [Message::Propose { zxid: zxid(1), payload }, Message::Commit { zxid: zxid(1) }]
    {
        let link = following.link;
        let outputs = &mut Vec::new();
        assert_eq!(following.on_message(&mut server, Millis(0), link, message, outputs), None);
    }
    assert!(server.is_disk_behind());
    server.log.on_durable(AppendId(1));
    assert!(!server.is_disk_behind());
}

/// Durable history is applied to the tree and freed, however far the learner is behind.
#[test]
fn learner_frees_history_as_it_becomes_durable() {
    let (mut server, mut following) = learner();
    for counter in 1..=20 {
        receive_committed(&mut server, &mut following, Millis(0), counter);
        server.log.on_durable(AppendId(counter.into()));
        assert_eq!(following.advance(&mut server, &mut Vec::new()), None);
        assert_eq!(server.log.entries_after(Zxid::ZERO).count(), 0);
    }
}

/// The learner does not read from its leader while its disk is behind, so silence is expected.
#[test]
fn syncing_learner_does_not_time_out_under_disk_backpressure() {
    let (mut server, mut following) = learner();
    for counter in 1..=48 {
        receive_committed(&mut server, &mut following, Millis(0), counter);
        assert!(!server.is_disk_behind());
    }
    receive_committed(&mut server, &mut following, Millis(0), 49);
    assert!(server.is_disk_behind());
    let late = Millis(1_000_000);
    assert_eq!(following.on_tick(&mut server, late, &mut Vec::new()), None);
    server.log.on_durable(AppendId(1));
    assert!(!server.is_disk_behind());
    assert_eq!(following.on_tick(&mut server, late, &mut Vec::new()), None);
    let silent = late.plus(server.config.init_limit_ms());
    let transition = following.on_tick(&mut server, silent, &mut Vec::new());
    assert_eq!(transition, Some(Transition::Look));
}

#[test]
fn serving_learner_times_out_under_disk_backpressure() {
    let (mut server, mut following) = learner();
    for counter in 1..=49 {
        receive_committed(&mut server, &mut following, Millis(0), counter);
    }
    following.stage = Stage::Broadcast { acked: server.log.durable() };
    let silent = Millis(server.config.sync_limit_ms());
    assert_eq!(following.on_tick(&mut server, silent, &mut Vec::new()), Some(Transition::Look));
}
