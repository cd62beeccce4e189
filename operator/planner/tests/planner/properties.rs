//! Property tests: invariants that hold for any sequence of actions by users, the infrastructure
//! and the operator.

use std::collections::BTreeSet;

use planner::crd::spec::{Claim, ConfigValue, Maintenance, Mode};
use planner::model::quorum::majority;
use planner::model::reasons::Reason;
use planner::names;
use planner::objects::stateful_set;
use planner::observed::inventory::{Inventory, Kind, ObjectKey};
use planner::observed::memory::Memory;
use planner::observed::server::Server;
use planner::plan::{Plan, plan};
use proptest::prelude::*;
use serde_json::json;

use crate::actions::{
    Action, any_action, bootstrap_action, class_change_fault, first_start_action, rollout_fault,
};
use crate::world::{World, WorldPod, key, restarted_at};

/// The time in which the ensemble must converge after the last action. The worst case is a server
/// timeout, then a halted rollout that a new spec resumes, then a full rollout.
const CONVERGE_SECONDS: i64 = 1200;

/// The number of consecutive idle reconciles that counts as steady state.
const QUIET_RECONCILES: u32 = 5;

/// The longest interval between two reconciles while nothing changes.
const PAUSE_SECONDS_MAX: i64 = 30;

/// A [`World`] that is driven by actions, with the invariants checked after each one.
pub(crate) struct Scenario {
    pub(crate) world: World,
    stale_observation: Option<(Inventory, Memory)>,
    has_lost_table: bool,
}

impl Scenario {
    pub(crate) fn new(voters: i32) -> Self {
        let zones = json!([{ "name": "a" }, { "name": "b" }, { "name": "c" }]);
        let zones = if voters == 1 { json!([]) } else { zones };
        // Five-voter ensembles cover separate log volumes.
        let storage = if voters == 5 { json!({ "log": { "size": "2Gi" } }) } else { json!({}) };
        let spec = json!({ "replicas": voters, "zones": zones, "storage": storage });
        let world = World::new(spec);
        Self { world, stale_observation: None, has_lost_table: false }
    }

    pub(crate) fn apply(&mut self, action: &Action) {
        let world = &mut self.world;
        match action {
            Action::Advance(seconds) => world.advance(*seconds),
            Action::Reconcile(limit) => {
                let (plan, _) = world.reconcile(*limit);
                assert_explains_waiting(&plan);
            }
            Action::Observe => {
                self.stale_observation = Some((world.inventory(), world.memory.clone()));
            }
            Action::ActOnStaleObservation => {
                if let Some((inventory, memory)) = self.stale_observation.take() {
                    world.reconcile_with(&inventory, &memory, usize::MAX);
                }
            }
            Action::ActOnSlowObservation(seconds, early) => {
                let (inventory, memory) =
                    (world.slow_observation(*seconds, early), world.memory.clone());
                world.reconcile_with(&inventory, &memory, usize::MAX);
            }
            Action::ExchangeVolumes(nth) => self.exchange_volumes(*nth),
            Action::RestartOperator => world.memory = Memory::default(),
            Action::Crash(nth, seconds) => {
                if let Some(pod) = self.nth_pod(*nth) {
                    self.world.crash_for(&pod, *seconds);
                }
            }
            Action::RolloutRestart(nth) => {
                world.sets().get(*nth).into_iter().for_each(|set| world.rollout_restart(set));
            }
            Action::Depose => world.servers.depose(),
            Action::DeletePod(nth) => {
                if let Some(pod) = self.nth_pod(*nth).filter(|pod| !self.world.is_exposed(pod)) {
                    self.world.terminate(&pod);
                }
            }
            Action::LoseVolume(nth) => self.lose_volume(*nth),
            Action::DeleteNode(nth, log) => {
                self.nth_pod(*nth).iter().for_each(|pod| self.world.delete_node(pod, *log));
            }
            Action::DrainNode(nth) => {
                self.nth_pod(*nth).iter().for_each(|it| self.world.drain_node(it))
            }
            Action::ReturnNodes => world.nodes.return_all(),
            Action::Replace(nth) => {
                self.nth_pod(*nth).iter().for_each(|pod| self.world.request_replacement(pod));
            }
            Action::DeleteObject(nth) => {
                let record = key(Kind::ConfigMap, "x-bootstrap");
                // During bootstrap, the bootstrap ConfigMap is the only record of its progress.
                let may = |key: &&ObjectKey| **key != record || world.status().bootstrapped;
                if let Some(lost) = world.objects.keys().filter(may).nth(*nth).cloned() {
                    self.delete_object(&lost);
                }
            }
            Action::DeleteBootstrapConfigMap => {
                world.objects.remove(&key(Kind::ConfigMap, "x-bootstrap"));
            }
            Action::WipeStatus(part) => world.wipe_status(part),
            Action::Password(text, with_digest) => world.set_password(*text, *with_digest),
            Action::BlockServers(is_blocked) => world.servers_unreachable = *is_blocked,
            Action::FailRead(read, true) => {
                world.failing_reads.insert(*read);
            }
            Action::FailRead(read, false) => {
                world.failing_reads.remove(read);
            }
            edit => edit_spec(world, edit),
        }
        self.assert_invariants();
    }

