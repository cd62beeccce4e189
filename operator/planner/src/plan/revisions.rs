//! Which revision the spec asks for, and which one was good last.

use std::collections::BTreeMap;

use crate::desired::Desired;
use crate::ensemble::{Ensemble, Placement, ZoneName};
use crate::inventory::Inventory;
use crate::objects::pods;
use crate::revision::{Revision, template_revision};
use crate::server::Server;

/// The last revision that all servers ran in good health, as far as it is known before a pass.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LastGood {
    /// Its name.
    pub name: Option<String>,
    /// It, if it is left anywhere.
    pub revision: Option<Revision>,
}

impl LastGood {
    /// Finds it: by the status or the table of members, or if neither says it, by what lives.
    pub fn find(
        desired: &Desired,
        inventory: &Inventory,
        servers: &[Server],
        has_formed: bool,
    ) -> Self {
        let recorded = inventory.recorded.rollout.as_ref().and_then(|it| it.last_good.clone());
        let noted = || inventory.members().and_then(|stored| stored.table.last_good.clone());
        // What is asked for now may be all that is left, and no proof while it serves nowhere. Nor
        // is anything before one revision has served: until then each edit reaches all templates.
        let never_served = inventory.has_never_served();
        let proves = |name: &str, serving: usize| {
            serving > 0 || (!never_served && is_old(name, desired, inventory))
        };
        let used = || {
            let used = most_used(desired, inventory, servers);
            used.filter(|(name, serving)| has_formed && proves(name, *serving))
                .map(|(name, _)| name)
        };
        let name = recorded.or_else(noted).or_else(used);
        let revision = name.as_ref().and_then(|name| inventory.revision(name));
        Self { name, revision }
    }

    /// `desired` with what was filled in for the image then, and not what this operator would
    /// choose.
    pub fn with_its_defaults(&self, desired: &Desired) -> Desired {
        match &self.revision {
            Some(good) => desired.defaulting_to(&good.image_defaults),
            None => desired.clone(),
        }
    }

    /// The revision that the spec asks for. What was good is used as it is for as long as the spec
    /// asks for the same, whatever this operator would make of it; only where the zones are is
    /// taken from the spec. Of a spec that cannot be carried out nothing is made: what lives stays,
    /// if anything does.
    pub fn or_rendered(
        &self,
        desired: &Desired,
        ensemble: &Ensemble,
        inventory: &Inventory,
        servers: &[Server],
    ) -> Option<Revision> {
        if desired.problem.is_some() {
            let living = || inventory.revision(&most_used(desired, inventory, servers)?.0);
            let revision = self.revision.clone().or_else(living)?;
            return Some(revision.with_placement(self.placement(desired, ensemble)));
        }
        let is_asked = |good: &&Revision| good.settings == desired.servers.hash();
        let revision = self.revision.as_ref().filter(is_asked).cloned().unwrap_or_else(|| {
            let rendered = pods::revision(desired);
            let good = self.revision.clone();
            good.filter(|good| good.makes_the_same(&rendered)).unwrap_or(rendered)
        });
        Some(revision.with_placement(self.placement(desired, ensemble)))
    }

    /// Where the zones of the members are: as the spec has it, and those that it has no more, where
    /// they were.
    fn placement(&self, desired: &Desired, ensemble: &Ensemble) -> Placement {
        let wanted = &desired.servers.placement;
        let good = self.revision.as_ref().map(|good| &good.placement.values);
        let mut known = [Some(&wanted.values), good, Some(&ensemble.placement.values)];
        if desired.problem.is_some() {
            // Only who came for an earlier spec has no other place than this one says.
            known.rotate_left(1);
        }
        let zones = ensemble.zones().into_iter().filter_map(|zone| zone.name);
        let values = zones.filter_map(|zone| {
            let value = known.iter().flatten().find_map(|values| values.get(&zone))?.clone();
            Some((zone, value))
        });
        Placement { topology_key: wanted.topology_key.clone(), values: values.collect() }
    }

    /// The same for the zones that `target` is for: one that came since was nowhere else before.
    pub fn for_zones_of(self, target: &Revision) -> Self {
        let Some(good) = &self.revision else { return self };
        let Placement { topology_key, values } = good.placement.clone();
        let value = |(zone, new): (&String, &String)| {
            (zone.clone(), values.get(zone).unwrap_or(new).clone())
        };
        let values = target.placement.values.iter().map(value).collect();
        let revision = good.with_placement(Placement { topology_key, values });
        Self { name: Some(revision.name().to_owned()), revision: Some(revision) }
    }

    /// Names the revisions of the pods as [`Self::equal`] does.
    pub fn recognize(&self, target: &Revision, servers: &mut [Server], inventory: &Inventory) {
        for server in servers {
            server.know_revision(|zone, name| self.equal(target, zone, name, inventory).to_owned());
        }
    }

    /// The name of the revision by which the pods of `zone` are made like by `name`: of `target`,
    /// or of the one that was good, if it differs from them only in where other zones are.
    pub fn equal<'a>(
        &'a self,
        target: &'a Revision,
        zone: &ZoneName,
        name: &'a str,
        inventory: &Inventory,
    ) -> &'a str {
        let mut known = [Some(target), self.revision.as_ref()].into_iter().flatten();
        if known.clone().any(|known| known.name() == name) {
            return name;
        }
        let revision = inventory.revision(name);
        let is_same = |known: &&Revision| revision.iter().any(|it| it.is_same_in(zone, known));
        known.find(is_same).map_or(name, Revision::name)
    }
}

/// What most servers are made from that are up, or at least serve; or where none does, what most
/// pods and templates are made from, running or not. An unproven revision is on one server at a
/// time, and in its template, until it runs there in good health, so this is one that was good. In
/// doubt it is the one that nobody asks for now. Says also how many servers serve on it.
fn most_used(
    desired: &Desired,
    inventory: &Inventory,
    servers: &[Server],
) -> Option<(String, usize)> {
    let mut uses: BTreeMap<&str, (usize, usize, usize)> = BTreeMap::new();
    for server in servers {
        if let Some(name) = server.pod.as_ref().and_then(|pod| pod.revision.as_ref()) {
            let (up, serving, used) = uses.entry(name).or_default();
            *up += usize::from(server.is_up());
            *serving += usize::from(server.serves());
            *used += 1;
        }
    }
    // One that does not start must not count twice, by the pod that tries it and by its template.
    let starts = |name: &&str| !servers.iter().any(|server| server.runs(name) && server.is_stuck());
    let sets = inventory.seen.objects.iter().flatten();
    for name in sets.filter_map(|(_, live)| template_revision(live)).filter(starts) {
        uses.entry(name).or_default().2 += 1;
    }
    let is_old = |name: &str| is_old(name, desired, inventory);
    let most = uses.into_iter().max_by_key(|(name, uses)| (*uses, is_old(name)));
    most.map(|(name, (_, serving, _))| (name.to_owned(), serving))
}

/// Whether the revision was made of other settings than the spec has now.
fn is_old(name: &str, desired: &Desired, inventory: &Inventory) -> bool {
    let revision = inventory.revision(name);
    revision.is_some_and(|revision| revision.settings != desired.servers.hash())
}
