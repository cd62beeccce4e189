//! Sends samples of the server's requests, watches and ephemeral znodes, for `zab top`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::top::{Kind, Member, Report};
use jute::OwnedId;
use replica::shard::{Exchange, Sample, Subject, SurveyCursor};
use tree::FrozenTree;
use tree::acl::Superuser;

use super::visibility::Visibility;
use crate::admin::sources::{Sources, blocking};
use crate::logging::client_log::operation;

/// The time that the samples of requests cover, unless there are too many.
const WINDOW: Duration = Duration::from_secs(10);

/// The subtrees that are counted. Their lookups take about 1 ms of the core's thread.
const SUBTREES_MAX: usize = 4096;

/// A sample as it is reported.
struct Entry {
    sample: Sample,
    /// The seconds in which its requests arrived, or 1 for a watch or a znode.
    seconds: f64,
    is_undone: bool,
}

/// Returns the report. `detail` is `none`, `requests` or anything else for all samples. With `ids`,
/// the paths are shortened to what these identities may see.
pub(super) async fn report(sources: &Sources, detail: &str, ids: Option<Vec<OwnedId>>) -> String {
    let mut entries = Vec::new();
    let mut unmovable = 0;
    let (mut watches, mut watches_before) = (0, Vec::new());
    for shard in sources.shards() {
        unmovable += shard.run(|shard, _| shard.unmovable_connections()).await;
        watches_before.push(watches);
        watches += shard.run(|shard, _| shard.counters().watches as usize).await;
    }
    for (shard, before) in sources.shards().iter().zip(watches_before).filter(|_| detail != "none")
    {
        let (requests, window) = shard.request_samples(WINDOW).await;
        let seconds = window.as_secs_f64().max(0.001);
        sources.read_tree(|tree| {
            let entry =
                |sample: Sample| Entry { is_undone: sample.is_undone(tree), sample, seconds };
            entries.extend(requests.into_iter().map(entry));
        });
        if detail != "requests" {
            let entry = |sample| Entry { sample, seconds: 1.0, is_undone: false };
            let start = SurveyCursor::among_watches(before, watches);
            entries.extend(shard.survey(start).await.into_iter().map(entry));
        }
    }
    let is_restricted = ids.is_some();
    if let Some(ids) = ids.filter(|_| !entries.is_empty()) {
        let visibility = Visibility { ids, tree: freeze(sources).await };
        entries = blocking(move || {
            for Entry { sample, .. } in &mut entries {
                let has_existed =
                    matches!(sample.subject, Subject::Creation(_) | Subject::Deletion(_));
                sample.path = visibility.shorten(&sample.path, has_existed);
            }
            entries
        })
        .await;
    }
    let status = sources.current_status().await;
    let members = status.members.iter().flat_map(|members| members.servers());
    let members = members.filter_map(|(id, member)| {
        let client = member.client.as_ref();
        // The Service that the operator advertises for a voter leads to its whole zone.
        let is_shared = |host: &str| sources.config.directives.is_some() && host.ends_with(".svc");
        let host = client.filter(|it| !it.is_wildcard() && !is_shared(&it.host)).map(|it| &it.host);
        let host = host.or(member.addresses.first().map(|it| &it.host))?;
        Some(Member { id: id.0, host: host.clone(), port: client.map(|it| it.port) })
    });
    let report = Report {
        id: status.server.0,
        role: status.role.name().to_owned(),
        connections: status.traffic.counters.connections,
        unmovable_connections: unmovable as u64,
        is_restricted,
        members: members.collect(),
        subtrees: count_subtrees(sources, &entries),
        uptime_ms: sources.core.now().monotonic.0,
        samples: Vec::new(),
    };
    blocking(move || {
        let report = Report { samples: entries.into_iter().map(describe).collect(), ..report };
        serde_json::to_string(&report).expect("a report has only strings as keys")
    })
    .await
}

/// Returns the tree as soon as no transaction is partly applied.
async fn freeze(sources: &Sources) -> FrozenTree {
    loop {
        match sources.read_tree(|tree| tree.is_consistent().then(|| tree.freeze())) {
            Some(tree) => return tree,
            None => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

/// Returns the number of znodes below each ancestor of a created or deleted znode. Two reports then
/// give the exact growth, which samples could not.
fn count_subtrees(sources: &Sources, entries: &[Entry]) -> BTreeMap<String, i64> {
    let samples = entries.iter().map(|entry| &entry.sample);
    let changes =
        samples.filter(|it| matches!(it.subject, Subject::Creation(_) | Subject::Deletion(_)));
    let parents: BTreeSet<_> = changes.filter_map(|it| tree::path::parent(&it.path)).collect();
    let mut paths = BTreeSet::new();
    for parent in parents {
        let mut next = Some(parent);
        while let Some(path) = next.filter(|path| paths.insert((path.len(), *path))) {
            next = tree::path::parent(path).filter(|_| path != "/");
        }
    }
    sources.read_tree(|tree| {
        let ids = [Superuser::id()];
        let count = |path: &str| {
            Some((path.to_owned(), i64::from(tree.get_all_children_number(path, &ids).ok()?)))
        };
        paths.iter().take(SUBTREES_MAX).filter_map(|(_, path)| count(path)).collect()
    })
}

fn describe(Entry { sample, seconds, is_undone }: Entry) -> api::top::Sample {
    let Exchange { bytes_in, bytes_out, latency_us, is_error } = sample.exchange;
    let kind = match sample.subject {
        Subject::Request(_) | Subject::Reconnect => Kind::Request,
        Subject::Creation(_) => Kind::Creation,
        Subject::Deletion(_) => Kind::Deletion,
        Subject::Event => Kind::Event,
        Subject::Watch(_) => Kind::Watch,
        Subject::Ephemeral => Kind::Ephemeral,
    };
    api::top::Sample {
        session: sample.caller.session.to_string(),
        address: sample.caller.address,
        user: sample.caller.users(),
        kind,
        operation: operation(sample.subject),
        path: sample.path,
        weight: f64::from(sample.weight) / seconds,
        count: sample.weight,
        is_undone,
        bytes_in,
        bytes_out,
        latency_us,
        is_error,
    }
}
