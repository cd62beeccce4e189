//! Sends samples of the server's requests, watches and ephemeral znodes, for `zab top`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use replica::shard::{Exchange, Sample, Subject};
use serde_json::{Value, json};
use tree::acl::Superuser;

use crate::admin::sources::{Sources, blocking};
use crate::logging::client_log::operation;

/// The time that the samples of requests cover, unless there are too many.
const WINDOW: Duration = Duration::from_secs(10);

/// The subtrees that are counted. Their lookups take about 1 ms of the core's thread.
const SUBTREES_MAX: usize = 4096;

/// Returns the report. `detail` is `none`, `requests` or anything else for all samples.
pub(super) async fn report(sources: &Sources, detail: &str) -> String {
    // Each sample has the time in which its requests arrived. A watch or a znode has none.
    let mut samples: Vec<(Sample, Duration)> = Vec::new();
    for shard in sources.shards().iter().filter(|_| detail != "none") {
        let (requests, window) = shard.request_samples(WINDOW).await;
        samples.extend(requests.into_iter().map(|it| (it, window)));
        if detail != "requests" {
            samples.extend(shard.survey().await.into_iter().map(|it| (it, Duration::ZERO)));
        }
    }
    // The names of stored users are secret even if this route needs no credentials.
    for (sample, _) in samples.iter_mut().filter(|(it, _)| tree::users::is_guarded(&it.path)) {
        sample.path = tree::path::USERS.into();
    }
    let status = sources.current_status().await;
    let members = status.members.iter().flat_map(|members| members.servers());
    let members = members.filter_map(|(id, member)| {
        let client = member.client.as_ref();
        // The Service that the operator advertises for a voter leads to its whole zone.
        let is_shared = |host: &str| sources.config.directives.is_some() && host.ends_with(".svc");
        let host = client.filter(|it| !it.is_wildcard() && !is_shared(&it.host)).map(|it| &it.host);
        let host = host.or(member.addresses.first().map(|it| &it.host))?;
        Some(json!({ "id": id.0, "host": host, "port": client.map(|it| it.port) }))
    });
    let mut report = json!({
        "id": status.server.0,
        "role": status.role.name(),
        "connections": status.traffic.counters.connections,
        "members": Vec::from_iter(members),
        "subtrees": count_subtrees(sources, &samples),
        "uptimeMs": sources.core.now().monotonic.0,
    });
    blocking(move || {
        report["samples"] = samples.iter().map(describe).collect();
        report.to_string()
    })
    .await
}

/// Returns the number of znodes below each ancestor of a created znode. Two reports then give the
/// exact growth, which samples of creates and deletes could not.
fn count_subtrees(sources: &Sources, samples: &[(Sample, Duration)]) -> BTreeMap<String, i32> {
    let created = samples.iter().filter(|(it, _)| matches!(it.subject, Subject::Creation(_)));
    let parents: BTreeSet<_> = created.filter_map(|(it, _)| tree::path::parent(&it.path)).collect();
    let mut paths = BTreeSet::new();
    for parent in parents {
        let mut next = Some(parent);
        while let Some(path) = next.filter(|path| paths.insert((path.len(), *path))) {
            next = tree::path::parent(path).filter(|_| path != "/");
        }
    }
    sources.read_tree(|tree| {
        let ids = [Superuser::id()];
        let count =
            |path: &str| Some((path.to_owned(), tree.get_all_children_number(path, &ids).ok()?));
        paths.iter().take(SUBTREES_MAX).filter_map(|(_, path)| count(path)).collect()
    })
}

fn describe((sample, window): &(Sample, Duration)) -> Value {
    let Exchange { bytes_in, bytes_out, latency_us, is_error } = sample.exchange;
    let (kind, seconds) = match sample.subject {
        Subject::Request(_) => ("request", window.as_secs_f64().max(0.001)),
        Subject::Creation(_) => ("creation", window.as_secs_f64().max(0.001)),
        Subject::Watch(_) => ("watch", 1.0),
        Subject::Ephemeral => ("ephemeral", 1.0),
    };
    json!({
        "session": sample.caller.session.to_string(),
        "address": sample.caller.address.to_string(),
        "user": sample.caller.users(),
        "kind": kind,
        "operation": operation(sample.subject),
        "path": sample.path,
        "weight": f64::from(sample.weight) / seconds,
        "bytesIn": bytes_in,
        "bytesOut": bytes_out,
        "latencyUs": latency_us,
        "isError": is_error,
    })
}
