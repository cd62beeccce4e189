//! The conditions that the other sites put on restarts and on changes of the voters.
//!
//! The health gate protects the majority: no voter is taken down while one of another site is not
//! up. The lock closes the gap between that observation and the restart.

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim_annotations::originality;
use super::context::PlanContext;
use super::format::counted;
use super::step::{PlanBuilder, Wait};
use super::timing::{self, LOST_SECONDS};
use crate::crd::site_status::PRIMARY_SITE;
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::model::site_layout::{LAYOUT, desired_voters};
use crate::observed::server::Server;
use crate::stored::sites_json::Lock;

/// The time after which a silent operator no longer delays the others. An operator writes the lock
/// before each restart, and sends no request that is planned from observations this old.
const ABANDONED: Duration = Duration::from_secs(LOST_SECONDS.unsigned_abs());
/// The time within which a server finds a leader, if it knows any of the current voters.
const OUTDATED: Duration = Duration::from_secs(30);

/// Returns the lock, if this site holds it.
pub fn own_lock<'a>(context: &PlanContext<'a>) -> Option<&'a Lock> {
    let lock = context.sites.shared.as_ref()?.state.lock.as_ref()?;
    (lock.site == context.desired.sites.own).then_some(lock)
}

/// Returns why this site cannot take the lock now, as a clause.
pub fn lock_blocker(context: &PlanContext<'_>) -> Option<String> {
    let sites = &context.desired.sites;
    let Some(shared) = &context.sites.shared else {
        return (!context.sites.voters.is_empty()).then(|| "no leader is known".to_owned());
    };
    let Lock { site, .. } = shared.state.lock.as_ref()?;
    let is_void = *site == sites.own || sites.is_lost(site) || shared.unchanged_for >= ABANDONED;
    (!is_void).then(|| format!("site {site} holds the restart lock"))
}

/// Returns why no voter of this site may go down now, as a clause.
pub fn restart_blocker(context: &PlanContext<'_>) -> Option<String> {
    if context.sites.voters.is_empty() {
        return None;
    }
    if let Some(down) = context.sites.voters.iter().find(|server| !server.is_up()) {
        return Some(format!("server {} ({}) is not up", down.member.id, down.member.pod));
    }
    lock_blocker(context)
}

/// Whether this site may prepare to take a voter down: it is the only site, or it holds the lock
/// and the other sites are up.
pub fn has_turn(context: &PlanContext<'_>) -> bool {
    context.sites.voters.is_empty()
        || (own_lock(context).is_some() && restart_blocker(context).is_none())
}

/// Whether this site is the primary site in its own spec, and in that of every site that votes.
pub fn is_agreed_primary(context: &PlanContext<'_>) -> bool {
    let PlanContext { desired, sites, .. } = *context;
    desired.problem.is_none()
        && desired.sites.are_set()
        && desired.sites.own == desired.sites.primary
        && context.servers.iter().any(|server| server.has_vote)
        && !sites.published(desired).into_keys().any(|site| differs(context, site, PRIMARY_SITE))
}

fn differs(context: &PlanContext<'_>, site: &str, field: &str) -> bool {
    context.sites.differences(context.desired, site).iter().any(|it| it == field)
}

/// Whether this site was restored, and none of its servers has joined since. The original may still
/// run, so this site must not write in its name.
pub fn may_be_copy(context: &PlanContext<'_>) -> bool {
    let is_restored = |server: &Server| {
        let mut claims = originality(context.inventory, &server.member.pod);
        server.is_copy() || claims.any(|original| original == Some(false))
    };
    context.servers.iter().any(is_restored) && !context.servers.iter().any(Server::serves)
}

/// Returns a message if the other sites have removed the voters that this site's spec still has.
fn removed_message(context: &PlanContext<'_>) -> Option<String> {
    let PlanContext { desired, sites, servers, .. } = *context;
    let own = &desired.sites.local().filter(|site| desired_voters(site) > 0)?.name;
    let other = sites.published(desired).into_keys().find(|it| differs(context, it, LAYOUT))?;
    // A volume is recorded only for a voter.
    let has_voted = servers.iter().any(|server| server.member.volume_uid.is_some());
    (has_voted && !servers.iter().any(|server| server.has_vote)).then(|| {
        format!(
            "Site {own} was removed from the ensemble, and has no voters. Delete this ZabCluster \
             and its PVCs. To add the site again, apply the same {LAYOUT} here and in the other \
             sites, such as {other}."
        )
    })
}

/// Returns another site whose rollout has servers left to restart.
pub fn rolling_site<'a>(context: &PlanContext<'a>) -> Option<&'a str> {
    let mut published = context.sites.published(context.desired).into_iter();
    let (site, _) =
        published.find(|(_, published)| published.is_some_and(|state| state.is_rolling))?;
    (context.agreed_for < ABANDONED).then_some(site)
}

