//! The generated actions of users, the infrastructure and the operator, with their weights.

use planner::crd::spec::Mode;
use proptest::prelude::*;

use crate::world::ApiRead;

/// The zone layouts for the ensemble.
const ZONES: [&[&str]; 4] = [&[], &["a", "b", "c"], &["a", "d", "c"], &["b", "e", "a", "d"]];

/// The zone layouts for an observer pool. Some include a zone that the ensemble does not have.
const POOL_ZONES: [&[&str]; 3] = [&[], &["a", "far"], &["b"]];

/// One step of a generated sequence.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Advance(i64),
    /// The operator reconciles, and crashes after this many steps.
    Reconcile(usize),
    /// The operator takes an observation for a later [`Self::ActOnStaleObservation`].
    Observe,
    /// The operator reconciles from the observation that [`Self::Observe`] took.
    ActOnStaleObservation,
    /// The operator reconciles from an observation that takes this many seconds. The listed reads
    /// are from its start, and the others from its end.
    ActOnSlowObservation(i64, Vec<ApiRead>),
    RestartOperator,
    Nonce(u8),
    Image(u8),
    Tick(u16),
    Voters(i32),
    /// Sets the zones, if there are enough voters for them.
    Zones(&'static [&'static str]),
    /// Sets the preferred leader zone, or clears it if the zone does not exist.
    LeaderZone(&'static str),
    /// Sets the replica count and zones of the observer pool.
    Pool(i32, &'static [&'static str]),
    DeletePool,
    Paused(bool),
    /// Pauses the operator, stops the ensemble, or resumes normal operation.
    Maintain(Mode),
    /// Fences the server in the nth pod, or lifts the fence if there is no such pod.
    Fence(usize),
    Grow(u16),
    /// Adds or removes the separate log volume.
    Log(bool),
    /// Sets the storage class. A class whose name starts with "no-" provisions no volumes.
    Class(&'static str),
    /// Gives the observer pool its own storage class.
    PoolClass(&'static str),
    /// Runs `kubectl rollout restart` for the nth StatefulSet.
    RolloutRestart(usize),
    Crash(usize, i64),
    Depose,
    DeletePod(usize),
    LoseVolume(usize),
    /// Deletes the node of the nth pod. The flag says whether its log volume is local too.
    DeleteNode(usize, bool),
    /// Drains the node of the nth pod.
    DrainNode(usize),
    /// Brings all deleted or drained nodes back, with their disks.
    ReturnNodes,
    /// Runs `kubectl zab replace` for the nth pod.
    Replace(usize),
    /// Swaps the volumes of the nth pod and the next one.
    ExchangeVolumes(usize),
    /// Deletes the nth object that the operator owns.
    DeleteObject(usize),
    /// Deletes the bootstrap ConfigMap.
    DeleteBootstrapConfigMap,
    /// Removes a part of the status.
    WipeStatus(&'static str),
    /// Changes or removes the password of `super`, with or without updating its digest.
    Password(Option<&'static str>, bool),
    BlockServers(bool),
    /// Makes a read fail, or succeed again.
    FailRead(ApiRead, bool),
}

/// The reads that make up an observation.
const READS: [ApiRead; 5] =
    [ApiRead::Record, ApiRead::Objects, ApiRead::Revisions, ApiRead::Pods, ApiRead::Volumes];

/// Generates a slow observation. No read takes longer than five seconds.
fn slow_observation() -> impl Strategy<Value = Action> {
    (1..=5_i64, prop::sample::subsequence(READS.to_vec(), 1..READS.len()))
        .prop_map(|(seconds, early)| Action::ActOnSlowObservation(seconds, early))
}

fn maintenance() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => Just(Action::Maintain(Mode::Running)),
        1 => Just(Action::Maintain(Mode::Paused)),
        1 => Just(Action::Maintain(Mode::Stopped)),
        2 => (0..6_usize).prop_map(Action::Fence),
    ]
}

fn fail_read() -> impl Strategy<Value = Action> {
    let fails = prop_oneof![1 => Just(true), 2 => Just(false)];
    (prop::sample::select(READS.to_vec()), fails)
        .prop_map(|(read, fails)| Action::FailRead(read, fails))
}

fn pool() -> impl Strategy<Value = Action> {
    (0..4, prop::sample::select(POOL_ZONES.to_vec()))
        .prop_map(|(replicas, zones)| Action::Pool(replicas, zones))
}

fn class() -> impl Strategy<Value = Action> {
    let name = || prop::sample::select(vec!["fast", "slow", "no-such-class"]);
    prop_oneof![3 => name().prop_map(Action::Class), 1 => name().prop_map(Action::PoolClass)]
}

/// Generates faults and edits that interrupt a change of the storage class. None of them removes
/// the record of that change from the status.
pub(crate) fn class_change_fault() -> impl Strategy<Value = Action> {
    let keeps_record =
        |action: &Action| !matches!(action, Action::WipeStatus("" | "/storage" | "/bootstrapped"));
    prop_oneof![
        30 => rollout_fault().prop_filter("keeps the record", keeps_record),
        10 => Just(Action::Reconcile(usize::MAX)),
        10 => Just(Action::Advance(10)),
        2 => class(),
        1 => (0..5_usize).prop_map(Action::LoseVolume),
        1 => (0..4_usize).prop_map(Action::RolloutRestart),
        1 => prop_oneof![Just(3), Just(5)].prop_map(Action::Voters),
    ]
}

/// Generates the loss and the return of nodes, among rollouts and other faults.
pub(crate) fn node_fault() -> impl Strategy<Value = Action> {
    prop_oneof![
        20 => rollout_fault(),
        15 => Just(Action::Reconcile(usize::MAX)),
        15 => Just(Action::Advance(10)),
        3 => (0..6_usize, any::<bool>()).prop_map(|(nth, log)| Action::DeleteNode(nth, log)),
        2 => (0..6_usize).prop_map(Action::DrainNode),
        2 => Just(Action::ReturnNodes),
        1 => (0..6_usize).prop_map(Action::Replace),
        1 => (0..3_u8).prop_map(Action::Nonce),
        1 => prop_oneof![Just(3), Just(5)].prop_map(Action::Voters),
    ]
}

pub(crate) fn any_action() -> impl Strategy<Value = Action> {
    use Action::{
        ActOnStaleObservation, Advance, BlockServers, Crash, DeletePod, DeletePool, Depose, Grow,
        Image, LeaderZone, LoseVolume, Nonce, Observe, Paused, Reconcile, RestartOperator, Tick,
        Voters, Zones,
    };
    prop_oneof![
        12 => (1..15_i64).prop_map(Advance),
        16 => Just(Reconcile(usize::MAX)),
        4 => (0..4_usize).prop_map(Reconcile),
        2 => Just(Observe),
        2 => Just(ActOnStaleObservation),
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
        2 => (0..5_usize).prop_map(DeletePod),
        1 => (0..5_usize).prop_map(LoseVolume),
        1 => any::<bool>().prop_map(BlockServers),
        3 => fail_read(),
        4 => loss(),
        3 => slow_observation(),
        4 => maintenance(),
        1 => class(),
        1 => (0..4_usize).prop_map(Action::RolloutRestart),
        1 => (0..4_usize).prop_map(Action::ExchangeVolumes),
        1 => (prop::sample::select(vec![None, Some("one"), Some("two")]), any::<bool>())
            .prop_map(|(password, with_digest)| Action::Password(password, with_digest)),
    ]
}

/// Generates the loss of derived state: an object or a part of the status.
fn loss() -> impl Strategy<Value = Action> {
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
        "/storage",
    ];
    prop_oneof![
        (0..12_usize).prop_map(Action::DeleteObject),
        prop::sample::select(parts.to_vec()).prop_map(Action::WipeStatus),
    ]
}

