//! Watchers are told in turns. Who is sent away when others have waited too long for that, and who
//! is not.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::OpCode;
use jute::event::AddWatchMode;
use jute::request::{AddWatchRequest, ReadRequest};
use replica::shard::{Limits, Micros};
use replica::{Changes, Client, ConnectionId, Input, Pace, SessionId, ShardId, ShardOutput};
use shell::{ShardDriver, Stream};
use testkit::frames;
use tree::{DataTree, SharedTree};
use zab::Zxid;

const NOW: Micros = Micros(0);

const SPELL_EFFORT: usize = 100;

struct World {
    driver: ShardDriver,
    tree: SharedTree,
    zxid: i64,
}

impl World {
    fn new() -> Self {
        Self::with(Limits { spell_effort: SPELL_EFFORT, ..Limits::default() })
    }

    fn with(limits: Limits) -> Self {
        let tree = SharedTree::new(DataTree::new(0));
        let mut driver = ShardDriver::new(ShardId(0), limits, None, tree.clone());
        driver.on_core(NOW, [ShardOutput::Serving { mark: 0 }]);
        Self { driver, tree, zxid: 0 }
    }

    /// A client that watches these paths and all below.
    fn watcher(&mut self, paths: &[&str]) -> ConnectionId {
        let connection = self.driver.open(IpAddr::V4(Ipv4Addr::LOCALHOST));
        self.driver.receive(NOW, connection, &mut frames::connect()).unwrap();
        let client = Client { shard: ShardId(0), connection };
        let session = SessionId(5 + connection.0.cast_signed());
        let established =
            ShardOutput::Established { client, session, timeout_ms: 1000, password: [0; 16] };
        self.driver.on_core(NOW, [established]);
        let (mut bytes, mode) = (BytesMut::new(), AddWatchMode::PersistentRecursive.code());
        for path in paths {
            let watch = AddWatchRequest { path: (*path).into(), mode };
            frames::ask(1, OpCode::AddWatch, &watch, &mut bytes);
        }
        self.driver.receive(NOW, connection, &mut bytes).unwrap();
        connection
    }

    /// The core makes so many changes of `path`; its word of them.
    fn change(&mut self, path: &str, count: usize) -> Vec<ShardOutput> {
        let change = |_| {
            self.zxid += 1;
            let mut changes = frames::change_root(&mut self.tree.write(), self.zxid);
            changes[0].path = path.into();
            ShardOutput::Applied { zxid: Zxid(self.zxid), changes: Changes::take(&mut changes) }
        };
        (0..count).map(change).collect()
    }

    /// The same, and the shard can read after each.
    fn change_one_by_one(&mut self, path: &str, count: usize) {
        for _ in 0..count {
            let word = self.change(path, 1);
            self.driver.on_core(NOW, word);
        }
    }

    /// What the core was told last since this was asked.
    fn pace(&mut self) -> Option<Pace> {
        self.driver.take_for_core().into_iter().rev().find_map(|said| match said {
            Input::ShardPace { pace, .. } => Some(pace),
            _ => None,
        })
    }

    fn closed<const N: usize>(&self, connections: [ConnectionId; N]) -> [bool; N] {
        connections.map(|it| self.driver.standing(it).is_closing)
    }
}

#[test]
fn many_watchers_are_told_in_turns_while_the_core_waits() {
    let mut world = World::with(Limits { turn_effort: 4, ..Limits::default() });
    let _watchers = [(); 2].map(|()| world.watcher(&["/"]));
    let mut changes = frames::change_root(&mut world.tree.write(), 1);
    changes.resize(5, changes[0].clone());
    let before = world.driver.sent();
    let applied = ShardOutput::Applied { zxid: Zxid(1), changes: Changes::take(&mut changes) };
    world.driver.on_core(NOW, [applied]);
    let mut turns = vec![(world.driver.sent() - before, world.pace())];
    while world.driver.wants_to_go_on() {
        world.driver.go_on(NOW);
        turns.push((world.driver.sent() - before, world.pace()));
    }
    assert_eq!(turns, [(4, Some(Pace::Behind)), (8, None), (10, Some(Pace::KeepsUp))]);
}

