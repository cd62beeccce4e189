//! Properties: what is true whatever users, machines and the operator itself do, in any order.

use std::collections::BTreeSet;
use std::sync::Arc;

use planner::crd::spec::{Claim, ConfigValue, Maintenance, Mode};
use planner::inventory::{Inventory, Kind, ObjectKey};
use planner::memory::Memory;
use planner::names;
use planner::objects::stateful_set;
use planner::plan::{Plan, plan};
use planner::quorum::majority;
use planner::revision::template_revision;
use planner::server::Server;
use planner::words::Reason;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::happenings::{Happening, beginning, first_seconds, happening, mishap};
use crate::world::{World, WorldPod, key};

/// Seconds in which everything must come right once nothing new happens: the longest is a server
/// that does not come back, then a halted rollout that a new spec resumes, then a whole rollout.
const CALM_SECONDS: i64 = 1200;

/// Looks in a row that find nothing to do, after which the world is at rest.
const QUIET_LOOKS: u32 = 5;

/// Between two looks while nothing changes.
const PAUSE_SECONDS_MAX: i64 = 30;

/// A world in which things happen.
pub(crate) struct Story {
    pub(crate) world: World,
    old_look: Option<(Inventory, Memory)>,
    has_lost_table: bool,
}

impl Story {
    pub(crate) fn new(voters: i32) -> Self {
        let zones = json!([{ "name": "a" }, { "name": "b" }, { "name": "c" }]);
        let zones = if voters == 1 { json!([]) } else { zones };
        // Some have their logs on volumes of their own.
        let storage = if voters == 5 { json!({ "log": { "size": "2Gi" } }) } else { json!({}) };
        let spec = json!({ "replicas": voters, "zones": zones, "storage": storage });
        let world = World::new(spec);
        Self { world, old_look: None, has_lost_table: false }
    }

    pub(crate) fn happens(&mut self, happening: &Happening) {
        let world = &mut self.world;
        match happening {
            Happening::Pass(seconds) => world.pass(*seconds),
            Happening::Reconcile(limit) => {
                let (plan, _) = world.reconcile(*limit);
                says_why(&plan);
            }
            Happening::Look => {
                self.old_look = Some((world.inventory(), world.memory.clone()));
            }
            Happening::ActOnOldLook => {
                if let Some((inventory, memory)) = self.old_look.take() {
                    world.reconcile_with(&inventory, &memory, usize::MAX);
                }
            }
            Happening::ActOnMixedLook(seconds, early) => {
                let (inventory, memory) = (world.slow_look(*seconds, early), world.memory.clone());
                world.reconcile_with(&inventory, &memory, usize::MAX);
            }
            Happening::ExchangeVolumes(nth) => self.exchange_volumes(*nth),
            Happening::RestartOperator => world.memory = Memory::default(),
            Happening::Crash(nth, seconds) => {
                if let Some(pod) = self.nth_pod(*nth) {
                    self.world.crash_for(&pod, *seconds);
                }
            }
            Happening::Depose => world.servers.depose(),
            Happening::Delete(nth) => {
                if let Some(pod) = self.nth_pod(*nth).filter(|pod| !self.world.is_exposed(pod)) {
                    self.world.terminate(&pod);
                }
            }
            Happening::LoseVolume(nth) => self.lose_volume(*nth),
            Happening::Forget(nth) => {
                let record = key(Kind::ConfigMap, "x-bootstrap");
                // While an ensemble is founded, only its record tells whether it is.
                let may = |key: &&ObjectKey| **key != record || world.status().bootstrapped;
                if let Some(lost) = world.objects.keys().filter(may).nth(*nth).cloned() {
                    self.forget(&lost);
                }
            }
            Happening::ForgetRecord => {
                world.objects.remove(&key(Kind::ConfigMap, "x-bootstrap"));
            }
            Happening::Wipe(part) => world.wipe_status(part),
            Happening::Password(text, with_digest) => world.set_password(*text, *with_digest),
            Happening::Blind(blind) => world.blind = *blind,
            Happening::Hide(read, true) => {
                world.hidden.insert(*read);
            }
            Happening::Hide(read, false) => {
                world.hidden.remove(read);
            }
            edit => ask(world, edit),
        }
        self.nothing_went_wrong();
    }

