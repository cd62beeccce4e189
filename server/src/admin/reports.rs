//! The AdminServer commands that describe this server, its clients and its data.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use replica::shard::Tally;

use super::connections::{self, Detail, interest_set, java_address, last_operation};
use super::environment;
use super::json::JsonWriter;
use super::output::Disconnected;
use super::sessions::{self, Expiries};
use super::sources::{List, Sources, blocking, is_read_only, last_min_max};
use super::watches::{self, ByPath, BySession};
use crate::clients::inspector::ConnectionDetails;
use crate::monitoring::metrics;
use crate::monitoring::status::{Role, ServerStatus, build};
use crate::runtime::process_stats::ProcessStats;

pub(super) async fn configuration(sources: &Sources, status: &ServerStatus, json: &mut JsonWriter) {
    let (process, ensemble) = (&sources.config.process, &sources.config.ensemble);
    let [data, log] = sources.directories().await;
    json.field("client_port", sources.client_address(status).port);
    json.field("data_dir", data.path.to_string_lossy());
    json.field("data_log_dir", log.path.to_string_lossy());
    json.field("tick_time", ensemble.tick_ms);
    json.field("max_client_cnxns", process.client_connections_per_address_max);
    json.field("min_session_timeout", ensemble.min_session_timeout_ms);
    json.field("max_session_timeout", ensemble.max_session_timeout_ms);
    json.field("server_id", status.server.0);
    json.field("client_port_listen_backlog", process.client_backlog);
}

pub(super) fn environment(json: &mut JsonWriter) {
    for (key, value) in environment::entries() {
        json.field(key, value);
    }
}

pub(super) fn initial_configuration(sources: &Sources, json: &mut JsonWriter) {
    let text = environment::public_file(&sources.config.process.entries);
    json.field("initial_configuration", text);
}

pub(super) fn system_properties(sources: &Sources, json: &mut JsonWriter) {
    let host = environment::entries();
    let host = host.iter().map(|(key, value)| (*key, value.as_str()));
    let given = sources.config.process.system_properties();
    let given =
        given.iter().map(|(key, value)| (key.as_str(), environment::public_value(key, value)));
    let sorted: BTreeMap<&str, &str> = host.chain(given).collect();
    // Every response ends with these two keys.
    for (key, value) in sorted.iter().filter(|(key, _)| !["command", "error"].contains(key)) {
        json.field(key, value);
    }
}

pub(super) async fn dirs(sources: &Sources, json: &mut JsonWriter) {
    let [data, log] = sources.directories().await;
    json.field("datadir_size", data.bytes);
    json.field("logdir_size", log.bytes);
}

pub(super) fn hash(sources: &Sources, json: &mut JsonWriter) {
    json.key("digests").array();
    for (zxid, digest) in sources.read_tree(|tree| tree.digest_log().collect::<Vec<_>>()) {
        json.object();
        json.field("zxid", zxid);
        json.field("digest", digest);
        json.field("digest_version", tree::DIGEST_VERSION);
        json.close();
    }
    json.close();
}

pub(super) async fn last_snapshot(sources: &Sources, json: &mut JsonWriter) {
    let data_dir = sources.config.process.data_dir.clone();
    let newest = blocking(move || {
        let (zxid, path) = store::newest_snapshot(&data_dir).ok()??;
        let written = path.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some((format!("{:x}", zxid.0), i64::try_from(written.as_secs()).ok()?))
    });
    let (zxid, seconds) = newest.await.unwrap_or_else(|| (format!("{:x}", -1_i64), -1));
    json.field("zxid", zxid);
    json.field("timestamp", seconds);
}

pub(super) async fn monitor(sources: &Sources, json: &mut JsonWriter) {
    for (key, value) in metrics::mntr(&sources.current_status().await, &ProcessStats::read()) {
        json.field(&key, value);
    }
}

/// Writes the mask, or returns the error for an invalid one.
pub(super) fn set_trace_mask(
    sources: &Sources,
    mask: Option<&str>,
    json: &mut JsonWriter,
) -> Option<String> {
    let required = "setTraceMask requires long traceMask argument";
    let Some(text) = mask else { return Some(required.to_owned()) };
    let Ok(mask) = text.parse() else { return Some(format!("{required}, got {text}")) };
    sources.trace_mask.set(mask);
    json.field("tracemask", mask);
    None
}

pub(super) async fn server_stats(sources: &Sources, json: &mut JsonWriter) {
    let [data, log] = sources.directories().await;
    let status = sources.current_status().await;
    let traffic = &status.traffic;
    json.field("version", build::zookeeper_version());
    json.field("read_only", is_read_only(&status));
    json.key("server_stats").object();
    json.field("packets_sent", traffic.counters.sent);
    json.field("packets_received", traffic.counters.received);
    json.field("fsync_threshold_exceed_count", slow_syncs(&status));
    sizes(json.key("client_response_stats"), traffic.activity.frame_sizes);
    json.field("provider_null", false);
    json.field("server_state", status.server_state());
    json.field("outstanding_requests", status.traffic.counters.outstanding);
    json.field("min_latency", traffic.latency.min_ms());
    json.field("avg_latency", traffic.latency.average_ms());
    json.field("max_latency", traffic.latency.max_ms());
    json.field("data_dir_size", data.bytes);
    json.field("log_dir_size", log.bytes);
    json.field("last_processed_zxid", status.last_applied.0);
    json.field("num_alive_client_connections", status.traffic.counters.connections);
    json.field("uptime", status.uptime.as_millis());
    json.field("auth_failed_count", traffic.auth_failures());
    json.field("non_mtlsremote_conn_count", traffic.plaintext_remote);
    json.field("non_mtlslocal_conn_count", traffic.plaintext_local);
    json.close();
    sizes(json.key("client_response"), traffic.activity.frame_sizes);
    if status.role == Role::Leader {
        sizes(json.key("proposal_stats"), status.replication.proposal_sizes);
    }
    json.field("node_count", status.znode_count());
}