/// On a thread of its own: each word is short, and the core is ahead by many.
#[test]
fn a_shard_that_does_not_catch_up_has_the_core_wait() {
    let mut world = World::with(Limits { turn_effort: 2, ..Limits::default() });
    world.watcher(&["/"]);
    let paces = Vec::from_iter(world.change("/a", 4).into_iter().map(|word| {
        world.driver.on_core(NOW, [word]);
        world.pace()
    }));
    assert_eq!(paces, [None, Some(Pace::Behind), None, Some(Pace::KeepsUp)]);
}

#[test]
fn the_core_waits_for_those_who_could_not_read_but_only_half_of_the_time() {
    let mut world = World::with(Limits { turn_effort: 1, ..Limits::default() });
    let mut reader = Stream::new(world.watcher(&["/"]), BytesMut::new());
    // Whether the core goes on before the reader has had a turn, which takes 10 µs.
    let mut goes_on_first = |at_us| {
        let word = world.change("/a", 2);
        world.driver.on_core(Micros(at_us), word);
        let read = ReadRequest { path: "/".into(), watch: false };
        frames::ask(2, OpCode::Exists, &read, &mut reader.input);
        reader.take_in(Micros(at_us), &mut world.driver).unwrap();
        assert!(world.driver.is_lagging(reader.connection()));
        world.driver.go_on(Micros(at_us));
        let first = world.pace();
        reader.take_in(Micros(at_us), &mut world.driver).unwrap();
        reader.give_out(&mut world.driver, |bytes| Ok::<_, ()>(bytes.len())).unwrap();
        if world.driver.wants_to_go_on() {
            world.driver.go_on(Micros(at_us + 10));
        }
        assert_eq!(world.pace().or(first), Some(Pace::KeepsUp));
        first == Some(Pace::KeepsUp)
    };
    assert_eq!([0, 15, 20].map(&mut goes_on_first), [false, true, false]);
}

/// The core waits for this reader.
fn held_for_a_reader() -> (World, ConnectionId) {
    let mut world = World::with(Limits { turn_effort: 1, ..Limits::default() });
    let reader = world.watcher(&["/"]);
    let word = world.change("/a", 2);
    world.driver.on_core(NOW, word);
    let mut read = BytesMut::new();
    frames::ask(2, OpCode::Exists, &ReadRequest { path: "/".into(), watch: false }, &mut read);
    world.driver.receive(NOW, reader, &mut read).unwrap();
    world.driver.go_on(NOW);
    assert!(!world.driver.wants_to_go_on());
    (world, reader)
}

#[test]
fn the_core_does_not_wait_until_all_watches_of_a_reader_that_has_gone_are_taken_back() {
    let (mut world, reader) = held_for_a_reader();
    world.driver.unwatch_some(reader);
    assert!(world.driver.wants_to_go_on());
}

/// It may stand in a line of thousands, and the leader waits for this server meanwhile.
#[test]
fn the_core_waits_for_a_reader_no_longer_than_until_the_next_report() {
    let (mut world, _) = held_for_a_reader();
    world.driver.take_touched();
    assert!(world.driver.wants_to_go_on());
    world.driver.go_on(NOW);
    assert_eq!(world.pace(), Some(Pace::KeepsUp));
}

#[test]
fn the_events_of_a_transaction_are_gathered_until_it_is_whole() {
    let mut world = World::new();
    let watcher = world.watcher(&["/"]);
    drop(world.driver.take_woken());
    let changes = Changes::take(&mut frames::change_root(&mut world.tree.write(), 1));
    world.driver.on_core(NOW, [ShardOutput::Applying { changes }]);
    assert_eq!(world.driver.take_woken(), []);
    let last = ShardOutput::Applied { zxid: Zxid(1), changes: Changes::Few(None) };
    world.driver.on_core(NOW, [last]);
    assert_eq!(world.driver.take_woken(), [watcher]);
}

