//! How an ensemble goes on when a majority of its voters is lost for good: never by itself, and
//! from the one survivor that a person asks for.
//!
//! 1. The table of members gets a configuration by which the survivor alone votes, newer than any
//!    that a server knows.
//! 2. The survivor's pod is made anew. Its server reads the table when it starts, is a majority by
//!    itself, and leads.
//! 3. The others learn from it what is in force. They have no vote, so they join like newcomers.

use std::collections::BTreeSet;

use super::marking::{Marks, mark};
use super::patience;
use super::scene::Scene;
use super::step::{Draft, Step};
use super::templates::{self, Templates};
use super::wording::listed;
use crate::crd::status::Position;
use crate::ensemble::Configuration;
use crate::inventory::{Pod, Recovered, Table};
use crate::names;
use crate::quorum::{ServerId, majority};
use crate::quorum_view::QuorumView;
use crate::server::Server;
use crate::server_page::ServerReport;
use crate::words::Reason;

/// Seconds after which a server that was found empty is taken for one that stays so.
const EMPTY_SECONDS: i64 = 60;

/// Epochs that others may have begun while the survivor was away, and nobody looked: one in every
/// minute of a week. A transaction of the survivor must never have the zxid of one of theirs, or
/// they would keep their own when they come back. Servers believe in 65,536 at most.
const EPOCHS_MISSED: i64 = 10_000;

/// Why the survivor is restarted.
pub const GOES_ON_ALONE: &str = "it goes on alone, as spec.recovery asks";

/// How far a server has come: the epoch of its history, and the last transaction in its log. Who
/// has most would win an election.
type Reach = (i64, Position);

/// What the table of members is to take in about a recovery that was asked for.
pub enum Recovery {
    /// The ensemble goes on from this server alone.
    From(ServerId, Recovered),
    /// A quorum serves, or the ensemble is stopped, so nothing is done.
    Needless {
        /// As the spec has it.
        nonce: String,
    },
}

/// Plans the recovery that was asked for, once.
pub fn plan(scene: &Scene<'_>, templates: &Templates, draft: &mut Draft) -> Option<Recovery> {
    if !scene.formed {
        return None;
    }
    let table = &scene.inventory.members()?.table;
    let nonce = &scene.desired.recovery.nonce;
    let (is_asked, force) = (is_asked(scene, table), scene.desired.recovery.force);
    match scene.view {
        // Whoever asks again before it is carried out gets that one.
        QuorumView::NoQuorum { .. } if unaware_survivor(scene, table).is_some() => {
            draft.steps.extend(restart_survivor(scene, templates, table));
            None
        }
        // One that was asked for needlessly must not wait for the day on which a quorum is lost.
        QuorumView::Healthy(_) | QuorumView::Unsettled { .. } if is_asked => {
            Some(Recovery::Needless { nonce: nonce.clone() })
        }
        QuorumView::Unknown { .. } if is_asked && !force => {
            let sentence = "The recovery that spec.recovery asks for waits: too few servers can be \
                            seen to tell whether a quorum serves. If the nodes of the others are \
                            gone for good, set spec.recovery.force.";
            draft.wait(Reason::RecoveryRefused, sentence.to_owned());
            None
        }
        QuorumView::NoQuorum { .. } | QuorumView::Unknown { .. } if is_asked => {
            match survivor(scene) {
                Ok((server, (_, last))) => {
                    let survivor = server.member.id;
                    let recovered = Recovered {
                        nonce: nonce.clone(),
                        survivor: Some(survivor),
                        reach: Some(last),
                        epoch: alone(scene, survivor).epoch(),
                    };
                    Some(Recovery::From(survivor, recovered))
                }
                Err(why) => {
                    let sentence =
                        format!("The recovery that spec.recovery asks for waits: {why}.");
                    draft.wait(Reason::RecoveryRefused, sentence);
                    tell_if_lost(scene, draft);
                    None
                }
            }
        }
        QuorumView::NoQuorum { .. } => {
            tell_if_lost(scene, draft);
            None
        }
        QuorumView::Unknown { .. } if force => {
            draft.steps.extend(restart_survivor(scene, templates, table));
            None
        }
        QuorumView::Healthy(_) | QuorumView::Unsettled { .. } | QuorumView::Unknown { .. } => None,
    }
}

