//! Tests of `/metrics`, `mntr` and the reference page.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use super::series::{Kind, Scope};
use super::{mntr, render, table};
use crate::monitoring::status::tests::{leader, looking};
use crate::monitoring::status::{ServerStatus, Serving};
use crate::runtime::process_stats::ProcessStats;

fn lines(status: &ServerStatus) -> BTreeSet<String> {
    render(status, &ProcessStats::read()).lines().map(str::to_owned).collect()
}

#[test]
fn leader_reports_which_voters_are_synced() {
    let lines = lines(&leader());
    for line in [
        "zab_role{role=\"leader\"} 1",
        "zab_server_id 3",
        "zab_leader_id 3",
        "zab_serving 1",
        "zab_epoch 2",
        "zab_committed_epoch 2",
        "zab_committed_index 119",
        "zab_config_version 0",
        "zab_recovery_progress_ratio 1",
        "zab_voter_synced{id=\"1\"} 1",
        "zab_voter_synced{id=\"2\"} 0",
        "zab_voter_synced{id=\"3\"} 1",
        "zab_voter_synced{id=\"4\"} 0",
        "zab_voter_lag_transactions{id=\"1\"} 2",
        "zab_voter_lag_transactions{id=\"2\"} 121",
        "zab_voter_lag_transactions{id=\"3\"} 1",
        "znode_count 7",
        "election_time_count 1",
        "zab_snapshot_failures_total 0",
        "zab_disk_free_bytes{directory=\"data\"} 300",
        "zab_disk_size_bytes{directory=\"data\"} 1000",
        "quorum_size 4",
        "fsynctime{quantile=\"0.5\"} 1.5",
        "snapshottime{quantile=\"0.5\"} NaN",
        "fsynctime_count 1",
        "fsynctime_sum 1.5",
        "zab_fsync_duration_seconds_bucket{le=\"0.001024\"} 0",
        "zab_fsync_duration_seconds_bucket{le=\"0.002048\"} 1",
    ] {
        assert!(lines.contains(line), "{line}\n{lines:#?}");
    }
    assert!(!lines.iter().any(|line| line.starts_with("zab_voter_lag_transactions{id=\"4\"")));
}

#[test]
fn failovers_are_counted_by_cause() {
    let lines = lines(&leader());
    for line in [
        "zab_failure_timeout_seconds 0.5",
        "zab_leader_suspicions_total 4",
        r#"zab_failovers_total{cause="leader_silent"} 3"#,
        r#"zab_failovers_total{cause="disk_stalled"} 2"#,
        r#"zab_failovers_total{cause="superseded"} 1"#,
    ] {
        assert!(lines.contains(line), "{line}");
    }
}

#[test]
fn server_without_a_leader_reports_looking() {
    let lines = lines(&looking());
    for line in ["zab_role{role=\"looking\"} 1", "zab_leader_id 0", "zab_serving 0"] {
        assert!(lines.contains(line), "{line}");
    }
    assert!(!lines.iter().any(|line| line.starts_with("zab_voter_synced")));
    assert_eq!(lines.iter().filter(|line| line.starts_with("zab_role{")).count(), 1);
}

#[test]
fn every_series_has_a_help_and_a_type() {
    let text = render(&leader(), &ProcessStats::read());
    let named = |what: &str| -> BTreeSet<String> {
        let lines = text.lines().filter_map(|line| line.strip_prefix(what));
        lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
    };
    let (helps, types) = (named("# HELP "), named("# TYPE "));
    assert_eq!(helps, types);
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let name = line.split(['{', ' ']).next().unwrap();
        let stem = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        assert!(types.contains(name) || types.contains(stem.unwrap_or(name)), "{line}");
    }
}

#[test]
fn read_only_server_is_not_reported_as_serving() {
    let status = ServerStatus { serving: Serving::ReadOnly, ..looking() };
    let lines = lines(&status);
    for line in ["zab_role{role=\"looking\"} 1", "zab_serving 0", "zab_read_only 1"] {
        assert!(lines.contains(line), "{line}");
    }
    assert!(!lines.iter().any(|line| line.starts_with("zab_voter_synced")));
    assert!(mntr_lines(&status).contains("server_state read-only"));
}