    /// Deletes an object, unless nothing would be left of the revision that was good last: nobody
    /// could say what it was.
    fn forget(&mut self, key: &ObjectKey) {
        let world = &mut self.world;
        let lost = world.objects.remove(key).unwrap();
        if key.name == "x-members" {
            self.has_lost_table = true;
            world.leader_moved = None;
        }
        let is_left = |good: &String| {
            let map = names::revision_config_map("x", good);
            let makes = |live: &Arc<Value>| template_revision(live) == Some(good);
            world.objects.keys().any(|it| it.name == map) || world.objects.values().any(makes)
        };
        if !world.proven.as_ref().is_none_or(is_left) {
            world.objects.insert(key.clone(), lost);
        }
    }

    fn nth_pod(&self, nth: usize) -> Option<String> {
        self.world.pods.keys().nth(nth).cloned()
    }

    /// A volume is lost only when all the others are whole and in step, and the ensemble is formed:
    /// no protocol survives the loss of a majority of the copies. Nor is there an answer when it is
    /// lost in the second in which another server is restarted: both pods are then made from the
    /// one template.
    fn lose_volume(&mut self, nth: usize) {
        if let Some(pod) = self.nth_pod(nth).filter(|_| self.bears_loss_of(1)) {
            self.world.lose_volume(&pod);
        }
    }

    /// The same for two at once.
    fn exchange_volumes(&mut self, nth: usize) {
        let voter = |nth| self.nth_pod(nth).filter(|pod| self.world.servers.is_voter(pod));
        if let (Some(one), Some(other), true) = (voter(nth), voter(nth + 1), self.bears_loss_of(2))
        {
            self.world.exchange_volumes([&one, &other]);
        }
    }

    fn bears_loss_of(&self, volumes: usize) -> bool {
        let world = &self.world;
        world.servers.synced(world.now).len() == world.servers.voters()
            && world.pods.values().all(|pod| pod.gone_at.is_none())
            && world.status().bootstrapped
            && world.servers.voters() > 2 * volumes
    }

    fn nothing_went_wrong(&self) {
        assert_eq!(self.world.violation, None, "the operator did harm");
        assert_eq!(self.world.servers.lost, None, "an acknowledged write was lost");
        let servers = &self.world.servers;
        let is_bad = |(name, pod): &(&String, &WorldPod)| pod.is_bad() && servers.is_voter(name);
        let bad = self.world.pods.iter().filter(is_bad).count();
        // There are none when the user has given all volumes up.
        let voters = servers.voters();
        assert!(
            self.world.proven.is_none() || voters <= 1 || voters - bad >= majority(voters),
            "a majority is on an image that does not serve, though another was good"
        );
    }

    fn has_quorum(&self) -> bool {
        let servers = &self.world.servers;
        servers.synced(self.world.now).len() >= majority(servers.voters())
    }

    /// The user does one of the two things that the operator advises.
    fn decide_about_volumes(&mut self) {
        if self.world.servers.acknowledged == 0 {
            self.world.volumes.clear();
            self.world.servers.lose_all_volumes();
        } else {
            self.ask_for_those_with_volumes();
        }
        for volume in self.world.volumes.values_mut() {
            volume.ensemble_id = Some("cluster-1".to_owned());
        }
    }

    /// The user asks for the zones and voters that there are volumes of. Where some were never
    /// made, he knows which zones the others were to be in.
    fn ask_for_those_with_volumes(&mut self) {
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
        self.world.ask_for_zones(&zones.iter().map(String::as_str).collect::<Vec<_>>());
        self.world.edit(|spec| spec.replicas = voters);
    }

    /// The operator looks every five seconds.
    pub(crate) fn look_for(&mut self, seconds: i64) {
        let end = self.world.now + seconds;
        while self.world.now < end {
            self.world.reconcile(usize::MAX);
            self.nothing_went_wrong();
            self.world.pass(5);
        }
    }