/// Whether the spec asks for a recovery that has not been carried out.
fn is_asked(scene: &Scene<'_>, table: &Table) -> bool {
    let nonce = &scene.desired.recovery.nonce;
    !nonce.is_empty() && table.recovered.as_ref().is_none_or(|done| done.nonce != *nonce)
}

/// The answer to a nonce that is given while nothing is carried out: it must not wait for the day
/// on which servers start one after the other, and the first looks like the only one.
pub fn decline(scene: &Scene<'_>) -> Option<Recovery> {
    let nonce = scene.desired.recovery.nonce.clone();
    is_asked(scene, &scene.inventory.members()?.table).then_some(Recovery::Needless { nonce })
}

/// Whether the one server that has all is about to be restarted, to go on alone. Nobody tries an
/// unproven revision then, that one least of all.
pub fn is_under_way(scene: &Scene<'_>) -> bool {
    let is_possible = match scene.view {
        QuorumView::NoQuorum { .. } => scene.formed,
        QuorumView::Unknown { .. } => scene.formed && scene.desired.recovery.force,
        QuorumView::Healthy(_) | QuorumView::Unsettled { .. } => false,
    };
    let Some(stored) = scene.inventory.members().filter(|_| is_possible) else { return false };
    unaware_survivor(scene, &stored.table).is_some()
        || (is_asked(scene, &stored.table) && survivor(scene).is_ok())
}

/// The configuration by which `survivor` votes alone. Its version is that of no transaction: it is
/// the end of all epochs that there were, and the survivor begins a later one.
pub fn alone(scene: &Scene<'_>, survivor: ServerId) -> Configuration {
    Configuration { version: unused_epoch(scene, []) << 32, voters: [survivor].into() }
}

/// An epoch that no server can have used, even one that cannot be seen. `others` are epochs that
/// are known besides those in the servers' reports.
pub fn unused_epoch(scene: &Scene<'_>, others: impl IntoIterator<Item = i64>) -> i64 {
    let reports = scene.servers.iter().filter_map(|server| server.report.as_ref());
    let known = scene.inventory.members().and_then(|stored| stored.table.configuration.as_ref());
    let epochs = reports.map(|said| said.epoch.max(said.configuration >> 32));
    epochs.chain(known.map(Configuration::epoch)).chain(others).max().unwrap_or(0) + EPOCHS_MISSED
}

fn reach(server: &Server) -> Option<Reach> {
    reach_of(server.report.as_ref()?)
}

fn reach_of(said: &ServerReport) -> Option<Reach> {
    (said.epoch > 0 && said.recovery().is_none()).then_some((said.epoch, said.logged))
}

/// Who has data and waits for a leader, with how far it has come, the furthest first.
pub fn survivors<'a>(servers: impl Iterator<Item = &'a Server>) -> String {
    // Who serves gets further all the time, and the status would never be at rest.
    let waiting = servers.filter(|server| server.report.as_ref().is_some_and(|it| !it.serving));
    let mut found: Vec<_> = waiting.filter_map(|it| Some((reach(it)?, &it.member.pod))).collect();
    found.sort_by_key(|(reach, _)| std::cmp::Reverse(*reach));
    let line = |((epoch, last), pod): &(Reach, &String)| {
        format!("{pod} (epoch {epoch}, zxid {:#x})", last.epoch << 32 | last.counter)
    };
    match found.iter().map(line).collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => "No survivor is seen that waits for a leader.".to_owned(),
        some => format!("Survivors: {some}."),
    }
}

/// The observer that has come furthest. All that it has was acknowledged.
fn observer<'a>(scene: &Scene<'a>) -> Option<(&'a String, Reach)> {
    let reports = scene.inventory.pools.seen.reports.iter();
    let reaches = reports.filter_map(|(pod, said)| Some((pod, reach_of(said.as_ref().ok()?)?)));
    reaches.max_by_key(|(_, reach)| *reach)
}

