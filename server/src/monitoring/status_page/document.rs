//! The JSON document that the page polls. It has no znode names or values, no session ids and no
//! client addresses, because the port has no authentication.

use std::time::Instant;

use serde_json::{Value, json};

use super::condition::Condition;
use super::members;
use crate::monitoring::status::{Role, ServerStatus, build, whole_ms};
use crate::runtime::timing::Timing;

/// Returns the document.
pub(super) fn describe(status: &ServerStatus, resident_bytes: Option<u64>, now: Instant) -> Value {
    let build = match build::REVISION {
        "unknown" => build::VERSION.to_owned(),
        revision => format!("{} ({revision})", build::VERSION),
    };
    json!({
        "build": build,
        "server_id": status.server.to_string(),
        "role": status.role,
        "condition": Condition::of(status),
        "uptime_ms": whole_ms(status.uptime),
        "epoch": status.epochs.current.0,
        "last_applied": format!("{:#x}", status.last_applied.0),
        "sessions": status.tree.sessions + status.tree.local_sessions,
        "connections": status.traffic.counters.connections,
        "znodes": status.znode_count(),
        "watches": status.tree.watches,
        "members": members::rows(status),
        "latencies": latencies(status, now),
        "resources": resources(status, resident_bytes),
    })
}

fn latencies(status: &ServerStatus, now: Instant) -> Vec<Value> {
    let row = |name: &str, timing: &Timing| {
        let recent = timing.micros().quantiles(now, &[0.5, 0.99]);
        json!({
            "name": name,
            "count": timing.count(),
            "sum_us": timing.histogram().sum_us(),
            "median_us": recent.as_ref().map(|it| it[0]),
            "p99_us": recent.as_ref().map(|it| it[1]),
        })
    };
    let mut rows = vec![
        row("Reads", &status.traffic.latency.reads),
        row("Writes", &status.traffic.latency.updates),
        row("Log syncs", &status.storage.fsync),
    ];
    if matches!(status.role, Role::Leader | Role::Follower | Role::Observer) {
        rows.push(row("Replication", &status.replication.age_when_applied));
    }
    rows
}

fn resources(status: &ServerStatus, resident_bytes: Option<u64>) -> Vec<Value> {
    let row = |name: &str, used: u64, limit: u64| {
        json!({
            "name": name,
            "used_bytes": used,
            "limit_bytes": limit,
        })
    };
    let tree = |budgets: &[(&str, u64)]| Some(budgets.iter().find(|it| it.0 == "tree")?.1);
    let memory = &status.memory;
    let mut rows = Vec::new();
    rows.extend(resident_bytes.map(|used| row("Memory", used, memory.limit)));
    let tree = tree(&memory.used).zip(tree(&memory.budgets));
    rows.extend(tree.map(|(used, budget)| row("Tree budget", used, budget)));
    // A volume reports what is free. The rest includes reserved blocks, which are not in use.
    rows.extend(status.disks.iter().map(|disk| {
        json!({
            "name": if disk.directory == "log" { "Log volume" } else { "Data volume" },
            "free_bytes": disk.free_bytes,
            "limit_bytes": disk.size_bytes,
        })
    }));
    rows
}
