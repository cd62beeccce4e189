//! Tests a learner that gets a snapshot which contains later transactions.

use bytes::{Bytes, BytesMut};
use replica::{Input, Mode, Output, PeerMessage, Report};
use testkit::{Random, txns};
use tree::DataTree;
use zab::{Epoch, Membership, Message, ServerId, Zxid};

use crate::replica_fixture::{Core, config};
use crate::unloading::{LEADER, LINK, start_synchronizing};

const SNAPSHOT: Zxid = Zxid(1 << 32 | 1);

/// Returns an observer that has got `tree` as of [`SNAPSHOT`], and then NEWLEADER.
fn after_snapshot(tree: DataTree) -> Core {
    let members = [(ServerId(1), Membership::Observer), (LEADER, Membership::Voter)];
    let mut core = Core::start(config(&members, Mode::Ensemble));
    start_synchronizing(&mut core);
    let message = PeerMessage::Snapshot { to: SNAPSHOT, tree: Box::new(tree) };
    core.handle(Input::Message { link: LINK, message });
    send(&mut core, Message::NewLeader { epoch: Epoch(1), config: Bytes::new() });
    core
}

fn send(core: &mut Core, message: Message) {
    core.handle(Input::Message { link: LINK, message: PeerMessage::Zab(message) });
}

/// Returns a learner whose snapshot from release 3.4 has the transactions between NEWLEADER and
/// UPTODATE, and the leader's tree.
fn following_release_3_4(is_disk_stalled: bool) -> (Core, DataTree) {
    let (mut live, mut random) = (txns::empty_tree(), Random::new(1));
    let zxids = Vec::from_iter((2..100).map(|counter| Zxid::new(Epoch(1), counter)));
    let payloads = zxids.iter().map(|zxid| txns::random_txn(&mut random, &mut live, *zxid));
    let payloads = Vec::from_iter(payloads);
    let mut core = after_snapshot(txns::read_tree(&txns::write_tree(&live), SNAPSHOT));
    core.is_disk_stalled = is_disk_stalled;
    for (zxid, payload) in zxids.into_iter().zip(payloads) {
        send(&mut core, Message::Inform { zxid, payload });
    }
    send(&mut core, Message::UpToDate);
    (core, live)
}

#[test]
fn transactions_between_newleader_and_uptodate_are_replayed() {
    let (core, live) = following_release_3_4(false);
    let tree = core.tree.read();
    assert_eq!((tree.last_zxid(), tree.digest()), (live.last_zxid(), live.digest()));
}

#[test]
#[should_panic(expected = "diverged from the leader")]
fn transaction_after_uptodate_must_fit_the_tree() {
    let (mut live, zxid) = (txns::empty_tree(), SNAPSHOT.next());
    let payload = txns::create(&mut live, zxid, 10);
    let mut core = after_snapshot(txns::read_tree(&txns::write_tree(&live), SNAPSHOT));
    send(&mut core, Message::UpToDate);
    send(&mut core, Message::Inform { zxid, payload });
}

#[test]
fn learner_takes_no_client_until_the_replay_ends() {
    let (mut core, _) = following_release_3_4(true);
    assert!(core.replica.is_replaying());
    core.release();
    assert!(!core.replica.is_replaying());
}

#[test]
fn acl_that_no_transaction_has_is_reported() {
    let mut bytes = BytesMut::from(&txns::write_tree(&txns::empty_tree())[..]);
    // The root is the first znode, and its ACL number is -1.
    let root = bytes.windows(8).position(|number| number == [0xff; 8]).unwrap();
    bytes[root..root + 8].copy_from_slice(&9_i64.to_be_bytes());
    let mut core = after_snapshot(txns::read_tree(&bytes, SNAPSHOT));
    send(&mut core, Message::UpToDate);
    let is_report = |output: &Output| match output {
        Output::Report(Report::UnknownAcls { paths }) => *paths == ["/"],
        _ => false,
    };
    assert!(core.outputs.iter().any(is_report));
}