    /// Deletes an object, unless it holds the last copy of the last good revision, which could not
    /// be reconstructed.
    fn delete_object(&mut self, key: &ObjectKey) {
        let world = &mut self.world;
        let lost = world.objects.remove(key).unwrap();
        if key.name == "x-members" {
            self.has_lost_table = true;
            world.leader_moved = None;
        }
        let is_left = |good: &String| {
            let map = names::revision_config_map("x", good);
            world.objects.keys().any(|it| it.name == map)
                || world.live_sets().any(|set| set.template_revision() == Some(good))
        };
        if !world.proven.as_ref().is_none_or(is_left) {
            world.objects.insert(key.clone(), lost);
        }
    }

    fn nth_pod(&self, nth: usize) -> Option<String> {
        self.world.pods.keys().nth(nth).cloned()
    }

    /// Loses a volume, but only if the ensemble has formed and all voters are in sync: no protocol
    /// survives the loss of a majority of the copies.
    ///
    /// No pod may be terminating either. If a volume is lost while another server restarts, both
    /// pods are unavoidably created from the same template.
    fn lose_volume(&mut self, nth: usize) {
        if let Some(pod) = self.nth_pod(nth).filter(|_| self.tolerates_loss_of(1)) {
            self.world.lose_volume(&pod);
        }
    }

    /// Swaps the volumes of two voters, if the ensemble can tolerate the loss of both.
    fn exchange_volumes(&mut self, nth: usize) {
        let voter = |nth| self.nth_pod(nth).filter(|pod| self.world.servers.is_voter(pod));
        if let (Some(one), Some(other), true) =
            (voter(nth), voter(nth + 1), self.tolerates_loss_of(2))
        {
            self.world.exchange_volumes([&one, &other]);
        }
    }

    fn tolerates_loss_of(&self, volumes: usize) -> bool {
        let world = &self.world;
        world.servers.synced(world.now).len() == world.servers.voters()
            && world.pods.values().all(|pod| pod.gone_at.is_none())
            && world.volumes.values().all(|volume| !volume.terminating)
            && world.status().bootstrapped
            && world.servers.voters() > 2 * volumes
    }

    fn assert_invariants(&self) {
        assert_eq!(self.world.violation, None, "the operator executed an unsafe step");
        assert_eq!(self.world.servers.violation, None, "an acknowledged write was lost");
        let servers = &self.world.servers;
        let is_bad = |(name, pod): &(&String, &WorldPod)| pod.is_bad() && servers.is_voter(name);
        let bad = self.world.pods.iter().filter(is_bad).count();
        // There are no voters after the user has deleted all volumes.
        let voters = servers.voters();
        assert!(
            self.world.proven.is_none() || voters <= 1 || voters - bad >= majority(voters),
            "a majority runs a bad image although a last good revision exists"
        );
    }

    fn has_quorum(&self) -> bool {
        let servers = &self.world.servers;
        servers.synced(self.world.now).len() >= majority(servers.voters())
    }

    /// Follows the operator's advice for unannotated PVCs: deletes them if they hold no writes, and
    /// adopts them otherwise.
    fn resolve_unannotated_volumes(&mut self) {
        if self.world.servers.acknowledged == 0 {
            self.world.volumes.clear();
            self.world.servers.lose_all_volumes();
        } else {
            self.match_spec_to_volumes();
        }
        for volume in self.world.volumes.values_mut() {
            volume.ensemble_id = Some("cluster-1".to_owned());
        }
    }