    /// The user settles on a good spec, the machines work, the operator looks.
    fn calm(&mut self) {
        self.world.blind = false;
        self.world.hidden.clear();
        self.world.edit(|spec| {
            spec.image.tag = Some("final".to_owned());
            spec.rollout.paused = false;
            spec.maintenance = Maintenance::default();
        });
        let end = self.world.now + CALM_SECONDS;
        let (mut quiet, mut pause) = (0, 5);
        while self.world.now < end && quiet < QUIET_LOOKS {
            let before = self.world.cluster.status.clone();
            let (plan, _) = self.world.reconcile(usize::MAX);
            says_why(&plan);
            self.nothing_went_wrong();
            let waits_for = |reason| plan.report.waits.iter().any(|wait| wait.reason == reason);
            let advises = |what| plan.report.waits.iter().any(|wait| wait.sentence.contains(what));
            if advises("if there is none of that name, create it") {
                self.world.create_classes();
            }
            if waits_for(Reason::UnmarkedVolumes) {
                self.decide_about_volumes();
            }
            if waits_for(Reason::StorageElsewhere) {
                let has_log = self.world.volumes.contains_key(&names::log_claim("x-0"));
                self.happens(&Happening::Log(has_log));
            }
            if advises("storageClassName is not followed") {
                let sets = |(key, _): &(&ObjectKey, &Arc<Value>)| key.kind == Kind::StatefulSet;
                let set = self.world.objects.iter().find(sets).map(|(_, set)| set.clone());
                let claim = set.and_then(|set| stateful_set::claim(&set, names::DATA_VOLUME));
                if let Some(claim) = claim {
                    self.world.edit(|spec| {
                        spec.storage.data.claim.storage_class_name = claim.storage_class_name;
                    });
                }
            }
            // Leadership that did not stay is left where it is for long.
            if waits_for(Reason::LeaderElsewhere) && self.world.now > end - PAUSE_SECONDS_MAX * 10 {
                self.world.edit(|spec| spec.preferred_leader_zones.clear());
            }
            let same = plan.steps.is_empty() && before == self.world.cluster.status;
            let (observed, _) = &self.world.observed;
            let are_pools_well = observed.pools.iter().all(|found| found.waits.is_empty());
            let same = same && observed.steps.is_empty();
            let is_quiet = same && plan.report.waits.is_empty() && are_pools_well;
            let is_quiet = is_quiet && self.world.stall().is_none();
            quiet = if is_quiet { quiet + 1 } else { 0 };
            // Nothing is lost by looking seldom while nothing changes.
            pause = if same { PAUSE_SECONDS_MAX.min(pause * 2) } else { 5 };
            self.world.pass(pause);
        }
    }
}

/// The user asks for other servers or volumes.
fn ask(world: &mut World, edit: &Happening) {
    match edit {
        // Each zone needs a voter, and one of three may be lost only if there are three.
        Happening::Voters(voters)
            if usize::try_from(*voters).unwrap() < world.cluster.spec.zones.len() => {}
        Happening::Voters(voters) => world.edit(|spec| spec.replicas = *voters),
        Happening::Zones(names) => {
            let voters = usize::try_from(world.cluster.spec.replicas).unwrap();
            if voters >= names.len() {
                world.ask_for_zones(names);
            }
        }
        Happening::LeaderZone(name) => world.edit(|spec| {
            let named = spec.zones.iter().filter(|zone| zone.name == *name);
            spec.preferred_leader_zones = named.map(|zone| zone.name.clone()).collect();
        }),
        Happening::Pool(replicas, zones) => world.ask_for_pool("reads", *replicas, zones),
        Happening::DeletePool => world.delete_pool("reads"),
        Happening::Paused(paused) => world.edit(|spec| spec.rollout.paused = *paused),
        Happening::Grow(size) => world.edit(|spec| {
            let now: u16 = spec.storage.data.claim.size.trim_end_matches("Gi").parse().unwrap();
            spec.storage.data.claim.size = format!("{}Gi", now.max(*size));
        }),
        Happening::Nonce(nonce) => {
            world.edit(|spec| spec.rollout.restart_nonce = nonce.to_string());
        }
        Happening::Image(0) => world.edit(|spec| spec.image.tag = Some("bad".to_owned())),
        Happening::Image(1) => world.edit(|spec| spec.image.tag = Some("deaf".to_owned())),
        Happening::Image(tag) => world.edit(|spec| spec.image.tag = Some(format!("v{tag}"))),
        Happening::Tick(tick) => world.edit(|spec| {
            spec.config.insert("tickTime".to_owned(), ConfigValue(tick.to_string()));
        }),
        // The API server takes neither once the status says that the ensemble has formed.
        Happening::Log(_) | Happening::Class(_)
            if world.status().bootstrapped && !world.status().storage_refused => {}
        Happening::Log(wanted) => world.edit(|spec| {
            spec.storage.log = wanted.then(Claim::default);
        }),
        Happening::Class(class) => world.edit(|spec| {
            spec.storage.data.claim.storage_class_name = Some((*class).to_owned());
        }),
        Happening::Maintain(mode) => world.edit(|spec| {
            spec.maintenance.paused = *mode == Mode::Paused;
            spec.maintenance.stopped = *mode == Mode::Stopped;
        }),
        Happening::Fence(nth) => {
            let pod = world.pods.keys().nth(*nth).cloned().unwrap_or_default();
            world.edit(|spec| spec.maintenance.fenced = pod);
        }
        other => unreachable!("{other:?} is no edit"),
    }
}