/// Whether `server` is the leader, and waits for the rollouts of the other sites. A rollout in all
/// sites then causes one election.
pub fn restarts_last(context: &PlanContext<'_>, server: &Server) -> bool {
    context.view.leader_view().is_some_and(|view| view.leader == server.member.id)
        && rolling_site(context).is_some()
}

/// Whether `server` keeps looking for a leader with an outdated list of voters. The sites in that
/// list may be gone, and a server reads the members ConfigMap only at startup. An empty server
/// that started before a restore also has an outdated ensemble id.
pub fn is_left_behind(context: &PlanContext<'_>, server: &Server) -> bool {
    let recorded = context.inventory.members().and_then(|it| it.table.configuration.as_ref());
    // Servers are given the version minus one: see `config_map::dynamic_config`.
    let is_outdated = server.report.as_ref().zip(recorded).is_some_and(|(report, recorded)| {
        report.leader.is_none()
            && report.loading().is_none()
            && report.configuration < recorded.version - 1
    });
    let is_restoring = context.inventory.members().is_some_and(|it| it.table.restored.is_some());
    is_outdated
        && (!context.sites.voters.is_empty() || (is_restoring && server.is_empty()))
        && context.agreed_for >= OUTDATED
        && timing::not_ready_seconds(context, server) >= Some(timing::STUCK_SECONDS)
}

/// Returns why this site may not change the voters now. `leaving` are the voters to remove.
pub fn change_blocker(context: &PlanContext<'_>, leaving: &BTreeSet<ServerId>) -> Option<String> {
    let PlanContext { desired, sites, .. } = *context;
    let synced = context.view.leader_view().map(|view| view.synced.clone()).unwrap_or_default();
    let is_alive = |it: &&Server| leaving.contains(&it.member.id) && synced.contains(&it.member.id);
    if let Some(server) = sites.voters.iter().find(is_alive) {
        let name = timing::display_name(server);
        return Some(format!("{name} is in sync although its site is Lost. Use Draining instead."));
    }
    for (site, published) in sites.published(desired) {
        if site.is_empty() {
            let message = "Some voters belong to no site in this spec. Wait until the first site \
                 has replaced its earlier servers, or list their site again.";
            return Some(message.to_owned());
        }
        if published.is_none_or(|it| it.digests.get(LAYOUT) != desired.sites.digests.get(LAYOUT)) {
            return Some(format!(
                "Waiting until the operator of site {site} has the same {LAYOUT}."
            ));
        }
    }
    let is_own =
        |id: &ServerId| context.server(*id).is_some_and(|server| server.member.is_of_site());
    let site = voter_counts(context).find(|count| count.actual < count.wanted)?.site;
    leaving.iter().any(is_own).then(|| format!("Waiting until site {site} has all its voters."))
}

/// How many voters a site has, and how many the spec gives it.
struct VoterCount<'a> {
    site: &'a str,
    actual: usize,
    wanted: usize,
}

/// Counts the voters of each other site.
fn voter_counts<'a>(context: &PlanContext<'a>) -> impl Iterator<Item = VoterCount<'a>> + use<'a> {
    let PlanContext { desired, sites, .. } = *context;
    let others = desired.sites.all.iter().filter(|site| site.name != desired.sites.own);
    others.map(|site| {
        let voters =
            sites.voters.iter().filter(|voter| voter.member.zone.as_ref() == Some(&site.name));
        VoterCount {
            site: &site.name,
            actual: voters.count(),
            wanted: usize::from(desired_voters(site)),
        }
    })
}

/// Reports the other sites' voters that are down, missing or surplus, and the specs that differ.
pub fn report(context: &PlanContext<'_>, builder: &mut PlanBuilder) {
    let PlanContext { desired, sites, .. } = *context;
    for server in &sites.voters {
        if context.formed
            && let Some(problem) = server.problem()
        {
            builder.wait_for_server(server, Reason::WaitingForSite, format!("Server {problem}."));
        }
    }
    if sites.shared.is_none() || desired.problem.is_some() {
        return;
    }
    if let Some(message) = removed_message(context) {
        builder.waits.insert(0, Wait::new(Reason::SiteRemoved, message));
    }
    for site in sites.published(desired).into_keys() {
        let fields = sites.differences(desired, site).join(", ");
        let message = match site {
            "" => Some("Some voters belong to no site in spec.sites.".to_owned()),
            _ => (!fields.is_empty()).then(|| format!("Site {site} has other values in {fields}.")),
        };
        builder.wait_if_some(Reason::SitesDiffer, message);
    }
    let differing = voter_counts(context).filter(|count| count.actual != count.wanted);
    for VoterCount { site, actual, wanted } in differing {
        let message =
            format!("Site {site} has {}, and should have {wanted}.", counted(actual, "voter"));
        builder.wait(Reason::MembersChange, message);
    }
}
