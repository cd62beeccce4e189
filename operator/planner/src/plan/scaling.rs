//! How the members come to be those of the spec, while clients go on and no server is restarted.
//!
//! One shape for every change, each step derived anew from what the servers and Kubernetes say:
//!
//! 1. Whoever is to come *enters* the table of members. It gets a pod, and no vote.
//! 2. When all of them are in step with the leader, *one* reconfiguration gives them their votes
//!    and takes those of others away, if nobody has changed the configuration since it was seen.
//! 3. An ordinary write shows that the new majority decides. Only then whoever has no place any
//!    more *leaves* the table, and its pod goes.
//!
//! A spec that is edited meanwhile asks for other places, and the same steps lead there.

use std::collections::BTreeSet;

use super::membership::{Change, Membership};
use super::password;
use super::patience;
use super::phase::Phase;
use super::rolling::Rolling;
use super::scene::Scene;
use super::step::{Draft, Reconfiguration, Step};
use super::volumes;
use super::wording::{counted, listed};
use crate::crd::status::Role;
use crate::ensemble::{Member, Place};
use crate::ids::Ids;
use crate::inventory::{Inventory, Table};
use crate::objects::config_map;
use crate::quorum::{ServerId, majority};
use crate::quorum_view::{Led, QuorumView};
use crate::server::{Server, ServerState};
use crate::words::Reason;

/// Seconds after which a server that is not up is not waited for where that would be for ever.
const LOST_SECONDS: i64 = 300;

/// What the table of members is to take in.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entries {
    /// Members that enter it.
    pub entering: Vec<Member>,
    /// Members that leave it.
    pub leaving: BTreeSet<ServerId>,
}

impl Entries {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.entering.is_empty() && self.leaving.is_empty()
    }
}

/// Plans the next step from the members that there are to those of the spec, or says what it waits
/// for.
pub fn plan(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) -> Entries {
    let none = Entries::default();
    let (Membership::Changing(change), Some(stored)) =
        (scene.membership, scene.inventory.members())
    else {
        return none;
    };
    let joining = change.joining.iter().filter_map(|id| scene.server(*id));
    for server in joining.filter(|server| patience::is_late_to_go(scene, server)) {
        draft.wait(Reason::CannotStart, patience::terminating(scene, server));
    }
    let mut wait = |sentence: String| {
        draft.wait(Reason::MembersChange, format!("{} {sentence}", change.sentence()));
    };
    if rolling.is_alarmed() {
        let sentence = "It waits, because acknowledged writes may be lost, and somebody who goes may \
                        be the last to have them. It goes on with another spec.rollout.restartNonce.";
        wait(sentence.to_owned());
        return none;
    }
    if let Some(server) = scene.fenced() {
        wait(format!("It waits while server {} is fenced.", server.member.id));
        return none;
    }
    let QuorumView::Healthy(led) = scene.view else {
        wait("It waits until samples agree that a quorum serves.".to_owned());
        return none;
    };
    if led.version == 0 || scene.has_fixed_members() {
        wait(
            "The servers of the first release cannot change their members. Upgrade them first: \
             set spec.version or spec.image to 0.2.0 or later."
                .to_owned(),
        );
        return none;
    }
    // After a recovery one server may be all that votes. Until others do, whoever has no place any
    // more may have the only other copy.
    let has_one_copy = led.synced.len() == 1 && change.brings_others();
    if !change.gone.is_empty() && !has_one_copy {
        if let Some(server) = change.gone.iter().find_map(|id| unaware(scene, led, *id)) {
            wait(format!("Server {server} has not heard yet that it has no vote."));
            return none;
        }
        if let Some(leader) = scene.leader(led) {
            draft.step(Step::Write(leader));
        }
        return Entries { leaving: change.gone.clone(), ..none };
    }
    if !change.vacant.is_empty() {
        match fill(scene, rolling, led, &stored.table, change) {
            Ok(entering) => return Entries { entering, ..none },
            Err(sentence) => wait(sentence),
        }
        return none;
    }
    if password::is_awaited(scene) {
        wait("It waits until the leader is restarted with the changed password.".to_owned());
        return none;
    }
    if let Some(reconfiguration) = forget_observers(scene, led, change) {
        draft.step(Step::Reconfigure(reconfiguration));
        return none;
    }
    match reconfiguration(scene, led, change) {
        Ok(reconfiguration) => draft.step(Step::Reconfigure(reconfiguration)),
        Err(sentence) => wait(sentence),
    }
    none
}