    /// Sets the zones and voters to match the existing volumes. If some volumes were never created,
    /// the user is assumed to know the remaining zones.
    fn match_spec_to_volumes(&mut self) {
        let pods: BTreeSet<&str> =
            self.world.volumes.keys().filter_map(|it| names::pod(it)).collect();
        let mut zones: BTreeSet<String> =
            pods.iter().filter_map(|pod| names::zone("x", pod).flatten()).collect();
        let voters = i32::try_from(pods.len()).unwrap() | 1;
        let others = ["c", "b", "a"].map(str::to_owned).into_iter();
        let others: Vec<_> = others.filter(|zone| !zones.contains(zone)).collect();
        if voters > 1 && !zones.is_empty() {
            zones.extend(others.into_iter().take(3_usize.saturating_sub(zones.len())));
        }
        self.world.set_zones(&zones.iter().map(String::as_str).collect::<Vec<_>>());
        self.world.edit(|spec| spec.replicas = voters);
    }

    /// Runs the operator for `seconds`, with a reconcile every five seconds.
    pub(crate) fn run_for(&mut self, seconds: i64) {
        let end = self.world.now + seconds;
        while self.world.now < end {
            self.world.reconcile(usize::MAX);
            self.assert_invariants();
            self.world.advance(5);
        }
    }

    /// Sets a valid spec, clears all faults, and runs the operator to steady state while following
    /// its advice.
    pub(crate) fn converge(&mut self) {
        self.world.servers_unreachable = false;
        self.world.failing_reads.clear();
        self.world.edit(|spec| {
            spec.image.tag = Some("final".to_owned());
            spec.rollout.paused = false;
            spec.maintenance = Maintenance::default();
        });
        let end = self.world.now + CONVERGE_SECONDS;
        let (mut quiet, mut pause) = (0, 5);
        while self.world.now < end && quiet < QUIET_RECONCILES {
            let before = self.world.cluster.status.clone();
            let (plan, _) = self.world.reconcile(usize::MAX);
            assert_explains_waiting(&plan);
            self.assert_invariants();
            let waits_for = |reason| plan.report.waits.iter().any(|wait| wait.reason == reason);
            let advises = |what| plan.report.waits.iter().any(|wait| wait.message.contains(what));
            let class = self.world.cluster.spec.storage.data.claim.storage_class_name.as_deref();
            let wants_missing_class = class.is_some_and(|class| class.starts_with("no-"));
            let mut pool_waits = self.world.observed.0.pools.iter().flat_map(|pool| &pool.waits);
            if advises("if there is none of that name, create it")
                || advises("no volume was provisioned")
                || pool_waits.any(|wait| wait.message.contains("storage class no-"))
                || (wants_missing_class && advises("is waiting for a volume of storage class"))
            {
                self.world.create_classes();
            }
            if waits_for(Reason::UnmarkedVolumes) {
                self.resolve_unannotated_volumes();
            }
            if advises("the only voter has the only copy") {
                let claim = names::volume_claim(&plan.report.servers[0].member.pod);
                let class = self.world.volumes[&claim].storage_class.clone();
                self.world.edit(|spec| spec.storage.data.claim.storage_class_name = class);
            }
            if advises("spec.storage.log") {
                let has_log = self.world.volumes.contains_key(&names::log_claim("x-0"));
                self.apply(&Action::Log(has_log));
            }
            if advises("storageClassName is ignored") {
                let set = self.world.live_sets().next();
                let claim = set.and_then(|set| stateful_set::claim(&set, names::DATA_VOLUME));
                if let Some(claim) = claim {
                    self.world.edit(|spec| {
                        spec.storage.data.claim.storage_class_name = claim.storage_class_name;
                    });
                }
            }
            // The backoff between leadership transfers can exceed the remaining time.
            if waits_for(Reason::LeaderElsewhere) && self.world.now > end - PAUSE_SECONDS_MAX * 10 {
                self.world.edit(|spec| {
                    spec.preferred_leader_zones =
                        spec.zones.iter().map(|zone| zone.name.clone()).collect();
                });
            }
            let same = plan.steps.is_empty() && before == self.world.cluster.status;
            let (observed, _) = &self.world.observed;
            let are_pools_healthy = observed.pools.iter().all(|pool| pool.waits.is_empty());
            let same = same && observed.steps.is_empty();
            let is_quiet = same && plan.report.waits.is_empty() && are_pools_healthy;
            let is_quiet = is_quiet && self.world.stall().is_none();
            quiet = if is_quiet { quiet + 1 } else { 0 };
            // Reconcile less often while nothing changes, to save test time.
            pause = if same { PAUSE_SECONDS_MAX.min(pause * 2) } else { 5 };
            self.world.advance(pause);
        }
    }
}