/// Counts the syncs above the bucket bound nearest to Apache ZooKeeper's threshold of one second.
fn slow_syncs(status: &ServerStatus) -> u64 {
    let syncs = &status.storage.fsync;
    let bucket = syncs.histogram().cumulative().find(|(bound_seconds, _)| *bound_seconds >= 1.0);
    bucket.map_or(0, |(_, faster)| syncs.count() - faster)
}

fn sizes(json: &mut JsonWriter, sizes: Tally) {
    let [last, min, max] = last_min_max(sizes);
    json.object();
    json.field("last_buffer_size", last);
    json.field("min_buffer_size", min);
    json.field("max_buffer_size", max);
    json.close();
}

pub(super) async fn connections(
    sources: &Sources,
    detail: Detail,
    json: &mut JsonWriter,
) -> Result<(), Disconnected> {
    let _permit = sources.admit(List::Connections).await?;
    let (secure, others) =
        connections::list(sources).await.into_iter().partition(|it| it.is_secure_port);
    connection_list(others, detail, json.key("connections")).await?;
    connection_list(secure, detail, json.key("secure_connections")).await
}

async fn connection_list(
    connections: Vec<ConnectionDetails>,
    detail: Detail,
    json: &mut JsonWriter,
) -> Result<(), Disconnected> {
    json.array();
    for connection in connections {
        json.object();
        json.field("remote_socket_address", java_address(connection.address).to_string());
        json.field("interest_ops", interest_set(&connection));
        json.field("outstanding_requests", connection.queued);
        json.field("packets_received", connection.received);
        json.field("packets_sent", connection.sent);
        if detail == Detail::Full {
            json.field("session_id", connection.session);
            json.field("last_operation", last_operation(&connection));
            json.field("established", connection.established_ms);
            json.field("session_timeout", connection.timeout_ms);
            json.field("last_cxid", connection.last_xid);
            json.field("last_zxid", connection.last_zxid);
            json.field("last_response_time", connection.last_response_ms);
            json.field("last_latency", connection.last_latency_ms);
            json.field("min_latency", connection.min_latency_ms);
            json.field("avg_latency", connection.average_latency_ms);
            json.field("max_latency", connection.max_latency_ms);
        }
        json.close();
        json.pause().await?;
    }
    json.close();
    Ok(())
}

pub(super) async fn dump(sources: &Sources, json: &mut JsonWriter) -> Result<(), Disconnected> {
    let _permit = sources.admit(List::Paths).await?;
    // A learner of Apache ZooKeeper lists no sessions here, not even local ones.
    let Expiries { local, global } = sessions::expiries(sources);
    let local = local.filter(|_| global.is_some());
    let mut sets = global.unwrap_or_default();
    for (time_ms, mut sessions) in local.into_iter().flatten() {
        sets.entry(time_ms).or_default().append(&mut sessions);
    }
    json.key("expiry_time_to_session_ids").object();
    for (time_ms, sessions) in sets {
        json.key(time_ms).array();
        for session in sessions {
            json.value(session);
            json.pause().await?;
        }
        json.close();
    }
    json.close();
    json.key("session_id_to_ephemeral_paths").object();
    for session in sessions::ephemeral_owners(sources) {
        json.key(session).array();
        for path in sessions::ephemerals(sources, session) {
            json.value(&*path);
            json.pause().await?;
        }
        json.close();
    }
    json.close();
    Ok(())
}

pub(super) async fn watches(sources: &Sources, json: &mut JsonWriter) -> Result<(), Disconnected> {
    let _permit = sources.admit(List::Paths).await?;
    let mut all = BySession::new(sources.shards());
    json.key("session_id_to_watched_paths").object();
    let mut next = all.next().await;
    while let Some(session) = next.as_ref().map(|watch| watch.session) {
        json.key(session).array();
        while let Some(watch) = next.take_if(|watch| watch.session == session) {
            json.value(watch.path);
            json.pause().await?;
            next = all.next().await;
        }
        json.close();
    }
    json.close();
    Ok(())
}

pub(super) async fn watches_by_path(
    sources: &Sources,
    json: &mut JsonWriter,
) -> Result<(), Disconnected> {
    let _permit = sources.admit(List::Paths).await?;
    let mut all = ByPath::new(sources.shards());
    json.key("path_to_session_ids").object();
    let mut next = all.next().await;
    while let Some(path) = next.as_ref().map(|watch| watch.path.clone()) {
        json.key(&path).array();
        while let Some(watch) = next.take_if(|watch| watch.path == path) {
            json.value(watch.session);
            json.pause().await?;
            next = all.next().await;
        }
        json.close();
    }
    json.close();
    Ok(())
}

pub(super) async fn watch_summary(
    sources: &Sources,
    json: &mut JsonWriter,
) -> Result<(), Disconnected> {
    let _permit = sources.admit(List::Paths).await?;
    let summary = watches::summarize(sources.shards()).await;
    json.field("num_connections", summary.connections);
    json.field("num_paths", summary.paths);
    json.field("num_total_watches", summary.watches);
    Ok(())
}
