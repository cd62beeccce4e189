//! Tests the parsing of a server's `/metrics` and `/status` responses.

use api::standby::Reachability;
use api::status::Status;
use planner::crd::standby::StandbyState;
use planner::crd::status::{Position, Role};
use planner::model::quorum::ServerId;
use planner::observed::server_report::{ServerReport, TreeMemory};
use planner::observed::standby_report::History;
use serde_json::json;

const LEADER: &str = r#"# HELP zab_role Current role.
# TYPE zab_role gauge
zab_role{role="leader"} 1
zab_server_id 2
zab_leader_id 2
zab_epoch 5
zab_committed_epoch 5
zab_committed_index 12
zab_config_version 12884901888
zab_voter_synced{id="1"} 1
zab_voter_synced{id="2"} 1
zab_voter_synced{id="3"} 0
zab_voter_lag_transactions{id="1"} 0
zab_voter_lag_transactions{id="3"} 1400
zab_serving 1
zab_recovery_progress_ratio 1
zab_build_info{version="0.1.0 \"}\" x",revision="abc"} 1
zab_memory_budget_bytes{budget="connections"} 5
zab_memory_budget_bytes{budget="tree"} 900
zab_memory_used_bytes{budget="tree"} 800
zab_memory_writes_refused_total 7
avg_latency 0.5 1700000000000
"#;

#[test]
fn leader_reports_its_synced_voters() {
    let report = ServerReport::parse(LEADER).unwrap();
    assert_eq!(report.role, Role::Leader);
    assert_eq!(report.leader, Some(ServerId(2)));
    assert_eq!(report.committed, Position { epoch: 5, counter: 12 });
    assert_eq!(report.configuration, 3 << 32);
    assert_eq!(report.voters, [ServerId(1), ServerId(2), ServerId(3)].into());
    assert_eq!(report.synced, [ServerId(1), ServerId(2)].into());
    assert_eq!(report.version.as_deref(), Some("0.1.0 \"}\" x"));
    let tree = TreeMemory { used_bytes: 800, budget_bytes: 900, refused_writes: 7 };
    assert_eq!(report.tree, Some(tree));
}

#[test]
fn metrics_without_a_required_series_are_rejected() {
    let needed = [
        "zab_role",
        "zab_epoch",
        "zab_leader_id",
        "zab_committed_epoch",
        "zab_committed_index",
        "zab_serving",
    ];
    for name in needed {
        let body: String = LEADER
            .lines()
            .filter(|line| !line.starts_with(name))
            .map(|l| format!("{l}\n"))
            .collect();
        let error = ServerReport::parse(&body).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn truncated_or_foreign_metrics_are_rejected() {
    for body in ["", "zab_role{role=\"leader", "<html>", "zab_role{role=\"king\"} 1"] {
        assert!(ServerReport::parse(body).is_err(), "{body}");
    }
}

#[test]
fn detached_server_reports_its_history_and_the_source() {
    let standby = json!({
        "phase": "detached", "attempt": 2, "accepted_epoch": 4, "lag_ms": 12,
        "history": { "epoch": 3, "zxid": "0x300000007" }, "unlisted_voters": [4],
        "source": [
            { "id": 1, "address": "a:3888", "state": "refuses" },
            { "id": 2, "address": "b:3888", "state": "of a later release" },
        ],
    });
    let status = Status::parse(&json!({ "standby": standby }).to_string()).unwrap();
    let report = ServerReport::parse(LEADER).unwrap().with_status(status).standby.unwrap();
    assert_eq!((report.state, report.attempt), (StandbyState::Detached, 2));
    assert_eq!(report.history, Some(History { epoch: 3, zxid: 0x3_0000_0007 }));
    assert!(report.source.values().eq(&[Reachability::Refuses, Reachability::Unknown]));
    assert_eq!(report.unlisted_voters, [ServerId(4)].into());
}