/// Whether an observer has, or has left its volume under, the pod name that a voter needs. A zone
/// named `observer` gives its pods the names of a pool that is named like the ensemble.
fn is_of_pool(scene: &Scene<'_>, table: &Table, pod: &str) -> bool {
    table.observers.iter().any(|observer| observer.member.pod == pod)
        || scene.inventory.pools.seen.volume_of(pod).is_some()
}

/// Members for the vacant places, or why they wait.
fn fill(
    scene: &Scene<'_>,
    rolling: &Rolling,
    led: &Led,
    table: &Table,
    change: &Change,
) -> Result<Vec<Member>, String> {
    if let Err(why) = &scene.inventory.seen.volumes {
        // They say whose an id is, and which of them are to be deleted first.
        return Err(format!("The volumes could not be listed, so nobody comes: {why}."));
    }
    if let Some(pod) =
        change.vacant.iter().map(|it| &it.pod).find(|it| is_of_pool(scene, table, it))
    {
        return Err(format!(
            "The name {pod} is in use by an observer pool. Give the zone another name, or delete \
             the pool and its volume claims."
        ));
    }
    let mut vacant = change.vacant.clone();
    // A second copy of the data comes before all restarts.
    let is_urgent = led.synced.len() == 1 || is_any_lost(scene, rolling, change);
    if rolling.phase == Phase::Rolling && !is_urgent {
        // A pod that stands in no table cannot start, and counts against the disruption budget:
        // the restarts would wait for it as it would for them.
        let pods = scene.inventory.seen.pods.as_ref().ok();
        vacant.retain(|place| pods.is_some_and(|pods| pods.contains_key(&place.pod)));
        if vacant.is_empty() {
            return Err("It waits until the servers are restarted.".to_owned());
        }
    }
    if let Some(place) = vacant.iter().find(|it| volumes::is_going(&it.pod, scene.inventory)) {
        return Err(format!(
            "It waits until the volume that {pod} had before is deleted, and for that until its \
             old pod is gone. If the node of that one is gone for good, delete the pod by force.",
            pod = place.pod
        ));
    }
    let entering = entering(table, scene.inventory, &vacant);
    if entering.is_empty() {
        let sentence = "There is no id left for any of them: all are on volumes of servers that \
                        have gone. Delete the volume claims whose data nobody needs.";
        return Err(sentence.to_owned());
    }
    Ok(entering)
}

/// Whether one of those that leave is lost, with its zone perhaps. A restart waits for whoever is
/// away, so others have to come first. One that was restarted may only be slow, or shows that the
/// new revision is bad.
fn is_any_lost(scene: &Scene<'_>, rolling: &Rolling, change: &Change) -> bool {
    let is_restarted = |server: &Server| {
        let id = server.member.id;
        let restarting = patience::restarting(scene).is_some_and(|it| it.member.id == id);
        restarting || rolling.updated.contains(&id)
    };
    let going = change.leaving.union(&change.gone).filter_map(|id| scene.server(*id));
    let away = going.filter(|it| !it.is_up());
    let mut lost = away.filter(|server| !is_restarted(server));
    lost.any(|server| patience::stage_seconds(scene, server) > LOST_SECONDS)
}

/// Members for places that have none, as far as there are ids.
fn entering(table: &Table, inventory: &Inventory, vacant: &[Place]) -> Vec<Member> {
    let mut ids = Ids::of(table, inventory);
    let enter = |Place { pod, zone }: &Place| {
        let former = table.former.iter().find(|member| member.pod == *pod).map(|it| it.id);
        let id = ids.for_voter(pod, inventory.seen.ids_of(pod).chain(former))?;
        Some(Member { id, pod: pod.clone(), zone: zone.clone(), volume_uid: None })
    };
    vacant.iter().filter_map(enter).collect()
}

