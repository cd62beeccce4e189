//! What the table of members keeps besides the members: facts that must outlast the status, which
//! anybody may wipe.

use std::collections::BTreeSet;

use serde_json::json;

use super::halting::Halt;
use super::phase::Phase;
use super::recovery::{self, Recovery};
use super::restore::{self, Restore};
use super::rolling::Rolling;
use super::scaling::Entries;
use super::scene::Scene;
use super::step::{Draft, Step};
use super::wording::listed;
use crate::desired::Desired;
use crate::ensemble::{Configuration, Member};
use crate::inventory::{Fence, Halted, Inventory, Orders, Recovered, StoredTable, Table};
use crate::objects::config_map;
use crate::quorum::ServerId;
use crate::quorum_view::Led;
use crate::server::Server;

/// What a pass has decided that servers are to read in the table.
#[derive(Default)]
pub struct Decided {
    /// Who comes and who left.
    pub entries: Entries,
    /// The answer to a recovery that was asked for.
    pub recovery: Option<Recovery>,
    /// The new ensemble id for restored volumes.
    pub restore: Option<Restore>,
    /// All orders that are to hold.
    pub orders: Orders,
}

/// Plans to note what is new.
pub fn plan(scene: &Scene<'_>, rolling: &Rolling, decided: Decided, draft: &mut Draft) {
    let (inventory, led) = (scene.inventory, scene.view.led());
    let Some(stored) = inventory.members() else { return };
    let mut table = stored.table.clone();
    let mut purposes = note_members(&mut table, &decided.entries);
    purposes.extend(note_orders(&mut table, decided.orders));
    match decided.recovery {
        Some(Recovery::From(survivor, recovered)) => {
            purposes.push(format!("go on from server {survivor} alone"));
            table.configuration = Some(recovery::alone(scene, survivor));
            table.recovered = Some(recovered);
        }
        Some(Recovery::Needless { nonce }) => {
            purposes.push("note that there was nothing to recover".to_owned());
            // What an earlier one gave up is still given up.
            let earlier = table.recovered.take().unwrap_or_default();
            table.recovered = Some(Recovered { nonce, ..earlier });
        }
        None => {}
    }
    if let Some(Restore { restored, configuration }) = decided.restore {
        purposes.push(format!("assign ensemble id {} to the restored volumes", restored.to));
        table.restored = Some(restored);
        table.configuration = Some(configuration);
        // It is noted again when the servers agree on the new one.
        table.server_ensemble_id = None;
    }
    if let Some(led) = led {
        purposes.extend(note_quorum(scene, &mut table, led));
    }
    // Without these it is not known what the spec asks for.
    if inventory.seen.objects.is_ok()
        && inventory.seen.revisions.is_ok()
        && inventory.seen.pods.is_ok()
    {
        // What the status says may be older than what is noted here: an operator that died between
        // the two writes would else be contradicted by the next one, for ever.
        let is_news = |good: &&String| match &table.last_good {
            Some(noted) => *good == &rolling.target && *good != noted,
            None => true,
        };
        if let Some(good) = rolling.stored_good.as_ref().filter(is_news) {
            purposes.push(format!("note that revision {good} is good"));
            table.last_good = Some(good.clone());
        }
        let halted = halted(scene, rolling);
        if table.halted != halted {
            purposes.push(match &halted {
                Some(_) => "note why restarts are halted".to_owned(),
                None => "note that restarts go on".to_owned(),
            });
            table.halted = halted;
        }
    }
    if table == stored.table {
        return;
    }
    if purposes.is_empty() {
        purposes.push("note the id that the servers agree on".to_owned());
    }
    draft.step(replace(scene.desired, stored, &table, purposes.join(", ")));
}

/// Notes what a serving quorum shows, and returns the purposes of the changes.
fn note_quorum(scene: &Scene<'_>, table: &mut Table, led: &Led) -> Vec<String> {
    let mut purposes = Vec::new();
    if withdraw_recovery(table, led) {
        purposes.push("withdraw the recovery, because a quorum serves without it".to_owned());
    }
    if note_configuration(table, led) {
        purposes.push("note who votes".to_owned());
    }
    let volumes = note_volumes(table, led, scene.inventory);
    if !volumes.is_empty() {
        purposes.push(format!("note the volume of {}", listed(&volumes)));
    }
    if restore::is_complete(scene, table) {
        purposes.push("record that the restore is complete".to_owned());
        table.restored = None;
    }
    if table.server_ensemble_id.is_none() {
        table.server_ensemble_id = agreed_id(scene.servers, led);
    }
    purposes
}