/// Whether CRD validation rejects a change of the log volume, or of a single voter's storage class.
fn is_storage_fixed(world: &World) -> bool {
    world.status().bootstrapped && !world.status().storage_refused
}

/// Applies an action that edits the spec of the ensemble or of a pool.
fn edit_spec(world: &mut World, edit: &Action) {
    match edit {
        // CRD validation requires at least one voter per zone.
        Action::Voters(voters)
            if usize::try_from(*voters).unwrap() < world.cluster.spec.zones.len() => {}
        Action::Voters(voters) => world.edit(|spec| spec.replicas = *voters),
        Action::Zones(names) => {
            let voters = usize::try_from(world.cluster.spec.replicas).unwrap();
            if voters >= names.len() {
                world.set_zones(names);
            }
        }
        Action::LeaderZone(name) => world.edit(|spec| {
            let named = spec.zones.iter().filter(|zone| zone.name == *name);
            spec.preferred_leader_zones = named.map(|zone| zone.name.clone()).collect();
        }),
        Action::Pool(replicas, zones) => world.set_pool("reads", *replicas, zones),
        Action::DeletePool => world.delete_pool("reads"),
        Action::Paused(paused) => world.edit(|spec| spec.rollout.paused = *paused),
        Action::Grow(size) => world.edit(|spec| {
            let now: u16 = spec.storage.data.claim.size.trim_end_matches("Gi").parse().unwrap();
            spec.storage.data.claim.size = format!("{}Gi", now.max(*size));
        }),
        Action::Nonce(nonce) => {
            world.edit(|spec| spec.rollout.restart_nonce = nonce.to_string());
        }
        Action::Image(0) => world.edit(|spec| spec.image.tag = Some("bad".to_owned())),
        Action::Image(1) => world.edit(|spec| spec.image.tag = Some("nosync".to_owned())),
        Action::Image(tag) => world.edit(|spec| spec.image.tag = Some(format!("v{tag}"))),
        Action::Tick(tick) => world.edit(|spec| {
            spec.config.insert("tickTime".to_owned(), ConfigValue(tick.to_string()));
        }),
        Action::Log(_) if is_storage_fixed(world) => {}
        Action::Class(_) if is_storage_fixed(world) && world.cluster.spec.replicas == 1 => {}
        Action::PoolClass(class) => world.set_pool_class("reads", class),
        Action::Log(wanted) => world.edit(|spec| {
            spec.storage.log = wanted.then(Claim::default);
        }),
        Action::Class(class) => world.edit(|spec| {
            spec.storage.data.claim.storage_class_name = Some((*class).to_owned());
        }),
        Action::Maintain(mode) => world.edit(|spec| {
            spec.maintenance.paused = *mode == Mode::Paused;
            spec.maintenance.stopped = *mode == Mode::Stopped;
        }),
        Action::Fence(nth) => {
            let pod = world.pods.keys().nth(*nth).cloned().unwrap_or_default();
            world.edit(|spec| spec.maintenance.fenced = pod);
        }
        other => unreachable!("{other:?} is not a spec edit"),
    }
}