/// All is as the spec asks, and nothing is left to do.
fn came_right(story: &mut Story) -> Result<(), TestCaseError> {
    let (plan, _) = story.world.reconcile(usize::MAX);
    prop_assert_eq!(&plan.steps, &vec![], "{:?}", plan.report);
    prop_assert_eq!(&plan.report.waits, &vec![]);
    let status = story.world.status();
    let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap();
    prop_assert_eq!(&ready.status, "True", "{}", ready.message);
    prop_assert!(status.bootstrapped);
    let leader = names::zone("x", story.world.servers.leader.as_ref().unwrap()).flatten();
    let wanted = &story.world.cluster.spec.preferred_leader_zones;
    prop_assert!(wanted.is_empty() || wanted.contains(&leader.unwrap()), "{wanted:?}");
    let asked = usize::try_from(story.world.cluster.spec.replicas).unwrap();
    prop_assert_eq!(story.world.servers.voters(), asked);
    let observers = story.world.pools.values().map(|pool| pool.spec.replicas).sum::<i32>();
    let observers = usize::try_from(observers).unwrap();
    prop_assert_eq!(story.world.pods.len(), asked + observers);
    // One that had no volume yet when its pool and the table went is known to nobody. It stays
    // named in the configuration, where it counts for nothing.
    let named = story.world.servers.observers.len();
    prop_assert!(named == observers || (named > observers && story.has_lost_table), "{named}");
    for pool in story.world.pools.values() {
        let ready = &pool.status.as_ref().unwrap().conditions[0];
        prop_assert_eq!(&ready.status, "True", "{}", ready.message);
    }
    let images: Vec<_> = story.world.pods.values().map(|pod| pod.image.as_str()).collect();
    prop_assert!(images.iter().all(|image| image.ends_with(":final")), "{images:?}");
    Ok(())
}

/// A plan that does nothing short of the goal says why.
fn says_why(plan: &Plan) {
    let well = plan.report.servers.iter().all(Server::is_up)
        && plan.report.view.led().is_some()
        && plan.report.rolling.stale.is_empty();
    assert!(
        well || !plan.steps.is_empty() || !plan.report.waits.is_empty(),
        "nothing is done, and nobody is told why: {:?}",
        plan.report
    );
}

/// Has an ensemble that is well try an image that does not serve; its quorum comes back.
pub(crate) fn try_bad_image(voters: i32, image: u8, mishaps: &[Happening]) {
    let mut story = Story::new(voters);
    story.look_for(60);
    assert!(story.world.proven.is_some());
    story.happens(&Happening::Image(image));
    story.look_for(15);
    for mishap in mishaps {
        story.happens(mishap);
    }
    story.world.blind = false;
    story.world.hidden.clear();
    story.world.edit(|spec| spec.maintenance = Maintenance::default());
    let end = story.world.now + CALM_SECONDS;
    while !story.has_quorum() && story.world.now < end {
        story.look_for(5);
    }
    assert!(story.has_quorum(), "the quorum does not come back");
}

