//! Starts the servers of a standby, gives them their directives, and checks each promotion.

use planner::crd::spec::{Bootstrap, FromZooKeeper};
use planner::model::quorum::ServerId;
use planner::names::DYNAMIC_CFG_KEY;
use planner::observed::inventory::Kind;

use super::{World, key, never_syncs};
use crate::world::ensemble::Voting;
use crate::world::source::{Follower, attempt};

/// The interval at which a kubelet refreshes a ConfigMap volume by itself.
const REFRESH_SECONDS: i64 = 60;

fn is_for_standby(file: &str) -> bool {
    attempt(file, "follow").or(attempt(file, "detach")).is_some()
}

impl World {
    /// Edits `spec.bootstrap.fromZooKeeper`.
    pub(crate) fn edit_source(&mut self, change: impl FnOnce(&mut Option<FromZooKeeper>)) {
        self.edit(|spec| {
            change(&mut spec.bootstrap.get_or_insert_default().from_zoo_keeper);
            spec.bootstrap.take_if(|bootstrap| *bootstrap == Bootstrap::default());
        });
    }

    /// Starts the server in `pod` as part of a standby, if `file` says so. Returns whether it did.
    pub(super) fn start_follower(&mut self, pod: &str, id: ServerId, file: &str) -> bool {
        if !is_for_standby(file) {
            return false;
        }
        if self.servers.source.is_replaced {
            self.violation = Some(format!("{pod} became a standby again after the promotion"));
        }
        let version = self.unique();
        let started = self.pods.get_mut(pod).unwrap();
        started.version = version;
        let follower = Follower {
            id,
            file: file.to_owned(),
            is_refresh_due: false,
            has_password: started.content.contains("zab-source-sasl"),
            never_syncs: never_syncs(&started.image),
            joined: None,
            updated: None,
        };
        self.servers.ids.insert(pod.to_owned(), id);
        self.servers.source.followers.insert(pod.to_owned(), follower);
        true
    }

    /// Checks the first start of an ordinary server on what a standby has received.
    pub(super) fn check_promotion(&mut self, pod: &str, file: &str, voting: &Voting) {
        let servers = &mut self.servers;
        servers.source.detached.remove(pod);
        if servers.source.is_replaced || servers.voting.0 > 0 || !self.has_followed {
            return;
        }
        if attempt(file, "promote").is_none() {
            self.violation = Some(format!("{pod} left the source without a promotion"));
        }
        servers.source.is_replaced = true;
        servers.epoch = voting.0 >> 32;
        servers.observers = servers.ids.values().copied().collect();
        servers.observers.retain(|id| !voting.1.contains(id));
        let bootstrap = self.cluster.spec.bootstrap.iter();
        if bootstrap.flat_map(|it| &it.from_zoo_keeper).any(|request| request.force) {
            // The administrator has accepted the loss of writes.
            servers.acknowledged = 0;
        }
    }

    /// Simulates one second of the source, and of the servers that follow it.
    pub(super) fn follow_source(&mut self) {
        if self.servers.source.followers.is_empty() {
            return;
        }
        let map = self.objects.get(&key(Kind::ConfigMap, "x-members"));
        let file = map.and_then(|map| map["data"][DYNAMIC_CFG_KEY].as_str());
        let source = &mut self.servers.source;
        for follower in source.followers.values_mut() {
            let is_due = std::mem::take(&mut follower.is_refresh_due);
            if let Some(file) = file.filter(|_| is_due || self.now % REFRESH_SECONDS == 0) {
                file.clone_into(&mut follower.file);
            }
        }
        let promoted = source.followers.extract_if(.., |_, it| !is_for_standby(&it.file));
        for (pod, _) in promoted.collect::<Vec<_>>() {
            self.start_server(&pod);
        }
        for pod in self.servers.source.tick(self.now) {
            // Each server acknowledges the writes of its clients when it has applied them.
            self.has_followed = true;
            self.servers.acknowledged = self.servers.source.committed;
            self.servers.data.insert(pod, self.servers.source.committed);
        }
    }
}