/// Makes the table what it is to be, if it is still as it was read.
pub fn replace(desired: &Desired, stored: &StoredTable, table: &Table, purpose: String) -> Step {
    let read = json!({ "metadata": stored.version.metadata() });
    Step::Replace { object: config_map::members(desired, table).onto(&read), purpose }
}

/// Notes who comes and who left.
fn note_members(table: &mut Table, entries: &Entries) -> Vec<String> {
    let mut purposes = Vec::new();
    let ids = |members: &[Member]| members.iter().map(|member| member.id).collect();
    if !entries.entering.is_empty() {
        table.former.retain(|it| entries.entering.iter().all(|member| member.pod != it.pod));
        table.members.extend(entries.entering.iter().cloned());
        table.members.sort_by_key(|member| member.id);
        purposes.push(format!("enter {}", listed(&ids(&entries.entering))));
    }
    let left = table.members.extract_if(.., |member| entries.leaving.contains(&member.id));
    let left: Vec<Member> = left.collect();
    if !left.is_empty() {
        purposes.push(format!("strike {}", listed(&ids(&left))));
        table.former.extend(left);
    }
    purposes
}

/// Notes what single servers are told.
fn note_orders(table: &mut Table, orders: Orders) -> Vec<String> {
    let fence = (table.orders.fence != orders.fence).then(|| match &orders.fence {
        Some(Fence { server, unaware_pod: None }) => format!("note that server {server} is fenced"),
        Some(Fence { server, .. }) => format!("note that server {server} is to be fenced"),
        None => "note that nobody is fenced".to_owned(),
    });
    let anew = (table.orders.anew != orders.anew).then(|| match orders.anew {
        Some(server) => format!("note that server {server} begins anew"),
        None => "note that nobody begins anew".to_owned(),
    });
    table.orders = orders;
    fence.into_iter().chain(anew).collect()
}

/// Withdraws a recovery that was overtaken: others serve by an earlier configuration. The survivor
/// would read when it starts again, on whatever day, that it is alone.
fn withdraw_recovery(table: &mut Table, led: &Led) -> bool {
    let (Some(recovered), Some(alone)) = (&mut table.recovered, &mut table.configuration) else {
        return false;
    };
    // What a server is told counts for one less: see `config_map::members`.
    let is_overtaken = recovered.survivor.is_some_and(|survivor| alone.voters == [survivor].into())
        && led.voters != alone.voters
        && led.version < alone.version - 1;
    if is_overtaken {
        *alone = Configuration { version: led.version, voters: led.voters.clone() };
        *recovered = Recovered { nonce: recovered.nonce.clone(), ..Recovered::default() };
    }
    is_overtaken
}

/// Notes the configuration in force, if it is news. Servers that only know their files have none.
fn note_configuration(table: &mut Table, led: &Led) -> bool {
    let noted = table.configuration.as_ref().map_or(0, |noted| noted.version);
    let is_news = led.version > noted;
    if is_news {
        let (version, voters) = (led.version, led.voters.clone());
        table.configuration = Some(Configuration { version, voters });
    }
    is_news
}

/// Notes on which volume each synchronized server is; says whose has changed.
fn note_volumes(table: &mut Table, led: &Led, inventory: &Inventory) -> BTreeSet<ServerId> {
    let mut changed = BTreeSet::new();
    for member in table.members.iter_mut().filter(|member| led.synced.contains(&member.id)) {
        let volume = inventory.seen.volume_of(&member.pod);
        let Some(volume) = volume.filter(|it| member.volume_uid.as_ref() != Some(&it.uid)) else {
            continue;
        };
        member.volume_uid = Some(volume.uid.clone());
        changed.insert(member.id);
    }
    changed
}

/// What all synchronized servers call the ensemble.
fn agreed_id(servers: &[Server], led: &Led) -> Option<String> {
    let synced = servers.iter().filter(|server| led.synced.contains(&server.member.id));
    let mut ids = synced.map(|server| server.report.as_ref()?.ensemble_id.as_ref());
    let first = ids.next()??;
    ids.all(|id| id == Some(first)).then(|| first.clone())
}

/// What halted the rollout.
fn halted(scene: &Scene<'_>, rolling: &Rolling) -> Option<Halted> {
    let Phase::Halted(halt) = &rolling.phase else { return None };
    let Halt { cause, why, server, epoch } = halt.clone();
    Some(Halted { asked: scene.asked.to_owned(), cause, reason: why, server, epoch })
}
