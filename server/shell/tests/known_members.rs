//! Whom a server that starts takes for the members of its ensemble.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bytes::Bytes;
use jute::txn::{LogPayload, SetDataTxn, Txn, TxnHeader};
use jute::{Encode, OpCode};
use membership::AsText;
use shell::{known_members, open_store, overlooked_change};
use store::{Empty, Options, OsDisk, SavedMembers, Store};
use zab::{Configurations, Epoch, Epochs, Notation as _, ServerId, Zxid};

/// A server whose files name server 3, and which once wrote down an ensemble of itself alone.
fn started(empty: Empty) -> Configurations {
    started_with("server.3=s3:2888:3888:participant", empty)
}

fn started_with(file: &'static str, empty: Empty) -> Configurations {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
        Store::open(Arc::new(disk), Options { empty, ..Options::default() }).unwrap()
    };
    let (mut store, _) = open();
    let in_force = Bytes::from("server.1=s1:2888:3888:participant\nversion=100000001");
    store.save_members(&SavedMembers { in_force, next: None }).unwrap();
    drop(store);
    let file = AsText.in_text(&Bytes::from(file)).unwrap();
    known_members(file, &open().1)
}

/// The transaction that proposes these members.
fn change(zxid: Zxid, members: &str) -> Bytes {
    let text = format!("{members}\nversion={:x}", zxid.0);
    let header =
        TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time_ms: 1, op: OpCode::Reconfig };
    let data = Some(text.as_bytes());
    let txn = Txn::SetData(SetDataTxn { path: "/zookeeper/config", data, version: -1 });
    LogPayload { header, txn, digest: None }.to_bytes()
}

/// A change is proposed when the one before it is in force. That one is asked, not the file, whose
/// majority may be others.
#[test]
fn a_log_with_two_changes_says_who_is_in_force_when_that_is_written_nowhere_else() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
        Store::open(Arc::new(disk), Options::default()).unwrap()
    };
    let (mut store, _) = open();
    store.save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
    for (counter, id) in [(1, 2), (2, 3)] {
        let zxid = Zxid::new(Epoch(1), counter);
        let members = format!("server.{id}=s{id}:2888:3888:participant");
        store.append(zxid, &change(zxid, &members)).unwrap();
    }
    store.sync().unwrap();
    drop(store);
    let file = AsText.in_text(&Bytes::from("server.1=s1:2888:3888:participant")).unwrap();
    let known = known_members(file, &open().1);
    assert!(known.in_force.ensemble.is_voter(ServerId(2)));
    assert!(known.next.unwrap().ensemble.is_voter(ServerId(3)));

    // Nor does a file count that names others under the version of the last change.
    let damaged = AsText.in_text(&Bytes::from("server.1=s1:2888:3888\nversion=100000002")).unwrap();
    assert!(known_members(damaged, &open().1).in_force.ensemble.is_voter(ServerId(3)));
}

#[test]
fn a_saved_change_that_the_log_has_passed_without_containing_it_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
        Store::open(Arc::new(disk), Options::default()).unwrap()
    };
    let in_force = Bytes::from("server.1=s1:1:2\nversion=100000000");
    let next = Some(Bytes::from("server.1=s1:3:4\nversion=100000001"));
    let file = AsText.in_text(&in_force).unwrap();
    let (mut store, zxid) = (open().0, Zxid::new(Epoch(2), 1));
    store.save_members(&SavedMembers { in_force, next }).unwrap();
    store.save_epochs(Epochs { accepted: Epoch(2), current: Epoch(2) }).unwrap();
    let header = TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time_ms: 1, op: OpCode::SetData };
    let txn = Txn::SetData(SetDataTxn { path: "/", data: None, version: 1 });
    store.append(zxid, &LogPayload { header, txn, digest: None }.to_bytes()).unwrap();
    store.close().unwrap();
    assert_eq!(known_members(file, &open().1).next, None);
}

#[test]
fn what_a_server_wrote_down_is_newer_than_its_file() {
    let known = started(Empty::IsNew);
    assert!(known.in_force.ensemble.is_voter(ServerId(1)));
    assert!(known.next.is_none());
}

#[test]
fn a_server_without_its_data_asks_those_in_its_file_too() {
    let known = started(Empty::IsSuspect);
    assert!(known.in_force.ensemble.is_voter(ServerId(3)));
    assert!(known.next.unwrap().ensemble.is_voter(ServerId(1)));
}

#[test]
fn a_file_that_names_others_under_the_same_version_does_not_count() {
    let known = started_with("server.3=s3:2888:3888\nversion=100000001", Empty::IsNew);
    assert!(known.in_force.ensemble.is_voter(ServerId(1)));
}

/// It would be in force again with `reconfigEnabled`, beside those that go by the edited list.
#[test]
fn a_first_list_that_was_written_down_is_not_overlooked_for_an_edit_without_a_higher_version() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
        Store::open(Arc::new(disk), Options::default()).unwrap()
    };
    let in_force = Bytes::from("server.1=s1:1:2\nversion=100000000");
    open().0.save_members(&SavedMembers { in_force, next: None }).unwrap();
    let is_refused = ["0", "100000000", "100000001"].map(|version| {
        let edited = format!("server.1=s1:1:2\nserver.2=s2:1:2\nversion={version}");
        overlooked_change(&AsText.in_text(&edited.into()).unwrap(), &open().1).is_some()
    });
    assert_eq!(is_refused, [true, true, false]);
}

/// Server 1 with a log that was cut, whose file names voters 1 to `in_file`, and which wrote down 1
/// to `saved`.
fn started_damaged(in_file: u64, saved: u64) -> store::Result<Configurations> {
    let voters =
        |last| (1..=last).map(|id| format!("server.{id}=s{id}:1:2")).collect::<Vec<_>>().join("\n");
    let directory = tempfile::tempdir().unwrap();
    let file = AsText.in_text(&voters(in_file).into()).unwrap();
    let open = || {
        let disk = Arc::new(OsDisk::open(directory.path(), directory.path()).unwrap());
        open_store(disk, Options::default(), ServerId(1), Some(&file), &AsText)
    };
    let (mut store, zxid) = (open().unwrap().0, Zxid::new(Epoch(1), 1));
    store.save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
    store.append(zxid, &change(zxid, &voters(saved))).unwrap();
    let in_force = (voters(saved) + "\nversion=100000001").into();
    store.save_members(&SavedMembers { in_force, next: None }).unwrap();
    store.close().unwrap();
    std::fs::write(directory.path().join("version-2/log.100000001"), "").unwrap();
    Ok(known_members(file.clone(), &open()?.1))
}

#[test]
fn a_server_with_a_damaged_log_goes_by_the_members_that_it_wrote_down() {
    assert_eq!(started_damaged(1, 3).unwrap().in_force.ensemble.voters().len(), 3);
    assert!(matches!(started_damaged(3, 1), Err(store::Error::Corrupt { .. })));
}