pub(crate) fn voters() -> impl Strategy<Value = i32> {
    prop_oneof![1 => Just(1), 4 => Just(3), 2 => Just(5)]
}

proptest! {
    // `e2e/check histories` makes it twelve thousand histories.
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// Quorum, data, founding once, idempotent prefixes, staleness: checked after every happening.
    /// Stability: once nothing new happens, the world comes right and the plan is empty.
    #[test]
    fn whatever_happens_nothing_is_lost_and_all_comes_right_in_the_end(
        voters in voters(),
        happenings in prop::collection::vec(happening(), 1..80),
    ) {
        let mut story = Story::new(voters);
        for happening in &happenings {
            story.happens(happening);
        }
        story.calm();
        came_right(&mut story)?;
    }

    /// The same while the spec is still being found, and the record of the ensemble may vanish.
    #[test]
    fn whatever_happens_while_it_is_founded_an_ensemble_forms_and_keeps_what_was_written(
        happenings in prop::collection::vec(beginning(), 1..40),
    ) {
        let mut story = Story::new(1);
        for happening in &happenings {
            story.happens(happening);
        }
        story.happens(&Happening::Class("fast"));
        story.calm();
        came_right(&mut story)?;
    }

    /// A rollout to an image that does not run, or does not serve, costs one server, whatever fails
    /// meanwhile: a server that is lost comes back on the revision that was good, and a quorum
    /// comes back with it.
    #[test]
    fn an_image_that_does_not_serve_never_reaches_a_majority(
        voters in prop_oneof![Just(3), Just(5)],
        image in 0..2_u8,
        mishaps in prop::collection::vec(mishap(), 20..80),
    ) {
        try_bad_image(voters, image, &mishaps);
    }

    /// Once the operator has said that a revision is good, whatever it was asked before.
    #[test]
    fn an_image_of_the_first_seconds_reaches_no_majority_once_another_is_good(
        voters in prop_oneof![Just(3), Just(5)],
        image in 0..2_u8,
        happenings in prop::collection::vec(first_seconds(), 4..14),
    ) {
        let mut story = Story::new(voters);
        let begun = [Happening::Reconcile(usize::MAX), Happening::Image(image)];
        begun.iter().chain(&happenings).for_each(|happening| story.happens(happening));
        story.look_for(10);
    }

    /// The same inputs give the same plan, and looking twice changes nothing, the status included.
    #[test]
    fn planning_is_deterministic_and_looking_again_changes_nothing(
        voters in voters(),
        happenings in prop::collection::vec(happening(), 1..40),
    ) {
        let mut story = Story::new(voters);
        for happening in &happenings {
            story.happens(happening);
        }
        let inventory = story.world.inventory();
        let desired = story.world.desired();
        let (memory, clock) = (story.world.memory.clone(), story.world.clock());
        let planned = || plan(&desired, &inventory, &memory, clock);
        prop_assert_eq!(planned(), planned());
        story.calm();
        story.world.reconcile(usize::MAX);
        let before = story.world.status();
        story.world.told.clear();
        story.world.pass(30);
        story.world.reconcile(usize::MAX);
        prop_assert_eq!(story.world.status(), before.clone());
        prop_assert_eq!(&story.world.told, &Vec::<String>::new());
        // Nor has an operator anything new to say that has just started.
        story.world.memory = Memory::default();
        for _ in 0..QUIET_LOOKS {
            story.world.reconcile(usize::MAX);
            prop_assert_eq!(story.world.status(), before.clone());
            story.world.pass(5);
        }
        prop_assert_eq!(&story.world.told, &Vec::<String>::new());
    }
}

/// Tells a history that a property has found.
pub(crate) fn replay(voters: i32, happenings: &[Happening]) {
    let mut story = Story::new(voters);
    story.world.is_traced = true;
    for happening in happenings {
        println!("{happening:?}");
        story.happens(happening);
    }
    story.calm();
    came_right(&mut story).unwrap();
}