/// Says why no recovery is possible from any server, if so.
fn check_possible(scene: &Scene<'_>) -> Result<(), String> {
    if let Some(fenced) = scene.fenced() {
        let pod = &fenced.member.pod;
        return Err(format!(
            "{pod} is fenced, and may have all. Take spec.maintenance.fenced away"
        ));
    }
    if scene.has_fixed_members() {
        return Err("the pods were created by the first release, and their member list is fixed. \
                    Delete this ZabCluster, which keeps its PVCs, create it again with a current \
                    server image, and then change spec.recovery.nonce"
            .to_owned());
    }
    Ok(())
}

/// The server to go on from, or why none may be taken.
fn survivor<'a>(scene: &Scene<'a>) -> Result<(&'a Server, Reach), String> {
    check_possible(scene)?;
    let asked = &scene.desired.recovery;
    let survivors = || scene.servers.iter().filter_map(|server| Some((server, reach(server)?)));
    let (best, most) = survivors()
        .max_by_key(|(_, reach)| *reach)
        .ok_or("no server answers that has data, so there is nothing to go on from")?;
    let named = |pod: &String| survivors().find(|(server, _)| server.member.pod == *pod);
    let best_pod = &best.member.pod;
    let (server, reach) = match &asked.survivor {
        None => (best, most),
        Some(pod) => named(pod).ok_or_else(|| {
            format!("{pod} does not answer or has no data. {best_pod} has most: {}", most.1)
        })?,
    };
    let gone = gone(scene);
    let voters = || scene.servers.iter().filter(|server| server.has_vote);
    let seen = voters().filter(|server| self::reach(server).is_some()).count();
    // Not even by force: they may be electing a leader at this moment.
    if seen >= majority(voters().count() + gone.len()) {
        let why = "a majority of the voters answers and has its data, so a quorum can come back by \
                   itself";
        return Err(why.to_owned());
    }
    if asked.force {
        return Ok((server, reach));
    }
    if reach < most {
        return Err(format!(
            "{} ends with {}, but {best_pod} with {}. Name that one, or set spec.recovery.force to \
             give up what the other lacks",
            server.member.pod, reach.1, most.1
        ));
    }
    if let Some((pod, more)) = observer(scene).filter(|(_, more)| *more > reach) {
        return Err(format!(
            "{best_pod} ends with {}, but {pod}, which only observes, has acknowledged writes up to {}, \
             and would forget them. Keep a copy of its volume, {}, then set spec.recovery.force",
            reach.1,
            more.1,
            names::volume_claim(pod)
        ));
    }
    if !gone.is_empty() {
        return Err(format!(
            "{} voted too, and nothing else is known of them. If they are gone for good, set \
             spec.recovery.force",
            listed(&gone)
        ));
    }
    // Who is about to join, or has just left, may have learnt all.
    let hidden = scene.servers.iter().filter(|server| may_have_all(scene, server));
    let hidden: BTreeSet<ServerId> = hidden.map(|server| server.member.id).collect();
    if !hidden.is_empty() {
        return Err(format!(
            "the volumes of {} are there, and may hold all that was acknowledged. See that these \
             come up; or if the volumes are lost for good, set spec.recovery.force",
            listed(&hidden)
        ));
    }
    match scene.servers.iter().find(|server| server.report.is_none() && !server.is_away()) {
        None => Ok((server, reach)),
        Some(silent) => Err(format!(
            "server {} ({}) may be running and cannot be asked. It may have more, and serve with \
             others that cannot be seen. If its node is gone for good, set spec.recovery.force",
            silent.member.id, silent.member.pod
        )),
    }
}

/// Voters of whom nothing is known but that they voted: the resource was made anew without their
/// volumes, or somebody else gave them a vote.
fn gone(scene: &Scene<'_>) -> BTreeSet<ServerId> {
    let table = scene.inventory.members().map(|stored| &stored.table);
    let noted = table.and_then(|table| table.configuration.as_ref());
    let known: BTreeSet<ServerId> = scene.servers.iter().map(|server| server.member.id).collect();
    let voters = noted.into_iter().flat_map(|noted| &noted.voters).copied();
    voters.filter(|id| !known.contains(id)).collect()
}

/// Whether a server that does not say how far it has come may have all: it still reads its data, or
/// it does not run, and has a volume, as far as is known.
fn may_have_all(scene: &Scene<'_>, server: &Server) -> bool {
    let volume = || scene.inventory.seen.volume_of(&server.member.pod);
    // Another one than it was known to have may have been in step for long.
    let has_volume = || {
        scene.inventory.seen.volumes.is_err() || volume().is_some_and(|volume| volume.may_hold_data)
    };
    match &server.report {
        Some(said) => said.recovery().is_some(),
        None => server.is_away() && has_volume(),
    }
}