/// Asserts that the ensemble matches the spec and the plan is empty.
pub(crate) fn assert_converged(scenario: &mut Scenario) -> Result<(), TestCaseError> {
    let (plan, _) = scenario.world.reconcile(usize::MAX);
    prop_assert_eq!(&plan.steps, &vec![], "{:?}", plan.report);
    prop_assert_eq!(&plan.report.waits, &vec![]);
    let status = scenario.world.status();
    let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap();
    prop_assert_eq!(&ready.status, "True", "{}", ready.message);
    prop_assert!(status.bootstrapped);
    let leader = names::zone("x", scenario.world.servers.leader.as_ref().unwrap()).flatten();
    let wanted = &scenario.world.cluster.spec.preferred_leader_zones;
    prop_assert!(wanted.is_empty() || wanted.contains(&leader.unwrap()), "{wanted:?}");
    let desired = usize::try_from(scenario.world.cluster.spec.replicas).unwrap();
    prop_assert_eq!(scenario.world.servers.voters(), desired);
    let observers = scenario.world.pools.values().map(|pool| pool.spec.replicas).sum::<i32>();
    let observers = usize::try_from(observers).unwrap();
    prop_assert_eq!(scenario.world.pods.len(), desired + observers);
    // An observer that had no PVC yet when its pool and the members ConfigMap were deleted cannot
    // be tracked. It stays in the configuration, where it is harmless.
    let named = scenario.world.servers.observers.len();
    prop_assert!(named == observers || (named > observers && scenario.has_lost_table), "{named}");
    for pool in scenario.world.pools.values() {
        let ready = &pool.status.as_ref().unwrap().conditions[0];
        prop_assert_eq!(&ready.status, "True", "{}", ready.message);
    }
    for (name, pod) in &scenario.world.pods {
        let set =
            &scenario.world.objects[&key(Kind::StatefulSet, name.rsplit_once('-').unwrap().0)];
        let request = restarted_at(&set["spec"]);
        prop_assert!(request.is_none() || request == pod.restarted_at, "{name} was not restarted");
    }
    prop_assert!(scenario.world.objects.keys().all(|key| key.kind != Kind::Job), "a probe is left");
    let images: Vec<_> = scenario.world.pods.values().map(|pod| pod.image.as_str()).collect();
    prop_assert!(images.iter().all(|image| image.ends_with(":final")), "{images:?}");
    Ok(())
}

/// Asserts that a plan for an unhealthy or outdated ensemble has a step or a wait.
fn assert_explains_waiting(plan: &Plan) {
    let is_healthy = plan.report.servers.iter().all(Server::is_up)
        && plan.report.view.leader_view().is_some()
        && plan.report.rollout.stale.is_empty();
    assert!(
        is_healthy || !plan.steps.is_empty() || !plan.report.waits.is_empty(),
        "the plan has neither a step nor a wait: {:?}",
        plan.report
    );
}

/// Rolls out a bad image to a healthy ensemble, injects `faults`, and asserts that the quorum
/// returns.
pub(crate) fn try_bad_image(voters: i32, image: u8, faults: &[Action]) {
    let mut scenario = Scenario::new(voters);
    scenario.run_for(60);
    assert!(scenario.world.proven.is_some());
    scenario.apply(&Action::Image(image));
    scenario.run_for(15);
    for fault in faults {
        scenario.apply(fault);
    }
    scenario.world.servers_unreachable = false;
    scenario.world.failing_reads.clear();
    scenario.world.edit(|spec| spec.maintenance = Maintenance::default());
    let end = scenario.world.now + CONVERGE_SECONDS;
    while !scenario.has_quorum() && scenario.world.now < end {
        scenario.run_for(5);
    }
    assert!(scenario.has_quorum(), "the quorum did not return");
}

pub(crate) fn voters() -> impl Strategy<Value = i32> {
    prop_oneof![1 => Just(1), 4 => Just(3), 2 => Just(5)]
}

/// Proptest replays every saved seed of this file for each property. It does so only if
/// `PROPTEST_CASES` asks for a longer run, as the stages `histories` and `histories_long` do.
pub(crate) fn settings() -> ProptestConfig {
    let mut settings = ProptestConfig::with_cases(8);
    if std::env::var_os("PROPTEST_CASES").is_none() {
        settings.failure_persistence = None;
    }
    settings
}

