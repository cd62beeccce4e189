//! Who observes: the configuration of the servers and the table of members follow the pools.

use std::collections::BTreeSet;

use crate::crd::status::Role;
use crate::ensemble::{Member, Observer, Place};
use crate::ids::Ids;
use crate::inventory::{Inventory, Table};
use crate::objects::config_map;
use crate::plan::step::{Draft, Leader, Observing, Step};
use crate::plan::wording::counted;
use crate::plan::{Report, notes};
use crate::quorum::ServerId;
use crate::quorum_view::{Led, QuorumView};
use crate::server::Server;
use crate::words::Reason;

use super::found::Found;

/// Plans one change of those that observe, if they are not those of the pools.
pub fn plan(voters: &Report, inventory: &Inventory, pools: &mut [Found], draft: &mut Draft) {
    let Some(stored) = inventory.members() else { return };
    let led = match &voters.view {
        QuorumView::Healthy(led) if led.version > 0 => Some(led),
        _ => None,
    };
    let entering = come(&stored.table, inventory, led, pools);
    let is_gone = |observer: &&Observer| {
        let pod = &observer.member.pod;
        let has_place = pools.iter().any(|it| it.pool.name == observer.pool && it.has_place(pod));
        let pods = inventory.pools.seen.pods.as_ref();
        !has_place && pods.is_ok_and(|pods| pods.get(pod).is_none_or(|pod| pod.terminating))
    };
    let leaving: BTreeSet<ServerId> =
        stored.table.observers.iter().filter(is_gone).map(|it| it.member.id).collect();
    let Some((led, leader)) = led.and_then(|led| Some((led, Leader::find(&voters.servers, led)?)))
    else {
        return;
    };
    // Who leaves makes room first: of an ensemble's ids, and of what one change has to say.
    let entering = if leaving.is_empty() { entering } else { Vec::new() };
    let forgotten = pools.iter().flat_map(|found| &found.servers);
    let forgotten = forgotten.filter(|server| is_forgotten(server, led)).map(|it| &it.member);
    let forgotten = forgotten.filter(|member| !leaving.contains(&member.id));
    let joining: Vec<&Member> = entering.iter().map(|it| &it.member).chain(forgotten).collect();
    if joining.is_empty() && leaving.is_empty() {
        return;
    }
    let line = |member: &&Member| config_map::observer(&voters.desired, member);
    let what = said(&joining, &leaving, &stored.table);
    let change = Step::ChangeObservers(Observing {
        leader,
        version: led.version,
        joining: joining.iter().map(line).collect(),
        leaving: leaving.clone(),
        what: what.clone(),
    });
    let joining: BTreeSet<ServerId> = joining.iter().map(|member| member.id).collect();
    let mut table = stored.table.clone();
    table.observers.retain(|observer| !leaving.contains(&observer.member.id));
    table.observers.extend(entering);
    table.observers.sort_by_key(|observer| observer.member.id);
    // Whoever the configuration names stands in the table: nobody else would ever take it out.
    let note = || notes::replace(&voters.desired, stored, &table, format!("note that {what}"));
    let note = (table != stored.table).then(note);
    let steps = match leaving.is_empty() {
        true => [note, Some(change)],
        false => [Some(change), note],
    };
    let before = draft.steps.len();
    steps.into_iter().flatten().for_each(|step| draft.step(step));
    let observers = stored.table.observers.iter().chain(&table.observers);
    let changed = observers.filter(|it| joining.union(&leaving).any(|id| *id == it.member.id));
    let changed: BTreeSet<&String> = changed.map(|observer| &observer.pool).collect();
    for found in pools.iter_mut().filter(|found| changed.contains(&found.pool.name)) {
        found.steps.extend_from_slice(&draft.steps[before..]);
    }
}

/// The observers that the pools lack, and why those that do not come yet do not.
fn come(
    table: &Table,
    inventory: &Inventory,
    led: Option<&Led>,
    pools: &mut [Found],
) -> Vec<Observer> {
    let mut entering = Vec::new();
    for found in pools.iter_mut() {
        // Where an object is somebody else's, nobody comes.
        let is_blocked = found.waits.iter().any(|wait| wait.reason == Reason::NameTaken)
            || inventory.seen.volumes.is_err()
            || inventory.pools.seen.volumes.is_err();
        let vacant = found.pool.places.iter().filter(|place| {
            !is_blocked && found.servers.iter().all(|it| it.member.pod != place.pod)
        });
        let vacant: Vec<&Place> = vacant.collect();
        if vacant.is_empty() {
            continue;
        }
        let voting = led.map(|led| led.voters.clone()).unwrap_or_default();
        let before = entering.len();
        enter(table, inventory, &voting, &found.pool.name, &vacant, &mut entering);
        let why = match led {
            None => " It waits until samples agree that a quorum serves.",
            Some(_) if entering.len() - before < vacant.len() => {
                " There are no more ids for observers: delete the volume claims of those that have gone."
            }
            Some(_) => "",
        };
        let sentence = format!("{} to come.{why}", counted(vacant.len(), "observer"));
        found.wait(Reason::MembersChange, sentence);
    }
    entering
}

/// Observers for vacant places, as far as there are ids.
fn enter(
    table: &Table,
    inventory: &Inventory,
    voting: &BTreeSet<ServerId>,
    pool: &str,
    vacant: &[&Place],
    entering: &mut Vec<Observer>,
) {
    let others = entering.iter().map(|it| it.member.id);
    let mut ids = Ids::of(table, inventory).and(voting.iter().copied().chain(others));
    for Place { pod, zone } in vacant {
        let Some(id) = ids.for_observer(pod, inventory.pools.seen.ids_of(pod)) else { continue };
        let member = Member { id, pod: pod.clone(), zone: zone.clone(), volume_uid: None };
        entering.push(Observer { member, pool: pool.to_owned() });
    }
}

/// Whether the configuration in force does not name it, though it should: somebody else took it
/// out. Such a server learns like a voter.
fn is_forgotten(server: &Server, led: &Led) -> bool {
    let said = server.report.as_ref().filter(|_| server.is_up());
    said.is_some_and(|said| said.role == Role::Follower && said.configuration == led.version)
}

/// Who comes and goes, in words.
fn said(joining: &[&Member], leaving: &BTreeSet<ServerId>, table: &Table) -> String {
    let observers = table.observers.iter().map(|it| &it.member);
    let gone: Vec<&Member> = observers.filter(|it| leaving.contains(&it.id)).collect();
    let mut parts = Vec::new();
    for (members, one, more) in [(joining, "joins", "join"), (&gone, "leaves", "leave")] {
        let named: Vec<String> =
            members.iter().map(|it| format!("server {} ({})", it.id, it.pod)).collect();
        if !named.is_empty() {
            let verb = if named.len() == 1 { one } else { more };
            parts.push(format!("{} {verb}", named.join(", ")));
        }
    }
    parts.join("; ")
}