/// The server `id`, if it follows the leader and does not know the configuration in force yet. Its
/// volume would keep an older one, by which it may have a vote, for the day on which it comes back.
fn unaware(scene: &Scene<'_>, led: &Led, id: ServerId) -> Option<ServerId> {
    let server = scene.server(id)?;
    let said = server.report.as_ref().filter(|said| said.leader == Some(led.leader))?;
    (said.configuration < led.version).then_some(id)
}

/// Strikes those that are to vote and that the configuration has as observers: after a recovery it
/// has all but the survivor so, as the table told that one. A leader does not count an observer as
/// in step; who is not named at all learns like a voter, and is.
fn forget_observers(scene: &Scene<'_>, led: &Led, change: &Change) -> Option<Reconfiguration> {
    let observes = |id: &&ServerId| {
        let said = scene.server(**id).and_then(|server| server.report.as_ref());
        said.is_some_and(|said| said.role == Role::Observer && said.leader == Some(led.leader))
    };
    let named: BTreeSet<ServerId> = change.joining.iter().filter(observes).copied().collect();
    let voters = scene.servers.iter().filter(|server| server.has_vote);
    let voters = voters.map(|server| config_map::voter(scene.desired, &server.member));
    (!named.is_empty()).then_some(Reconfiguration {
        leader: scene.leader(led)?,
        version: led.version,
        what: format!("{}, that {} can join", counted(led.voters.len(), "voter"), listed(&named)),
        members: voters.chain(observers(scene)).collect(),
    })
}

/// The lines of those that observe: they stay.
fn observers(scene: &Scene<'_>) -> impl Iterator<Item = String> {
    let table = scene.inventory.members().map(|stored| &stored.table);
    let observers = table.into_iter().flat_map(|table| &table.observers);
    observers.map(|it| config_map::observer(scene.desired, &it.member))
}

/// The change of votes, or why it cannot be made now.
fn reconfiguration(
    scene: &Scene<'_>,
    led: &Led,
    change: &Change,
) -> Result<Reconfiguration, String> {
    let goes = |id: &ServerId| change.leaving.contains(id) || change.gone.contains(id);
    let next: Vec<&Server> =
        scene.servers.iter().filter(|server| !goes(&server.member.id)).collect();
    let mut joining = next.iter().filter(|server| change.joining.contains(&server.member.id));
    // One voter is too few to wait for all of them for ever.
    let is_waited_for = |server: &&&Server| {
        !server.is_up()
            && (led.synced.len() > 1 || patience::stage_seconds(scene, server) <= LOST_SECONDS)
    };
    if let Some(server) = joining.find(is_waited_for) {
        let (id, pod) = (server.member.id, &server.member.pod);
        let why = match &server.state {
            ServerState::Down(why) => why.clone(),
            ServerState::Missing => "it has no pod".to_owned(),
            ServerState::Terminating => return Err(patience::terminating(scene, server)),
            ServerState::Up | ServerState::Unknown => "it cannot be looked at".to_owned(),
        };
        return Err(format!("Server {id} ({pod}) is not in step yet: {why}."));
    }
    let in_step = |server: &&&Server| match server.has_vote {
        true => led.synced.contains(&server.member.id),
        false => server.is_up(),
    };
    let (in_step, voters) = (next.iter().filter(in_step).count(), next.len());
    // As many may be lost afterwards as before, or one at least.
    let spare = led.synced.len() - majority(led.voters.len());
    if in_step < majority(voters) + spare.min(1).min(voters / 2) {
        return Err(format!(
            "Of the {voters} that would vote only {in_step} are in step, too few to lose one more."
        ));
    }
    let leader = scene.leader(led).ok_or("The leader has no address.")?;
    let line = |server: &&Server| config_map::voter(scene.desired, &server.member);
    let mut what = Vec::new();
    for (servers, verb) in [(&change.joining, "joins"), (&change.leaving, "leaves")] {
        if !servers.is_empty() {
            let verb = if servers.len() > 1 { verb.trim_end_matches('s') } else { verb };
            what.push(format!("{} {verb}", listed(servers)));
        }
    }
    Ok(Reconfiguration {
        leader,
        version: led.version,
        members: next.iter().map(line).chain(observers(scene)).collect(),
        what: format!("{}: {}", counted(voters, "voter"), what.join("; ")),
    })
}
