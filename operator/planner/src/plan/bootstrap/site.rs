//! Decides how a site starts: it bootstraps the ensemble, or it joins.
//!
//! Only the primary site bootstraps, and only with proof that no ensemble exists. Each server of
//! the other sites must report that it is empty, and that it waits for exactly the servers of the
//! primary site. A site that would bootstrap starts no server before that, so two such sites never
//! give each other the proof. A primary site that has lost everything therefore joins.

use std::collections::BTreeSet;

use crate::crd::site_status::PRIMARY_SITE;
use crate::crd::spec::SiteState;
use crate::error::{Refusal, SpecError};
use crate::model::address::MemberList;
use crate::model::desired::Desired;
use crate::model::ensemble::{Configuration, Member};
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::model::site_layout::{self, IDS_PER_SITE, desired_voters};
use crate::objects::config_map;
use crate::observed::inventory::{BootstrapPermission, Inventory};
use crate::observed::other_sites::{are_used, current_list, remote_lines, remote_list};
use crate::plan::step::Wait;
use crate::stored::members_json::{MemberTable, SiteRecord};

/// Returns whether a site without a bootstrap ConfigMap joins. `has_data` says that its PVCs or its
/// status show an ensemble.
///
/// # Errors
/// Returns what the site waits for before it can decide.
pub fn joins(desired: &Desired, inventory: &Inventory, has_data: bool) -> Result<bool, Wait> {
    let name = &desired.name;
    let sites = &desired.sites;
    let Some(local) = sites.local() else { return Ok(has_data) };
    let report =
        |member: &Member| inventory.outside.reports.get(&member.address.as_ref()?.client());
    let has_pods = !inventory.group.pods.as_ref().is_ok_and(|pods| pods.is_empty());
    let mut own = site_layout::members(name, local, local.voters).filter(|_| !has_pods);
    if let Some(Member { id, .. }) = own.find(|it| report(it).is_some_and(Result::is_ok)) {
        let message = format!(
            "Server {id} of site {} already runs elsewhere. Each site has one ZabCluster, and each \
             Kubernetes cluster needs its own site name.",
            local.name
        );
        return Err(Wait::new(Reason::NameTaken, message));
    }
    let primary = primary_voters(desired);
    let waiting = |detail: String| Wait::new(Reason::WaitingForSite, detail);
    if has_data || current_list(inventory).is_some() {
        return Ok(true);
    }
    if primary.voters.is_empty() {
        let message =
            format!("No site responds, and {PRIMARY_SITE} is not Active, so none bootstraps.");
        return Err(waiting(message));
    }
    if sites.primary != sites.own {
        return Ok(true);
    }
    let others = sites.all.iter().filter(|site| site.name != sites.own);
    for member in others.flat_map(|site| site_layout::members(name, site, site.voters)) {
        let detail = match report(&member) {
            Some(Ok(it)) if it.id != member.id || it.members.as_ref() != Some(&primary) => {
                "it waits for other servers, so its site has another spec"
            }
            Some(Ok(it)) if it.has_formed() => "it has data",
            Some(Ok(_)) => continue,
            Some(Err(error)) => &error.to_string(),
            None => "its site is Lost",
        };
        let site = member.zone.unwrap_or_default();
        let address = member.address;
        return Err(waiting(format!(
            "This site starts when it finds the ensemble, or only empty servers in all other \
             sites. Waiting for server {} of site {site} at {}: {detail}.",
            member.id,
            address.map(|it| it.client()).unwrap_or_default(),
        )));
    }
    Ok(false)
}

/// Returns the message of a site that has not found the ensemble, with the primary site's answer.
pub fn waiting_message(desired: &Desired, inventory: &Inventory) -> String {
    let primary = &desired.sites.primary;
    let site = desired.sites.named(primary).into_iter();
    let first = site.flat_map(|site| site_layout::members(&desired.name, site, 1)).next();
    let detail = first.and_then(|member| {
        let address = member.address?.client();
        let error = inventory.outside.reports.get(&address)?.as_ref().err()?;
        Some(format!(" Its server at {address} does not respond: {error}."))
    });
    format!("Waiting for site {primary} to bootstrap the ensemble.{}", detail.unwrap_or_default())
}

