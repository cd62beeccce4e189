//! Builds `status.standby`.

use crate::crd::standby::{StandbyMember, StandbyPhase, StandbyState, StandbyStatus};
use crate::model::standby_json::Directive;
use crate::observed::inventory::Inventory;
use crate::observed::server::Server;
use crate::observed::source_view::SourceView;
use crate::plan::Report;

/// Returns the state of an ensemble that started as a standby.
pub(super) fn status(report: &Report, inventory: &Inventory) -> Option<StandbyStatus> {
    let recorded = inventory.recorded.standby.as_ref();
    if report.ensemble.is_none() {
        return recorded.cloned();
    }
    let standby = report.standby.as_ref()?;
    let view = SourceView::new(&standby.source, &report.servers);
    let servers = report.servers.iter().filter(|_| standby.belongs_to_source());
    let members: Vec<StandbyMember> = servers.map(member).collect();
    let promoted = standby.promoted.as_ref();
    Some(StandbyStatus {
        phase: match standby.directive {
            Directive::Follow if view.following > 0 => StandbyPhase::Following,
            Directive::Follow => StandbyPhase::Syncing,
            Directive::Detach => StandbyPhase::Detaching,
            Directive::Promote => StandbyPhase::Promoting,
            Directive::Done => StandbyPhase::Promoted,
        },
        source: standby.source.summary(),
        source_leader: view.leader.map(|id| i32::from(id.0)),
        following: i32::try_from(view.following).ok().filter(|_| standby.belongs_to_source()),
        lag_seconds: members.iter().filter_map(|member| member.lag_seconds).min(),
        members,
        // A rebuilt members ConfigMap does not know which server was promoted.
        promoted_from: (promoted.map(|it| it.pod.clone()))
            .or_else(|| recorded?.promoted_from.clone()),
        promoted_zxid: (promoted.map(|it| format!("{:#x}", it.zxid)))
            .or_else(|| recorded?.promoted_zxid.clone()),
    })
}

fn member(server: &Server) -> StandbyMember {
    let state = server.standby().map_or(StandbyState::Unknown, |report| report.state);
    // The position of any other server changes constantly, which would cause endless status writes.
    let is_idle = matches!(state, StandbyState::Searching | StandbyState::Detached);
    let logged = server.report.as_ref().filter(|_| is_idle && !server.is_empty());
    StandbyMember {
        pod: server.member.pod.clone(),
        state,
        lag_seconds: server.standby().and_then(|it| it.lag_ms).map(|ms| rounded(ms / 1000)),
        zxid: logged.map(|it| format!("{:#x}", it.logged.epoch << 32 | it.logged.counter)),
    }
}

/// Rounds down to 0, 1, 2, 5, 10, 20, 50 and so on, because every change causes a status write.
fn rounded(seconds: i64) -> i64 {
    let Some(exponent) = seconds.checked_ilog10() else { return 0 };
    let unit = 10_i64.pow(exponent);
    match seconds / unit {
        5.. => 5 * unit,
        2.. => 2 * unit,
        _ => unit,
    }
}
