//! The state of the nodes.

use std::collections::{BTreeMap, BTreeSet};

use planner::names::ZONE_LABEL;
use planner::observed::inventory::Volume;
use planner::observed::nodes::Unread;

#[derive(Clone, Debug, Default)]
pub(crate) struct WorldNodes {
    /// The zones that have nodes. Pods without a zone run in the first.
    pub(crate) zones: Vec<String>,
    pub(crate) unread: Option<Unread>,
    /// The UIDs of the PVCs whose node is gone.
    pub(crate) gone: BTreeSet<String>,
    /// The UIDs of the PVCs whose node is cordoned.
    pub(crate) drained: BTreeSet<String>,
    /// Whether each used PVC is in the green node pool, by its UID. It is `None` if volumes can
    /// follow their pods to another pool.
    pub(crate) in_green_pool: Option<BTreeMap<String, bool>>,
    /// The pods that have lost a node, or whose volumes a user has asked to replace.
    pub(crate) replaceable: BTreeSet<String>,
}

impl WorldNodes {
    /// Whether a node that fits a pod of `revision` can mount `volume`.
    pub(super) fn can_mount(&self, revision: &str, volume: &Volume) -> bool {
        let is_green = self.in_green_pool.as_ref().and_then(|it| it.get(&volume.uid));
        let is_in_other_zone = volume.storage_class.as_deref() == Some("immediate")
            && volume.labels.get(ZONE_LABEL) != self.zones.first();
        !self.gone.contains(&volume.uid)
            && !self.drained.contains(&volume.uid)
            && !is_in_other_zone
            && is_green.is_none_or(|it| *it == selects_green(revision))
    }

    /// Notes that a pod of `revision` has used `volume`.
    pub(super) fn bind(&mut self, revision: &str, volume: &Volume) {
        if let Some(pools) = &mut self.in_green_pool {
            pools.insert(volume.uid.clone(), selects_green(revision));
        }
    }

    /// Brings all nodes back, with their disks.
    pub(crate) fn return_all(&mut self) {
        self.gone.clear();
        self.drained.clear();
    }
}

fn selects_green(revision: &str) -> bool {
    revision.contains(r#""pool":"green""#)
}
