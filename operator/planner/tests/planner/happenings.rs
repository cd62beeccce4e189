//! What users, machines and the operator may do in a history, and how often.

use planner::crd::spec::Mode;
use proptest::prelude::*;

use crate::world::Hidden;

/// Zones that are asked for.
const ZONES: [&[&str]; 4] = [&[], &["a", "b", "c"], &["a", "d", "c"], &["b", "e", "a", "d"]];

/// Zones that observers are asked for in: some of them are none of the ensemble's.
const POOL_ZONES: [&[&str]; 3] = [&[], &["a", "far"], &["b"]];

/// Something that happens.
#[derive(Clone, Debug)]
pub(crate) enum Happening {
    Pass(i64),
    /// The operator looks, and dies after so many steps.
    Reconcile(usize),
    /// The operator remembers what it saw now …
    Look,
    /// … and acts upon it later.
    ActOnOldLook,
    /// A look takes so many seconds: these reads are from its beginning, the others from its end.
    ActOnMixedLook(i64, Vec<Hidden>),
    RestartOperator,
    Nonce(u8),
    Image(u8),
    Tick(u16),
    Voters(i32),
    /// Other zones are asked for, if the voters are enough for them.
    Zones(&'static [&'static str]),
    /// The leader is to be in the zone of this name, if there is one.
    LeaderZone(&'static str),
    /// So many observers are asked for, over zones or not.
    Pool(i32, &'static [&'static str]),
    DeletePool,
    Paused(bool),
    /// The operator is paused, the ensemble stopped, or neither.
    Maintain(Mode),
    /// The server in this pod is to be fenced; nobody, if there are fewer.
    Fence(usize),
    Grow(u16),
    /// The log is to have volumes of its own, or none.
    Log(bool),
    /// Volumes are to be of this class. Those whose names begin with "no-" have none.
    Class(&'static str),
    Crash(usize, i64),
    Depose,
    Delete(usize),
    LoseVolume(usize),
    /// Two neighbours get each other's volumes.
    ExchangeVolumes(usize),
    /// An object of ours is deleted by hand.
    Forget(usize),
    /// The record of the ensemble is deleted by hand.
    ForgetRecord,
    /// A part of the status is lost.
    Wipe(&'static str),
    /// The password of `super` is changed or removed, with its digest or without.
    Password(Option<&'static str>, bool),
    Blind(bool),
    /// A read fails, or works again.
    Hide(Hidden, bool),
}

/// The reads that a look is made of.
const READS: [Hidden; 5] =
    [Hidden::Record, Hidden::Objects, Hidden::Revisions, Hidden::Pods, Hidden::Volumes];

/// No read takes longer than five seconds.
fn mixed_look() -> impl Strategy<Value = Happening> {
    (1..=5_i64, prop::sample::subsequence(READS.to_vec(), 1..READS.len()))
        .prop_map(|(seconds, early)| Happening::ActOnMixedLook(seconds, early))
}

fn maintenance() -> impl Strategy<Value = Happening> {
    prop_oneof![
        4 => Just(Happening::Maintain(Mode::Running)),
        1 => Just(Happening::Maintain(Mode::Paused)),
        1 => Just(Happening::Maintain(Mode::Stopped)),
        2 => (0..6_usize).prop_map(Happening::Fence),
    ]
}

fn hide() -> impl Strategy<Value = Happening> {
    let fails = prop_oneof![1 => Just(true), 2 => Just(false)];
    (prop::sample::select(READS.to_vec()), fails)
        .prop_map(|(read, fails)| Happening::Hide(read, fails))
}

fn pool() -> impl Strategy<Value = Happening> {
    (0..4, prop::sample::select(POOL_ZONES.to_vec()))
        .prop_map(|(replicas, zones)| Happening::Pool(replicas, zones))
}

pub(crate) fn happening() -> impl Strategy<Value = Happening> {
    use Happening::{
        ActOnOldLook, Blind, Crash, Delete, DeletePool, Depose, Grow, Image, LeaderZone, Look,
        LoseVolume, Nonce, Pass, Paused, Reconcile, RestartOperator, Tick, Voters, Zones,
    };
    prop_oneof![
        12 => (1..15_i64).prop_map(Pass),
        16 => Just(Reconcile(usize::MAX)),
        4 => (0..4_usize).prop_map(Reconcile),
        2 => Just(Look),
        2 => Just(ActOnOldLook),
        1 => Just(RestartOperator),
        2 => (0..3_u8).prop_map(Nonce),
        2 => (0..4_u8).prop_map(Image),
        1 => (1..4_u16).prop_map(|tick| Tick(tick * 1000)),
        1 => prop_oneof![Just(1), Just(3), Just(5), Just(7)].prop_map(Voters),
        1 => prop::sample::select(ZONES.to_vec()).prop_map(Zones),
        1 => prop_oneof![Just("a"), Just("b"), Just("")].prop_map(LeaderZone),
        1 => pool(),
        1 => Just(DeletePool),
        1 => any::<bool>().prop_map(Paused),
        1 => (10..30_u16).prop_map(Grow),
        2 => (0..5_usize, 5..150_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        1 => Just(Depose),
        2 => (0..5_usize).prop_map(Delete),
        1 => (0..5_usize).prop_map(LoseVolume),
        1 => any::<bool>().prop_map(Blind),
        3 => hide(),
        4 => loss(),
        3 => mixed_look(),
        4 => maintenance(),
        1 => (0..4_usize).prop_map(Happening::ExchangeVolumes),
        1 => (prop::sample::select(vec![None, Some("one"), Some("two")]), any::<bool>())
            .prop_map(|(password, with_digest)| Happening::Password(password, with_digest)),
    ]
}

/// Something that is derived is lost.
fn loss() -> impl Strategy<Value = Happening> {
    let parts = [
        "",
        "/bootstrapped",
        "/ensembleId",
        "/imageDefaults",
        "/members",
        "/membership",
        "/conditions",
        "/rollout",
        "/rollout/lastGood",
        "/rollout/haltedRevision",
        "/rollout/haltedReason",
        "/rollout/restarting",
        "/rollout/recentElections",
        "/rollout/committed",
        "/rollout/haltedCause",
        "/rollout/haltedServer",
        "/rollout/asked",
        "/plan",
    ];
    prop_oneof![
        (0..12_usize).prop_map(Happening::Forget),
        prop::sample::select(parts.to_vec()).prop_map(Happening::Wipe),
    ]
}

/// What happens by itself, in the middle of a rollout.
pub(crate) fn mishap() -> impl Strategy<Value = Happening> {
    use Happening::{Blind, Crash, Delete, Depose, Pass, Reconcile, RestartOperator};
    prop_oneof![
        8 => (1..15_i64).prop_map(Pass),
        12 => Just(Reconcile(usize::MAX)),
        2 => (0..3_usize).prop_map(Reconcile),
        3 => (0..5_usize, 5..150_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        2 => (0..5_usize).prop_map(Delete),
        1 => Just(Depose),
        1 => Just(RestartOperator),
        1 => any::<bool>().prop_map(Blind),
        3 => hide(),
        3 => loss(),
        2 => mixed_look(),
        2 => maintenance(),
    ]
}

/// What happens while an ensemble is founded.
pub(crate) fn beginning() -> impl Strategy<Value = Happening> {
    use Happening::{
        Blind, Class, Crash, Delete, ForgetRecord, Image, Log, Pass, Reconcile, RestartOperator,
        Voters,
    };
    prop_oneof![
        12 => (1..6_i64).prop_map(Pass),
        12 => Just(Reconcile(usize::MAX)),
        6 => (0..6_usize).prop_map(Reconcile),
        4 => any::<bool>().prop_map(Log),
        3 => prop::sample::select(vec!["fast", "slow", "no-such-class"]).prop_map(Class),
        2 => (0..4_u8).prop_map(Image),
        1 => prop_oneof![Just(1), Just(3), Just(5)].prop_map(Voters),
        1 => Just(RestartOperator),
        1 => any::<bool>().prop_map(Blind),
        2 => (0..5_usize, 5..60_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        1 => (0..5_usize).prop_map(Delete),
        2 => Just(ForgetRecord),
    ]
}

/// What happens in the seconds in which the first pods start, after a bad image was asked for.
/// Among all happenings that is so rare that it would take a hundred thousand histories.
pub(crate) fn first_seconds() -> impl Strategy<Value = Happening> {
    use Happening::{Crash, Delete, Pass, Reconcile};
    prop_oneof![
        8 => (1..5_i64).prop_map(Pass),
        8 => Just(Reconcile(usize::MAX)),
        2 => (0..3_usize, 5..90_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        2 => (0..3_usize).prop_map(Delete),
        3 => loss(),
        2 => mixed_look(),
        1 => maintenance(),
    ]
}