/// Returns the configuration with which the primary site bootstraps.
fn primary_voters(desired: &Desired) -> MemberList {
    let primary = desired.sites.named(&desired.sites.primary).into_iter();
    let members =
        primary.flat_map(|site| site_layout::members(&desired.name, site, desired_voters(site)));
    let voters = members.map(|member| (member.id, config_map::voter(desired, &member)));
    MemberList { voters: voters.collect(), ..MemberList::default() }
}

/// Gives the members of this site their ids and addresses, and adds those that still vote.
pub fn with_addresses(desired: &Desired, inventory: &Inventory, known: Vec<Member>) -> Vec<Member> {
    let Some(local) = desired.sites.local() else { return known };
    let voters = current_list(inventory).map(|list| &list.voters);
    let is_needed = |member: &Member| {
        let address = member.peer_address(&desired.name, &desired.namespace);
        known.iter().any(|other| other.pod == member.pod)
            || voters
                .and_then(|lines| lines.get(&member.id))
                .is_some_and(|line| line.contains(&address))
    };
    let own = site_layout::members(&desired.name, local, IDS_PER_SITE).filter(is_needed);
    let others = known.iter().filter(|member| member.zone.as_ref() != Some(&local.name));
    let mut members: Vec<Member> = others.cloned().chain(own).collect();
    members.sort_by_key(|member| member.id);
    members
}

/// Returns the voters of this site that `table` lacks, if it was created before this site saw the
/// ensemble. A site that was deleted and created again may have had more voters than its spec has.
///
/// A later table gets no voters this way. It may be a copy that was restored for a drill, and a
/// server with a new volume would then take the place of the original.
pub fn earlier_voters(
    desired: &Desired,
    inventory: &Inventory,
    table: &MemberTable,
) -> Vec<Member> {
    if table.site.is_none() || table.configuration.iter().any(|it| it.version > 0) {
        return Vec::new();
    }
    let mut voters = with_addresses(desired, inventory, Vec::new());
    voters.retain(|voter| {
        table.members.iter().all(|member| member.id != voter.id && member.pod != voter.pod)
    });
    voters
}

/// Adds the site and the voters of the other sites to a new `table`. `joins` is false while this
/// site bootstraps.
///
/// # Errors
/// Fails if the address of a voter is unknown. A list without it could let a minority elect.
pub fn complete_table(
    desired: &Desired,
    inventory: &Inventory,
    joins: bool,
    table: &mut MemberTable,
) -> Result<(), Refusal> {
    if !desired.sites.are_set() {
        return Ok(());
    }
    let recorded = table.configuration.as_ref();
    let reported = current_list(inventory);
    let reported =
        reported.filter(|list| recorded.is_none_or(|stored| stored.version <= list.version));
    let list = if !joins {
        MemberList::default()
    } else if let Some(list) = reported {
        list.clone()
    } else if let Some(Configuration { version, voters }) = recorded {
        let line = |id: &ServerId| {
            let own = table.members.iter().find(|member| member.id == *id).cloned();
            let member = own.or_else(|| desired.sites.member(&desired.name, *id));
            let unknown = || Refusal(format!("voter {id} belongs to no site in the spec"));
            Ok((*id, config_map::voter(desired, &member.ok_or_else(unknown)?)))
        };
        let voters = voters.iter().map(line).collect::<Result<_, Refusal>>()?;
        MemberList { version: *version, voters, ..MemberList::default() }
    } else {
        primary_voters(desired)
    };
    if !list.voters.is_empty() {
        table.configuration = Some(Configuration { version: list.version, voters: list.ids() });
    }
    let remote = remote_lines(desired, &table.members, &list).voters.into_values().collect();
    table.site = Some(SiteRecord { remote, ..SiteRecord::new(desired) });
    table.has_server_services = true;
    Ok(())
}

/// Whether this site joins, and has not seen the ensemble yet.
pub fn is_waiting(table: &MemberTable, inventory: &Inventory) -> bool {
    let mut records = inventory.bootstrap.iter().flatten();
    table.site.is_some()
        && table.configuration.as_ref().is_none_or(|stored| stored.version == 0)
        && records.all(|record| record.permission == BootstrapPermission::Closed)
        && !inventory.recorded.bootstrapped
}

/// Whether the spec has changed the addresses that the servers of a new site start with, or has
/// made a waiting site the primary site.
pub fn has_other_addresses(desired: &Desired, table: &MemberTable, is_waiting: bool) -> bool {
    let primary = remote_lines(desired, &table.members, &primary_voters(desired));
    let has_other_voters = |site: &SiteRecord| !site.remote.iter().eq(primary.voters.values());
    let is_primary = desired.sites.own == desired.sites.primary;
    moved_member(desired, table).is_some()
        || (is_waiting && (is_primary || table.site.iter().any(has_other_voters)))
}

