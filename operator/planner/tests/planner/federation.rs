//! Several modelled Kubernetes clusters, each with its own operator, whose servers form one
//! ensemble.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::swap;

use planner::crd::spec::ZabClusterSpec;
use planner::model::quorum::majority;
use planner::observed::inventory::{BootstrapPermission, Kind};
use planner::observed::memory::Memory;
use planner::outcome::Outcome;
use planner::plan::plan;
use planner::stored::sites_json::SharedState;
use serde_json::{Value, json};

use crate::world::copies::VolumeBackup;
use crate::world::ensemble::Servers;
use crate::world::{World, key};

/// The names of the sites. Site `c` is a tie-breaker.
pub(crate) const SITES: [&str; 4] = ["a", "b", "c", "d"];

/// Returns the part of a spec that lists the first sites, with these numbers of voters. A site with
/// none is draining.
pub(crate) fn layout(voters: &[u8], primary: &str) -> Value {
    let sites = SITES.iter().zip(voters).zip(1..).map(|((name, voters), number)| {
        json!({
            "name": name, "voters": voters.max(&1), "firstServerId": 10 * number + 1,
            "tieBreaker": *name == "c", "state": if *voters == 0 { "Draining" } else { "Active" },
            "services": { "hostPattern": "{pod}.example.com" },
        })
    });
    json!({
        "sites": Vec::from_iter(sites), "replicas": voters.iter().sum::<u8>(),
        "primarySite": primary, "tls": { "secretName": "tls" }, "auth": { "required": true },
    })
}

/// The Kubernetes clusters. The one that acts borrows the servers.
pub(crate) struct Federation {
    pub(crate) worlds: Vec<World>,
    pub(crate) servers: Servers,
    /// The pods of voters that an operator has restarted, with their UIDs, until they serve again.
    restarted: BTreeMap<String, String>,
    /// The sites whose operators do not run.
    pub(crate) idle: Vec<usize>,
    /// The recorded primary site, and the primary sites that each site's spec has named since.
    named: (Option<String>, BTreeSet<(String, String)>),
}

/// The objects and the volumes of a site at some time.
pub(crate) struct SiteBackup(pub(crate) World, pub(crate) Vec<VolumeBackup>);

impl Federation {
    /// Returns `count` Kubernetes clusters with a newly applied `spec` and the shared Secrets.
    pub(crate) fn new(count: usize, spec: &Value) -> Self {
        let worlds = SITES[..count].iter().map(|site| Self::world(site, spec.clone())).collect();
        let (servers, restarted) = (Servers::default(), BTreeMap::new());
        Self { worlds, servers, restarted, idle: Vec::new(), named: Default::default() }
    }

    fn world(site: &str, spec: Value) -> World {
        let mut world = World::new(spec);
        site.clone_into(&mut world.site);
        world.cluster.metadata.uid = Some(format!("cluster-{site}"));
        world.is_traced = std::env::var_os("TRACE").is_some();
        world.share_secrets();
        world
    }

    /// Runs `action` in the Kubernetes cluster of `site`.
    pub(crate) fn in_site<T>(&mut self, site: usize, action: impl FnOnce(&mut World) -> T) -> T {
        let world = &mut self.worlds[site];
        swap(&mut world.servers, &mut self.servers);
        let result = action(world);
        swap(&mut world.servers, &mut self.servers);
        result
    }

    /// Like [`Self::in_site`], with the current responses of all outside addresses.
    pub(crate) fn observing<T>(&mut self, site: usize, action: impl FnOnce(&mut World) -> T) -> T {
        let all = (0..self.worlds.len()).flat_map(|it| self.in_site(it, |it| it.outside_reports()));
        self.worlds[site].outside = all.collect();
        self.in_site(site, action)
    }

    /// Replaces top-level fields of the spec in `site`.
    pub(crate) fn edit(&mut self, site: usize, fields: &Value) {
        self.worlds[site].edit(|spec| {
            let mut value = json!(spec);
            value.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            *spec = serde_json::from_value::<ZabClusterSpec>(value).unwrap();
        });
    }

    pub(crate) fn edit_all(&mut self, fields: &Value) {
        (0..self.worlds.len()).for_each(|site| self.edit(site, fields));
    }

    pub(crate) fn advance(&mut self, seconds: i64) {
        for _ in 0..seconds {
            (0..self.worlds.len()).for_each(|site| self.in_site(site, World::run_controllers));
            let has_clients = self.worlds.iter().any(|world| world.has_clients);
            self.servers.tick(self.worlds[0].now, has_clients);
            (0..self.worlds.len()).for_each(|site| self.in_site(site, World::run_probes));
            self.check();
        }
    }

    /// Reconciles in `site`, and executes at most `limit` steps.
    pub(crate) fn reconcile(&mut self, site: usize, limit: usize) {
        let (_, outcome) = self.observing(site, |world| world.reconcile(limit));
        self.note_restarts(&outcome);
    }

    /// Lets all operators plan from the same state, and execute one after the other, `gap` seconds
    /// apart. Neither the health gate nor a second observation separates their restarts.
    pub(crate) fn race(&mut self, first: usize, gap: i64) {
        let steps = |world: &mut World| {
            plan(&world.desired(), &world.inventory(), &world.memory, world.clock()).steps
        };
        let count = self.worlds.len();
        let plans: Vec<_> = (0..count).map(|site| self.observing(site, steps)).collect();
        for site in (0..count).map(|it| (first + it) % count) {
            let outcome = self.in_site(site, |world| world.execute_steps(&plans[site], usize::MAX));
            self.note_restarts(&outcome);
            self.advance(gap);
        }
    }