#[test]
fn names_are_unique() {
    let text = render(&leader(), &ProcessStats::read());
    let mut seen = BTreeSet::new();
    for line in text.lines() {
        assert!(seen.insert(line.rsplit_once(' ').unwrap().0), "{line}");
    }
}

#[test]
fn namespace_is_escaped_in_a_label_and_prefixes_a_key() {
    let mut status = leader();
    let summary = status.replication.writes.0.entry("a\"b\\".to_owned()).or_default();
    summary.record(std::time::Instant::now(), 7, 2);
    assert!(lines(&status).contains(r#"write_per_namespace_sum{key="a\"b\\"} 14"#));
    assert!(mntr_lines(&status).contains(r#"sum_a"b\_write_per_namespace 14"#));
}

/// collectd reads 4,096 bytes, and the Nagios check of Apache ZooKeeper reads 2,048.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn mntr_starts_with_the_keys_that_agents_read() {
    let mut status = leader();
    for number in 0..12 {
        let summary = status.replication.writes.0.entry(format!("app{number}")).or_default();
        summary.record(std::time::Instant::now(), 7, 2);
    }
    let lines = mntr(&status, &ProcessStats::read()).into_iter();
    let text = String::from_iter(lines.map(|(key, value)| format!("zk_{key}\t{value}\n")));
    let keys = "version server_state avg_latency min_latency max_latency packets_received \
        packets_sent num_alive_connections outstanding_requests znode_count watch_count \
        ephemerals_count approximate_data_size open_file_descriptor_count uptime learners \
        max_file_descriptor_count synced_followers pending_syncs last_proposal_size \
        min_proposal_size max_proposal_size";
    for key in keys.split(' ') {
        assert!(text[..2000].contains(&format!("zk_{key}\t")), "{key} is not in {text:.2000}");
    }
}

#[test]
fn mntr_has_whole_milliseconds_and_decimal_means() {
    let lines = mntr_lines(&leader());
    for line in [
        "avg_updatelatency 9.0",
        "p999_updatelatency 9",
        "avg_readlatency 0.4",
        "max_readlatency 0",
        "avg_latency 4.7",
        "last_proposal_size -1",
        "peer_state leading - broadcast",
    ] {
        assert!(lines.contains(line), "{line}\n{lines:#?}");
    }
}

#[test]
fn reference_page_has_the_current_tables() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
    let found = std::fs::read_to_string(&path).unwrap();
    let mut page = found.clone();
    for (name, groups) in [("OWN", table::OWN), ("ZOOKEEPER", table::ZOOKEEPER)] {
        let begin = format!(
            "<!-- BEGIN generated from {name} in server/src/monitoring/metrics/table.rs -->\n"
        );
        let start = page.find(&begin).unwrap() + begin.len();
        let end = start + page[start..].find("<!-- END generated -->").unwrap();
        page.replace_range(start..end, &markdown(groups));
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return std::fs::write(&path, page).unwrap();
    }
    assert_eq!(found, page, "the page is outdated; run this test with UPDATE_GOLDENFILES=1");
}

fn mntr_lines(status: &ServerStatus) -> BTreeSet<String> {
    let values = mntr(status, &ProcessStats::read());
    values.iter().map(|(key, value)| format!("{key} {value}")).collect()
}

fn markdown(groups: &[table::Group]) -> String {
    let mut text = String::new();
    for (heading, rows) in groups {
        write!(text, "\n### {heading}\n\n| Metric | Type | Meaning |\n|---|---|---|\n").unwrap();
        for series in *rows {
            let labels = match series.labels {
                [] => String::new(),
                labels => format!("{{{}}}", labels.join(",")),
            };
            let kind = match series.kind {
                Kind::DetailedSummary => "detailed summary",
                kind => kind.name(),
            };
            let scope = match series.scope {
                Scope::All => "",
                Scope::EnsembleMembers => " Not on a standalone server.",
                Scope::Voters => " Only on the leader and followers.",
                Scope::Leader => " Only on the leader.",
            };
            let (name, help) = (series.name, series.help);
            writeln!(text, "| `{name}{labels}` | {kind} | {help}{scope} |").unwrap();
        }
    }
    text + "\n"
}