/// Returns a member of this site to which the spec gives another id, host or port.
fn moved_member<'a>(desired: &Desired, table: &'a MemberTable) -> Option<&'a Member> {
    let local = desired.sites.local()?;
    let address =
        |member: &Member| (member.id, member.address.as_ref().map(|address| address.client()));
    table.members.iter().filter(|member| member.is_of_site()).find(|member| {
        let mut wanted = site_layout::members(&desired.name, local, IDS_PER_SITE);
        !wanted.any(|other| other.pod == member.pod && address(&other) == address(member))
    })
}

/// Returns a message if the members ConfigMap was made for another site or namespace. Its servers
/// would take the place of the original ones.
pub fn copy_message(desired: &Desired, table: &MemberTable) -> Option<String> {
    let SiteRecord { name, namespace, .. } = table.site.as_ref()?;
    (*name != desired.sites.own || *namespace != desired.namespace).then(|| {
        format!(
            "Reconciliation is blocked: these servers belong to site {name} in namespace \
             {namespace}, but this is site {:?} in namespace {}. Correct the operator's site. If \
             this is a restored copy, delete the ZabCluster and its PVCs.",
            desired.sites.own, desired.namespace
        )
    })
}

/// Returns an error if the sites do not fit the existing servers.
pub fn problem(desired: &Desired, inventory: &Inventory) -> Option<SpecError> {
    if !are_used(desired, inventory) {
        return None;
    }
    let stored = inventory.members().filter(|_| inventory.recorded.bootstrapped);
    let problem = stored.and_then(|stored| conflict(desired, &stored.table));
    problem.or_else(|| taken_id(desired, inventory)).map(SpecError::Sites)
}

fn conflict(desired: &Desired, table: &MemberTable) -> Option<String> {
    let sites = &desired.sites;
    let has_remote = table.site.as_ref().is_some_and(|site| !site.remote.is_empty());
    let is_exposed = table.members.iter().any(Member::is_of_site);
    let is_renamed = |member: &&Member| {
        member.is_of_site() != sites.are_set()
            && desired.counts.iter().any(|count| count.name == member.zone)
    };
    if is_exposed && let Some(insecurity) = sites.insecurity {
        return Some(format!("servers of a site still run, and {insecurity}"));
    }
    if let Some(member) = table.members.iter().find(is_renamed) {
        return Some(format!("a site and a zone would share the pod {}; rename one", member.pod));
    }
    if !sites.are_set() {
        return has_remote.then(|| "other sites still have voters; drain them first".to_owned());
    }
    let is_standby = table.standby.as_ref().is_some_and(|standby| standby.belongs_to_source());
    if is_standby || !table.observers.is_empty() {
        return Some("a standby or an ensemble with observer pools cannot have sites".to_owned());
    }
    if sites.own != sites.primary && table.members.iter().any(|member| !member.is_of_site()) {
        return Some(format!(
            "this ensemble has data of its own, so it can only become the site in {PRIMARY_SITE}"
        ));
    }
    let Member { id, pod, .. } = moved_member(desired, table)?;
    Some(format!(
        "server {id} ({pod}) would get another id, host or port; revert firstServerId, hostPattern \
         and firstNodePort, or move the voters to a new site"
    ))
}

/// Returns an error if another server has an id that this site would use.
fn taken_id(desired: &Desired, inventory: &Inventory) -> Option<String> {
    let local = desired.sites.local().filter(|site| site.state == SiteState::Active)?;
    let table = inventory.members().map(|stored| &stored.table);
    let members = table.map_or(&[][..], |table| &table.members);
    let remote: BTreeSet<ServerId> = remote_list(desired, members, inventory).ids();
    let is_taken = |wanted: &Member| {
        let mut known = members.iter().chain(table.iter().flat_map(|table| &table.former));
        remote.contains(&wanted.id)
            || known.any(|other| other.id == wanted.id && other.pod != wanted.pod)
    };
    let id = site_layout::members(&desired.name, local, local.voters).find(is_taken)?.id;
    Some(format!("another server has the id {id}; choose another firstServerId for this site"))
}