/// A long path is kept once for all, but to remember it takes memory, too.
#[test]
fn events_that_nobody_reads_are_bounded_as_they_are_made() {
    for (name_bytes, bearable) in [(200, 15), (2000, 5)] {
        let mut world = World::with(Limits { unread_bytes_of_all: 80_000, ..Limits::default() });
        let watchers = [(); 10].map(|()| world.watcher(&["/"]));
        let path = format!("/{}", "n".repeat(name_bytes));
        world.change_one_by_one(&path, bearable);
        assert_eq!(world.closed(watchers), [false; 10]);
        world.change_one_by_one(&path, 6 * bearable);
        assert!(world.closed(watchers).iter().filter(|is_closed| **is_closed).count() >= 7);
    }
}

#[test]
fn who_keeps_a_shard_from_reading_for_too_long_is_closed_and_costs_nothing_more() {
    let mut world = World::new();
    let all = [["/hot"], ["/hot"], ["/calm"]].map(|paths| world.watcher(&paths));
    let mut word = world.change("/hot/a", SPELL_EFFORT / 2 + 1);
    word.extend(world.change("/calm", 10));
    world.driver.on_core(NOW, word);
    assert_eq!(world.closed(all), [true, true, false]);
    let counters = world.driver.counters();
    assert_eq!((counters.costly_watchers_closed, counters.watches), (2, 1));
}

#[test]
fn connections_that_cost_nothing_do_not_make_the_equal_part_smaller() {
    let mut world = World::new();
    let _idle = [(); 50].map(|()| world.watcher(&["/idle"]));
    let all = [["/hot"], ["/calm"]].map(|paths| world.watcher(&paths));
    let mut word = world.change("/hot", SPELL_EFFORT + 1);
    word.extend(world.change("/calm", 10));
    world.driver.on_core(NOW, word);
    assert_eq!(world.closed(all), [true, false]);
}

#[test]
fn watchers_may_cost_anything_while_others_get_their_turn() {
    let mut world = World::new();
    let watcher = world.watcher(&["/"]);
    for _ in 0..10 {
        let word = world.change("/a", SPELL_EFFORT);
        world.driver.on_core(NOW, word);
    }
    assert_eq!(world.closed([watcher]), [false]);
}

#[test]
fn each_watch_above_a_change_counts_though_they_make_one_event() {
    let mut world = World::new();
    let nested = world.watcher(&["/", "/a", "/a/b", "/a/b/c"]);
    let plain = world.watcher(&["/"]);
    let word = world.change("/a/b/c", SPELL_EFFORT / 4);
    world.driver.on_core(NOW, word);
    assert_eq!(world.closed([nested, plain]), [true, false]);
}

/// Small transactions, between which the shard can read; but those behind them wait and wait.
#[test]
fn who_keeps_the_core_behind_for_too_long_is_closed() {
    let mut world = World::new();
    let watcher = world.watcher(&["/"]);
    world.driver.on_core(NOW, [ShardOutput::Pace(Pace::Behind)]);
    world.change_one_by_one("/a", SPELL_EFFORT);
    assert_eq!(world.closed([watcher]), [false]);
    world.change_one_by_one("/a", 1);
    assert_eq!(world.closed([watcher]), [true]);
}

#[test]
fn when_the_core_has_caught_up_nothing_is_held_against_anybody() {
    let mut world = World::new();
    let watcher = world.watcher(&["/"]);
    for _ in 0..10 {
        world.driver.on_core(NOW, [Pace::KeepsUp, Pace::Behind].map(ShardOutput::Pace));
        world.change_one_by_one("/a", SPELL_EFFORT);
    }
    assert_eq!(world.closed([watcher]), [false]);
}

#[test]
fn who_comes_back_again_and_again_does_not_lengthen_a_spell() {
    let mut world = World::new();
    world.driver.on_core(NOW, [ShardOutput::Pace(Pace::Behind)]);
    let mut told = 0;
    for _ in 0..20 {
        let watcher = world.watcher(&["/"]);
        let before = world.driver.sent();
        world.change_one_by_one("/a", SPELL_EFFORT);
        told += world.driver.sent() - before;
        world.driver.closed(watcher);
    }
    // The second and the third pass their equal parts, by an event that counts and is not told.
    assert_eq!(told, 2 * SPELL_EFFORT as u64 - 2);
}