/// The survivor reads who votes when it starts: on the revision that was good, once its StatefulSet
/// makes pods of that.
///
/// The volumes say so first: if the resource is made anew, the others would not hear of it.
fn restart_survivor(scene: &Scene<'_>, templates: &Templates, table: &Table) -> Vec<Step> {
    let Some((server, pod)) = unaware_survivor(scene, table) else { return Vec::new() };
    let alone =
        Marks { voting: table.configuration.as_ref(), last_good: table.last_good.as_deref() };
    let marks: Vec<Step> = mark(scene.desired, scene.ensemble, alone, scene.inventory).collect();
    if !marks.is_empty() {
        return marks;
    }
    let restart = || Step::replace_idle(&server.member, pod, GOES_ON_ALONE);
    let is_due = templates::is_in_place(scene, templates, &server.member.zone);
    is_due.then(restart).into_iter().collect()
}

/// The server that is to go on alone, with its pod, if it runs and does not know it.
fn unaware_survivor<'a>(scene: &Scene<'a>, table: &Table) -> Option<(&'a Server, &'a Pod)> {
    let survivor = table.recovered.as_ref()?.survivor?;
    let alone = table.configuration.as_ref().filter(|it| it.voters == [survivor].into())?;
    let server = scene.servers.iter().find(|server| server.member.id == survivor)?;
    // What a server is told counts for one less: see `config_map::members`.
    let knows = server.report.as_ref()?.configuration >= alone.version - 1;
    Some((server, server.living_pod().filter(|_| !knows)?))
}

/// Says so if so many voters are empty that the rest is no majority. None of them may vote, and
/// nothing brings a quorum back by itself.
pub fn tell_if_lost(scene: &Scene<'_>, draft: &mut Draft) {
    let told = scene.inventory.was_told(Reason::DataLost);
    let has_lasted = |server: &Server| {
        told || patience::not_ready_seconds(scene, server).is_some_and(|it| it >= EMPTY_SECONDS)
    };
    // Who is about to join has nothing yet, and no part in what was acknowledged.
    let voters = || scene.servers.iter().filter(|server| server.has_vote);
    let empty = voters().filter(|it| it.is_empty()).filter(|server| has_lasted(server));
    let gone = gone(scene);
    let empty = empty.map(|server| server.member.id).chain(gone.iter().copied());
    let empty: BTreeSet<ServerId> = empty.collect();
    let all = voters().count() + gone.len();
    if all - empty.len() >= majority(all) {
        return;
    }
    // A newcomer without a vote may have learnt all before the others lost it.
    let reaches = scene.servers.iter().filter_map(|server| Some((reach(server)?, server)));
    let most = reaches.max_by_key(|(reach, _)| *reach);
    let is_reading = |said: &ServerReport| said.recovery().is_some();
    let unseen = voters().find(|server| server.report.as_ref().is_none_or(is_reading));
    let force = if gone.is_empty() { "" } else { ", and set spec.recovery.force" };
    let otherwise = match (most, unseen) {
        (Some(((_, last), server)), _) => format!(
            "to go on from {}, which ends with {last}, and give up what only the others had, give \
             spec.recovery.nonce another value{force}",
            server.member.pod
        ),
        (None, Some(server)) => format!(
            "see that server {} ({}) comes up, which may have all: then it can be gone on from",
            server.member.id, server.member.pod
        ),
        (None, None) => match observer(scene) {
            Some((pod, (_, last))) => format!(
                "begin with a copy of {} without its file myid: {pod}, which only observes, ends with {last}",
                names::volume_claim(pod)
            ),
            None => "to give the data up, delete this ZabCluster and its volume claims, then \
                     create it again"
                .to_owned(),
        },
    };
    draft.wait(
        Reason::DataLost,
        format!(
            "The volumes of {} are empty, or have only what was set aside as damaged (their logs \
             say so). So no majority has what was acknowledged, and no server may begin anew. \
             Restore the volumes; or {otherwise}.",
            listed(&empty)
        ),
    );
}
