//! The `ZoneFailureTolerant` condition.

use std::collections::BTreeMap;

use serde_json::json;

use super::finding::Finding;
use crate::crd::spec::Site;
use crate::model::ensemble::{ZoneVoters, zones};
use crate::model::quorum::majority;
use crate::model::reasons::{ConditionStatus, ConditionType, Reason};
use crate::model::site_layout::desired_voters;
use crate::observed::nodes::Nodes;
use crate::plan::Report;
use crate::plan::auto_zones::{ZONES, with_names};
use crate::plan::rollout::phase::Phase;

/// Evaluates whether a majority of in-sync voters would remain after the loss of any one zone.
pub(super) fn tolerant(report: &Report, nodes: &Nodes) -> Finding {
    let voting = report.all_servers().filter(|server| server.has_vote);
    let desired = |site: &Site| ZoneVoters {
        name: Some(site.name.clone()),
        voters: desired_voters(site).into(),
    };
    let sites = &report.desired.sites;
    let zones = match &report.ensemble {
        _ if sites.are_set() && !report.formed => sites.all.iter().map(desired).collect(),
        Some(_) => zones(voting.map(|server| &server.member)),
        None => report.desired.counts.clone(),
    };
    if zones.iter().all(|zone| zone.name.is_none()) {
        return unpinned(report, nodes);
    }
    let voters: usize = zones.iter().map(|zone| zone.voters).sum();
    // Sites count as zones, but the messages call them sites.
    let noun = if sites.are_set() { "site" } else { "zone" };
    zone_layout(&zones, voters, noun)
        .unwrap_or_else(|| zone_tolerant_now(&zones, voters, noun, report))
}

/// Reports where the voters of an ensemble without zones run, and how to pin them.
fn unpinned(report: &Report, nodes: &Nodes) -> Finding {
    let finding = |reason, message: String| {
        Finding::new(ConditionType::ZoneFailureTolerant, ConditionStatus::False, reason, message)
    };
    let voters = Vec::from_iter(report.servers.iter().filter(|server| server.has_vote));
    let mut by_zone: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for server in &voters {
        if let Some(zone) = nodes.zone_of(server.node()) {
            by_zone.entry(zone).or_default().push(&server.member.pod);
        }
    }
    let Some(most) = by_zone.values().map(Vec::len).max() else {
        let cause = match report.desired.has_auto_zones {
            true => "spec.autoZones did not find three zones at the bootstrap",
            false => "spec.zones is empty",
        };
        let message = format!(
            "{cause}, so the scheduler places the servers, and the loss of one zone may break the \
             quorum. Set spec.zones to pin the voters to zones."
        );
        return finding(Reason::NoZones, message);
    };
    let (reason, risk) = match voters.len() - most < majority(voters.len()) {
        true => (Reason::SharedZone, "The loss of one zone would break the quorum"),
        false => (Reason::NoZones, "Nothing keeps them in separate zones"),
    };
    let places = by_zone.iter().map(|(zone, pods)| format!("{} in {zone}", pods.join(", ")));
    let places = Vec::from_iter(places).join("; ");
    finding(reason, format!("The voters run here: {places}. {risk}. {}", advice(report, nodes)))
}

fn advice(report: &Report, nodes: &Nodes) -> String {
    let desired = &report.desired;
    let mut zones = with_names(&nodes.usable_zones);
    zones.truncate(ZONES);
    if zones.len() < ZONES {
        return "The pods need nodes in three zones to survive the loss of one.".to_owned();
    }
    zones.sort();
    let zone = |(name, value)| json!({ "name": name, "topologyValue": value });
    let mut spec = json!({ "zones": Vec::from_iter(zones.into_iter().map(zone)) });
    if desired.counts.iter().map(|zone| zone.voters).sum::<usize>() < ZONES {
        spec["replicas"] = json!(ZONES);
    }
    format!(
        "To move the voters to three zones without downtime, run: kubectl -n {} patch zab {} \
         --type=merge --patch '{}'",
        desired.namespace,
        desired.name,
        json!({ "spec": spec })
    )
}

/// Returns a `False` finding if the zone layout alone cannot tolerate the loss of a zone.
fn zone_layout(zones: &[ZoneVoters], voters: usize, noun: &str) -> Option<Finding> {
    let finding = |reason, message| {
        Some(Finding::new(
            ConditionType::ZoneFailureTolerant,
            ConditionStatus::False,
            reason,
            message,
        ))
    };
    let too_big = zones.iter().filter(|zone| voters - zone.voters < majority(voters));
    let too_big: Vec<&str> = too_big.filter_map(|zone| zone.name.as_deref()).collect();
    if too_big.is_empty() {
        return None;
    }
    finding(
        Reason::ZoneTooBig,
        format!(
            "The loss of {noun} {} would leave fewer than a majority of the {voters} voters. \
             Spread the voters evenly over at least three {noun}s.",
            too_big.join(" or ")
        ),
    )
}

/// Evaluates the condition from the voters that are currently in sync.
fn zone_tolerant_now(zones: &[ZoneVoters], voters: usize, noun: &str, report: &Report) -> Finding {
    let finding = |status, reason, message| {
        Finding::new(ConditionType::ZoneFailureTolerant, status, reason, message)
    };
    let Some(leader_view) = report.view.leader_view() else {
        return finding(
            ConditionStatus::Unknown,
            Reason::QuorumUnknown,
            format!(
                "The {noun} layout tolerates the loss of one {noun}, but it is unknown which \
                 voters are in sync."
            ),
        );
    };
    let fatal: Vec<&str> = zones
        .iter()
        .filter_map(|zone| zone.name.as_deref())
        .filter(|zone| {
            let left = report.all_servers().map(|server| &server.member).filter(|member| {
                leader_view.synced.contains(&member.id) && member.zone.as_deref() != Some(zone)
            });
            left.count() < majority(voters)
        })
        .collect();
    if fatal.is_empty() {
        return finding(
            ConditionStatus::True,
            Reason::AnyZoneMayFail,
            format!("The quorum survives the loss of any one of the {} {noun}s.", zones.len()),
        );
    }
    let reason = match report.rollout.phase {
        Phase::Rolling => Reason::RolloutInProgress,
        _ => Reason::MembersDown,
    };
    finding(
        ConditionStatus::False,
        reason,
        format!(
            "Only {} of {voters} voters are in sync, so the loss of {noun} {} would break the \
             quorum.",
            leader_view.synced.len(),
            fatal.join(" or "),
        ),
    )
}