/// Generates faults and maintenance actions that interrupt a rollout.
pub(crate) fn rollout_fault() -> impl Strategy<Value = Action> {
    use Action::{Advance, BlockServers, Crash, DeletePod, Depose, Reconcile, RestartOperator};
    prop_oneof![
        8 => (1..15_i64).prop_map(Advance),
        12 => Just(Reconcile(usize::MAX)),
        2 => (0..3_usize).prop_map(Reconcile),
        3 => (0..5_usize, 5..150_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        2 => (0..5_usize).prop_map(DeletePod),
        1 => Just(Depose),
        1 => Just(RestartOperator),
        1 => any::<bool>().prop_map(BlockServers),
        3 => fail_read(),
        3 => loss(),
        2 => slow_observation(),
        2 => maintenance(),
    ]
}

/// Generates actions during bootstrap.
pub(crate) fn bootstrap_action() -> impl Strategy<Value = Action> {
    use Action::{
        Advance, BlockServers, Class, Crash, DeleteBootstrapConfigMap, DeletePod, Image, Log,
        Reconcile, RestartOperator, Voters,
    };
    prop_oneof![
        12 => (1..6_i64).prop_map(Advance),
        12 => Just(Reconcile(usize::MAX)),
        6 => (0..6_usize).prop_map(Reconcile),
        4 => any::<bool>().prop_map(Log),
        3 => prop::sample::select(vec!["fast", "slow", "no-such-class"]).prop_map(Class),
        2 => (0..4_u8).prop_map(Image),
        1 => prop_oneof![Just(1), Just(3), Just(5)].prop_map(Voters),
        1 => Just(RestartOperator),
        1 => any::<bool>().prop_map(BlockServers),
        2 => (0..5_usize, 5..60_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        1 => (0..5_usize).prop_map(DeletePod),
        2 => Just(DeleteBootstrapConfigMap),
    ]
}

/// Generates actions for the seconds in which the first pods start, after a bad image was set.
/// [`any_action`] would need about 100,000 sequences to reach these cases.
pub(crate) fn first_start_action() -> impl Strategy<Value = Action> {
    use Action::{Advance, Crash, DeletePod, Reconcile};
    prop_oneof![
        8 => (1..5_i64).prop_map(Advance),
        8 => Just(Reconcile(usize::MAX)),
        2 => (0..3_usize, 5..90_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        2 => (0..3_usize).prop_map(DeletePod),
        3 => loss(),
        2 => slow_observation(),
        1 => maintenance(),
    ]
}