    /// Runs the operators for `seconds`.
    pub(crate) fn run_for(&mut self, seconds: i64) {
        for _ in 0..seconds / 5 {
            for site in 0..self.worlds.len() {
                if !self.idle.contains(&site) {
                    self.reconcile(site, usize::MAX);
                }
            }
            self.advance(5);
        }
    }

    /// Runs the operators until `is_done` is true.
    pub(crate) fn run_until(&mut self, mut is_done: impl FnMut(&Self) -> bool) {
        for _ in 0..400 {
            self.run_for(5);
            if is_done(self) {
                return;
            }
        }
        let state = self.worlds.iter().map(|it| (it.condition("Ready"), it.status().plan));
        panic!("the sites do not get there: {:#?}", Vec::from_iter(state));
    }

    /// Runs the operators until all of them report `Ready` and have nothing to do.
    pub(crate) fn converge(&mut self) {
        let is_ready = |world: &World| {
            world.condition("Ready").is_some_and(|it| it.status == "True")
                && world.status().plan.is_empty()
        };
        let mut quiet = 0;
        self.run_until(|all| {
            let mut running = all.worlds.iter().enumerate().filter(|it| !all.idle.contains(&it.0));
            quiet = if running.all(|(_, world)| is_ready(world)) { quiet + 1 } else { 0 };
            quiet == 4
        });
    }

    /// Deletes the namespace of `site` with its volumes, and applies the same spec again.
    pub(crate) fn wipe(&mut self, site: usize) {
        let old = &self.worlds[site];
        let mut fresh = Self::world(&old.site, json!(old.cluster.spec));
        (fresh.now, fresh.cluster.metadata.uid) = (old.now, Some(old.next_uid()));
        // Kubernetes repeats no resourceVersion or UID, and a restore brings the old ones back.
        fresh.next += old.next;
        old.pods.keys().for_each(|pod| self.servers.stop(pod));
        for claim in old.volumes.keys() {
            self.servers.lose_volume(claim, planner::names::pod(claim).unwrap());
        }
        self.worlds[site] = fresh;
    }

    pub(crate) fn back_up(&mut self, site: usize) -> SiteBackup {
        let volumes =
            |world: &mut World| world.pods.keys().filter_map(|it| world.back_up(it)).collect();
        SiteBackup(self.worlds[site].clone(), self.in_site(site, volumes))
    }

    /// Replaces the namespace of `site` with `backup`.
    pub(crate) fn restore(&mut self, site: usize, backup: &SiteBackup) {
        self.in_site(site, |world| {
            world.restore_objects(&backup.0);
            backup.1.iter().for_each(|volume| world.restore(volume));
        });
    }

    /// Returns the primary site that the ensemble records.
    pub(crate) fn primary(&self) -> Option<String> {
        let (_, data) = self.servers.shared.as_ref()?;
        serde_json::from_str::<SharedState>(data).unwrap().primary
    }

    /// Checks that no site takes the role of the primary site without the consent of another.
    fn check_primary(&mut self) {
        let named =
            self.worlds.iter().map(|it| (it.site.clone(), it.cluster.spec.primary_site.clone()));
        let named = Vec::from_iter(named.filter_map(|(site, primary)| Some((site, primary?))));
        self.named.1.extend(named.iter().cloned());
        let Some(primary) = self.primary().filter(|it| Some(it) != self.named.0.as_ref()) else {
            return;
        };
        let consents = self.named.1.iter().any(|(site, it)| *site != primary && *it == primary);
        assert!(consents || self.named.0.is_none(), "site {primary} has made itself primary");
        self.named = (Some(primary), named.into_iter().collect());
    }

    /// Whether the ensemble is healthy, and keeps its quorum and its data without `site`.
    pub(crate) fn tolerates_loss_of(&self, site: usize) -> bool {
        let synced = self.servers.synced(self.worlds[0].now).len();
        let own = self.worlds[site].pods.keys().filter(|pod| self.servers.is_voter(pod)).count();
        synced == self.servers.voters()
            && synced - own >= majority(synced)
            && self.restarted.is_empty()
    }

    /// Forgets what the operator of `site` keeps in memory.
    pub(crate) fn restart_operator(&mut self, site: usize) {
        self.worlds[site].memory = Memory::default();
    }

    /// Returns how many voters the disruption budget of `site` keeps.
    pub(crate) fn budget(&self, site: usize) -> Value {
        self.worlds[site].objects[&key(Kind::PodDisruptionBudget, "x")]["spec"]["minAvailable"]
            .clone()
    }

    fn note_restarts(&mut self, outcome: &Outcome) {
        let synced = self.servers.synced(self.worlds[0].now);
        for restart in outcome.done.iter().filter_map(|step| step.restart()) {
            if synced.contains(&restart.server) {
                self.restarted.insert(restart.pod.clone(), restart.uid.clone());
            }
        }
        self.check_primary();
        self.check();
    }

    fn check(&mut self) {
        let (servers, worlds, now) = (&self.servers, &self.worlds, self.worlds[0].now);
        self.restarted.retain(|name, uid| {
            let is_new = worlds.iter().any(|it| it.pods.get(name).is_some_and(|it| it.uid != *uid));
            servers.is_voter(name) && !(is_new && servers.serves(name, now))
        });
        assert!(self.restarted.len() <= 1, "voters are down on purpose: {:?}", self.restarted);
        assert_eq!(servers.violation, None);
        worlds.iter().for_each(|world| assert_eq!(world.violation, None, "in site {}", world.site));
        let is_open = |world: &&World| {
            world.record().is_some_and(|it| it.unwrap().permission == BootstrapPermission::Open)
        };
        assert!(worlds.iter().filter(is_open).count() <= 1, "two sites bootstrap");
    }
}
