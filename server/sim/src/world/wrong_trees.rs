//! Damages the tree of one server, and checks which servers then serve.

use tree::DataTree;

use super::{Phase, World};
use crate::check::name;
use crate::client::State;
use crate::options::Options;
use crate::tree_damage::{TreeDamage, is_damaged};

impl World {
    pub(super) fn choose_wrong_host(&mut self, options: Options) {
        if options.damages_tree {
            self.wrong_trees.host = Some(self.random.below(self.hosts.len() as u64) as usize);
        }
    }

    fn draw_damage(&mut self, host: usize) -> Option<TreeDamage> {
        let is_due = self.wrong_trees.host == Some(host) && self.phase == Phase::Safety;
        (is_due && self.random.one_in(3)).then(|| self.random.pick(&TreeDamage::ALL))
    }

    /// Checks the tree of a starting server, and may then damage it.
    pub(super) fn check_or_damage_recovered(&mut self, host: usize, tree: &mut DataTree) {
        if !(is_damaged(tree) && self.wrong_trees.is_enabled()) {
            self.check.on_tree_found(host, tree);
        }
        let planned = self.wrong_trees.at_startup.iter().find(|(wrong, _)| *wrong == host);
        if let Some(damage) = planned.map(|(_, damage)| *damage).or_else(|| self.draw_damage(host))
        {
            self.damage_tree(host, tree, damage);
        }
    }

    pub(super) fn damage_running_tree(&mut self) {
        if let Some(host) = self.wrong_trees.host
            && let Some(damage) = self.draw_damage(host)
        {
            self.damage_tree_of(host, damage);
        }
    }

    /// Whether no write has succeeded since the last random damage. A failed write has no digest,
    /// so it shows no difference.
    pub(crate) fn awaits_digest(&self) -> bool {
        self.wrong_trees.host.is_some()
            && self.clients.iter().all(|it| it.last_success <= self.wrong_trees.damaged_at)
    }

    pub(crate) fn damage_tree_of(&mut self, host: usize, damage: TreeDamage) {
        if let Some(tree) = self.hosts[host].process.as_ref().map(|it| it.tree.clone()) {
            self.damage_tree(host, &mut tree.write(), damage);
        }
    }

    fn damage_tree(&mut self, host: usize, tree: &mut DataTree, damage: TreeDamage) {
        // An initial tree may be a stand-in, and its history would no longer be disposable.
        if tree.is_consistent() && !tree.is_initial() && !is_damaged(tree) {
            self.trace.line(self.now, || format!("{} has a wrong {damage:?}", name(host)));
            self.check.coverage.on_fault(&damage);
            self.check.model.damaged_hosts.insert(host);
            self.wrong_trees.damaged_at = tree.last_zxid();
            damage.apply(tree);
        }
    }

    /// WrongServerServes: once the ensemble is quiet, and a majority has the right tree without
    /// being copies, exactly the servers with a damaged tree are out of service. They have no
    /// client.
    pub(crate) fn check_wrong_servers(&mut self, hosts: &[usize]) {
        let process = |host: usize| self.hosts[host].process.as_ref();
        let is_right = |host| process(host).is_some_and(|it| !is_damaged(&it.tree.read()));
        let is_copy = |host| process(host).is_some_and(|it| it.core.replica().has_copied_tree());
        let is_witness = |host| is_right(host) && !is_copy(host);
        if self.check.has_lacked_leases || !self.check.members.is_majority(is_witness) {
            return;
        }
        let is_misjudged = |host: &usize| {
            let has_client =
                self.clients.iter().any(|it| it.host == *host && it.state == State::Ready);
            let is_out = process(*host).is_some_and(|it| it.core.replica().is_out_of_service());
            process(*host).is_some() && (is_out == is_right(*host) || is_out && has_client)
        };
        if let Some(host) = hosts.iter().copied().find(is_misjudged) {
            let tree = if is_right(host) { "right" } else { "damaged" };
            let message = format!("{} has a {tree} tree, and is not treated so", name(host));
            self.check.fail("WrongServerServes", message);
        }
    }
}