proptest! {
    #![proptest_config(settings())]

    /// After every action, checks that the quorum and the data are safe and that bootstrap happens
    /// once, even with partly executed plans and stale observations. After the last action, checks
    /// that the ensemble converges to an empty plan.
    #[test]
    fn random_actions_lose_no_writes_and_converge(
        voters in voters(),
        actions in prop::collection::vec(any_action(), 1..80),
    ) {
        let mut scenario = Scenario::new(voters);
        for action in &actions {
            scenario.apply(action);
        }
        scenario.converge();
        assert_converged(&mut scenario)?;
    }

    /// Checks safety and convergence when the spec is edited, or the bootstrap ConfigMap is
    /// deleted, during bootstrap.
    #[test]
    fn bootstrap_under_random_actions_completes_and_keeps_writes(
        actions in prop::collection::vec(bootstrap_action(), 1..40),
    ) {
        let mut scenario = Scenario::new(1);
        for action in &actions {
            scenario.apply(action);
        }
        scenario.apply(&Action::Class("fast"));
        scenario.converge();
        assert_converged(&mut scenario)?;
    }

    /// A rollout of an image that does not start or serve takes down only one server, whatever else
    /// fails. Lost pods are recreated on the last good revision, so the quorum returns.
    #[test]
    fn bad_image_never_reaches_a_majority(
        voters in prop_oneof![Just(3), Just(5)],
        image in 0..2_u8,
        faults in prop::collection::vec(rollout_fault(), 20..80),
    ) {
        try_bad_image(voters, image, &faults);
    }

    /// A change of the storage class loses no write, whatever else fails, and ends with every
    /// server on volumes of the last class in its spec.
    #[test]
    fn class_change_loses_no_writes_and_moves_every_volume(
        voters in prop_oneof![Just(3), Just(5)],
        faults in prop::collection::vec(class_change_fault(), 20..120),
    ) {
        let mut scenario = Scenario::new(voters);
        scenario.apply(&Action::Pool(2, &[]));
        scenario.run_for(60);
        scenario.apply(&Action::Class("slow"));
        faults.iter().for_each(|fault| scenario.apply(fault));
        scenario.apply(&Action::Class("last"));
        scenario.apply(&Action::PoolClass("last"));
        scenario.converge();
        assert_converged(&mut scenario)?;
        for pod in scenario.world.pods.keys() {
            let class = &scenario.world.volumes[&names::volume_claim(pod)].storage_class;
            prop_assert_eq!(class.as_deref(), Some("last"), "{}", pod);
        }
    }

    /// A bad image that is set during bootstrap reaches no majority once the operator has recorded
    /// a last good revision.
    #[test]
    fn bad_image_set_during_bootstrap_reaches_no_majority_once_a_revision_is_good(
        voters in prop_oneof![Just(3), Just(5)],
        image in 0..2_u8,
        actions in prop::collection::vec(first_start_action(), 4..14),
    ) {
        let mut scenario = Scenario::new(voters);
        let begun = [Action::Reconcile(usize::MAX), Action::Image(image)];
        begun.iter().chain(&actions).for_each(|action| scenario.apply(action));
        scenario.run_for(10);
    }

    /// The same inputs produce the same plan, and a reconcile in steady state changes nothing, not
    /// even the status.
    #[test]
    fn planning_is_deterministic_and_idempotent(
        voters in voters(),
        actions in prop::collection::vec(any_action(), 1..40),
    ) {
        let mut scenario = Scenario::new(voters);
        for action in &actions {
            scenario.apply(action);
        }
        let inventory = scenario.world.inventory();
        let desired = scenario.world.desired();
        let (memory, clock) = (scenario.world.memory.clone(), scenario.world.clock());
        let planned = || plan(&desired, &inventory, &memory, clock);
        prop_assert_eq!(planned(), planned());
        scenario.converge();
        scenario.world.reconcile(usize::MAX);
        let before = scenario.world.status();
        scenario.world.events.clear();
        scenario.world.advance(30);
        scenario.world.reconcile(usize::MAX);
        prop_assert_eq!(scenario.world.status(), before.clone());
        prop_assert_eq!(&scenario.world.events, &Vec::<String>::new());
        // A restarted operator changes no status and emits no events either.
        scenario.world.memory = Memory::default();
        for _ in 0..QUIET_RECONCILES {
            scenario.world.reconcile(usize::MAX);
            prop_assert_eq!(scenario.world.status(), before.clone());
            scenario.world.advance(5);
        }
        prop_assert_eq!(&scenario.world.events, &Vec::<String>::new());
    }
}

/// Replays a sequence that a property test found, and prints a trace.
pub(crate) fn replay(voters: i32, actions: &[Action]) {
    let mut scenario = Scenario::new(voters);
    scenario.world.is_traced = true;
    for action in actions {
        println!("{action:?}");
        scenario.apply(action);
    }
    scenario.converge();
    assert_converged(&mut scenario).unwrap();
}
