//! Turns the samples of all servers into the sorted rows of `zab top`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::top::{Kind, Report, Sample};
use serde::Serialize;

use super::growth;
use super::paths::{self, SHARE_MIN};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum GroupBy {
    /// A session. Those with little load share a row for their address and user
    Client,
    User,
    Path,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Column {
    Requests,
    In,
    Out,
    Latency,
    Errors,
    Watches,
    Ephemerals,
    Growth,
}

/// The estimates for one sample or one row.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Load {
    pub(super) requests_per_second: f64,
    pub(super) bytes_in_per_second: f64,
    pub(super) bytes_out_per_second: f64,
    pub(super) mean_latency_ms: f64,
    pub(super) errors_per_second: f64,
    pub(super) watches: f64,
    pub(super) ephemerals: f64,
    /// The znodes that were created minus those that were deleted.
    pub(super) growth_per_second: f64,
}

impl Load {
    fn of(sample: &Sample) -> Self {
        let (weight, none) = (sample.weight, Self::default());
        match sample.kind {
            Kind::Watch => Self { watches: weight, ..none },
            Kind::Ephemeral => Self { ephemerals: weight, ..none },
            Kind::Event => Self { bytes_out_per_second: weight * sample.bytes_out as f64, ..none },
            Kind::Request | Kind::Creation | Kind::Deletion => Self {
                requests_per_second: weight,
                bytes_in_per_second: weight * sample.bytes_in as f64,
                bytes_out_per_second: weight * sample.bytes_out as f64,
                mean_latency_ms: sample.latency_us as f64 / 1000.0,
                errors_per_second: if sample.is_error { weight } else { 0.0 },
                ..none
            },
        }
    }

    pub(super) fn total<'a>(items: impl Iterator<Item = &'a Item> + Clone) -> Self {
        let sum =
            |value: fn(&Self) -> f64| items.clone().fold(0.0, |sum, it| sum + value(&it.load));
        let requests_per_second = sum(|it| it.requests_per_second);
        let waited_ms = sum(|it| it.mean_latency_ms * it.requests_per_second);
        Self {
            requests_per_second,
            bytes_in_per_second: sum(|it| it.bytes_in_per_second),
            bytes_out_per_second: sum(|it| it.bytes_out_per_second),
            mean_latency_ms: waited_ms / requests_per_second.max(f64::MIN_POSITIVE),
            errors_per_second: sum(|it| it.errors_per_second),
            watches: sum(|it| it.watches),
            ephemerals: sum(|it| it.ephemerals),
            growth_per_second: sum(|it| it.growth_per_second),
        }
    }

    /// Returns a number to sort by. Requests break a tie, and then watches and ephemeral znodes.
    fn rank(&self, column: Column) -> f64 {
        let value = match column {
            Column::Requests => self.requests_per_second,
            Column::In => self.bytes_in_per_second,
            Column::Out => self.bytes_out_per_second,
            Column::Latency => self.mean_latency_ms,
            Column::Errors => self.errors_per_second,
            Column::Watches => self.watches,
            Column::Ephemerals => self.ephemerals,
            Column::Growth => self.growth_per_second.max(0.0),
        };
        value + 1e-9 * self.requests_per_second + 1e-18 * (self.watches + self.ephemerals)
    }
}

/// A sample with its load, and with the sequence numbers of its path folded.
#[derive(Debug)]
pub(super) struct Item {
    sample: Sample,
    load: Load,
}

/// Returns the samples of `reports`. The growth is measured from the `earlier` reports.
pub(super) fn items(earlier: &[Report], reports: &[Report]) -> Vec<Item> {
    let samples = Vec::from_iter(reports.iter().flat_map(|report| &report.samples));
    let item = |(sample, growth_per_second): (&&Sample, f64)| Item {
        load: Load { growth_per_second, ..Load::of(sample) },
        sample: Sample { path: paths::fold(&sample.path), ..(*sample).clone() },
    };
    samples.iter().zip(growth::per_sample(earlier, reports, &samples)).map(item).collect()
}

/// A group of samples. Its texts are those of the largest part of the sorted column.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Row {
    pub(super) address: IpAddr,
    pub(super) user: String,
    pub(super) session: String,
    /// The number of sessions among the samples.
    pub(super) sessions: usize,
    pub(super) operation: String,
    pub(super) path: String,
    #[serde(flatten)]
    pub(super) load: Load,
}

/// Returns the `limit` rows that are highest in `column`.
pub(super) fn rows(items: &[Item], by: GroupBy, column: Column, limit: usize) -> Vec<Row> {
    let all = Vec::from_iter(items);
    let mut groups: Vec<(Option<String>, Vec<&Item>)> = match by {
        GroupBy::Path => by_path(&all, column).map(|(path, it)| (Some(path), it)).collect(),
        GroupBy::User => split(&all, |it| &it.user).map(|it| (None, it)).collect(),
        GroupBy::Client => {
            let sessions = BTreeMap::from_iter(
                split(&all, |it| &it.session).map(|it| (&it[0].sample.session, share(&it, column))),
            );
            let share_min = SHARE_MIN * share(&all, column);
            let own_row =
                |it: &Sample| sessions.get_key_value(&it.session).filter(|it| *it.1 >= share_min);
            let key = |it| (own_row(it).map(|it| *it.0), it.address, &it.user);
            split(&all, key).map(|it| (None, it)).collect()
        }
    };
    let load = |members: &[&Item]| Load::total(members.iter().copied());
    groups
        .sort_by_cached_key(|(_, members)| std::cmp::Reverse(load(members).rank(column).to_bits()));
    let describe = |(path, members): (Option<String>, Vec<&Item>)| {
        let client = largest(split(&members, |it| (it.address, &it.user)), column)?;
        let session = largest(split(&client, |it| &it.session), column)?[0].sample.clone();
        let busiest = || by_path(&members, column).max_by_key(|it| share(&it.1, column).to_bits());
        let (path, on_path) = path.map(|path| (path, members.clone())).or_else(busiest)?;
        Some(Row {
            address: session.address,
            user: session.user,
            session: session.session,
            sessions: split(&members, |it| &it.session).count(),
            operation: largest(split(&on_path, |it| &it.operation), column)?[0]
                .sample
                .operation
                .clone(),
            path,
            load: load(&members),
        })
    };
    groups.into_iter().take(limit).filter_map(describe).collect()
}

/// Returns how much `items` contribute to `column`. It is not negative, so its bits sort alike.
fn share(items: &[&Item], column: Column) -> f64 {
    let part = |it: &&Item| match column {
        Column::Latency => it.load.rank(column) * it.load.requests_per_second,
        _ => it.load.rank(column),
    };
    items.iter().fold(0.0, |sum, it| sum + part(it))
}

fn split<'a, K: Ord>(
    items: &[&'a Item],
    key: impl Fn(&'a Sample) -> K,
) -> std::collections::btree_map::IntoValues<K, Vec<&'a Item>> {
    let mut groups: BTreeMap<K, Vec<&Item>> = BTreeMap::new();
    items.iter().for_each(|item| groups.entry(key(&item.sample)).or_default().push(item));
    groups.into_values()
}

fn by_path<'a>(
    items: &[&'a Item],
    column: Column,
) -> impl Iterator<Item = (String, Vec<&'a Item>)> {
    let samples =
        Vec::from_iter(items.iter().map(|it| (it.sample.path.as_str(), share(&[it], column))));
    let members = move |indexes: Vec<usize>| indexes.into_iter().map(|it| items[it]).collect();
    paths::group(&samples).into_iter().map(move |(path, indexes)| (path, members(indexes)))
}

fn largest<'a>(
    groups: impl Iterator<Item = Vec<&'a Item>>,
    column: Column,
) -> Option<Vec<&'a Item>> {
    groups.max_by_key(|group| share(group, column).to_bits())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn creation(session: &str, path: &str, weight: f64) -> Value {
        json!({
            "session": session, "address": "10.0.0.1", "user": "", "kind": "creation",
            "operation": "create", "path": path, "weight": weight, "bytesIn": 50, "bytesOut": 20,
            "latencyUs": 1000, "isError": false,
        })
    }

    fn report(uptime_ms: u64, jobs: i64, samples: Vec<Value>) -> [Report; 1] {
        let subtrees = json!({ "/": jobs + 7, "/jobs": jobs, "/locks": 5 });
        let report = json!({
            "id": 1, "role": "leader", "connections": 2, "members": [], "subtrees": subtrees,
            "uptimeMs": uptime_ms, "samples": samples,
        });
        [serde_json::from_value(report).unwrap()]
    }

    #[test]
    fn slow_growth_ranks_above_busy_locks_and_short_sessions_share_a_row() {
        let locks = (0..100).map(|it| creation(&format!("0x{it}"), "/locks/l-0000000001", 50.0));
        let samples = Vec::from_iter(locks.chain([creation("0xa", "/jobs/j-0000000007", 200.0)]));
        let items = items(&report(1000, 10, Vec::new()), &report(3000, 30, samples));
        let first = |column| rows(&items, GroupBy::Client, column, 1).remove(0);
        let grows = first(Column::Growth);
        assert_eq!((&*grows.session, &*grows.path), ("0xa", "/jobs/j-#"));
        assert_eq!(grows.load.growth_per_second, 10.0);
        let floods = first(Column::Requests);
        assert_eq!((floods.sessions, floods.load.requests_per_second), (100, 5000.0));
    }

    #[test]
    fn lock_client_that_leaks_a_tenth_ranks_above_a_slow_creator() {
        let mut lock = creation("0xa", "/jobs/lock", 10.0);
        lock["count"] = json!(100);
        let (mut undone, mut delete) = (lock.clone(), lock.clone());
        (undone["isUndone"], delete["kind"]) = (json!(true), json!("deletion"));
        let slow = vec![creation("0xb", "/jobs/new", 5.0)];
        let samples = [vec![lock; 10], vec![undone; 90], vec![delete; 90], slow].concat();
        let items = items(&report(1000, 0, Vec::new()), &report(3000, 210, samples));
        let first = rows(&items, GroupBy::Client, Column::Growth, 1).remove(0);
        assert_eq!((&*first.session, first.load.growth_per_second.round()), ("0xa", 100.0));
    }

    #[test]
    fn growth_is_not_charged_to_a_client_that_deletes_as_much_in_the_same_subtree() {
        let sampled = |key: &'static str, value: Value, count: usize| {
            let mut sample = creation("0xb", "/jobs/old", 10.0);
            (sample["count"], sample[key]) = (json!(100), value);
            vec![sample; count]
        };
        // The znodes are deleted soon by any client, or much later by their creator.
        let soon = sampled("isUndone", json!(true), 500);
        let later =
            [sampled("kind", json!("creation"), 520), sampled("kind", json!("deletion"), 480)];
        for mut samples in [soon, later.concat()] {
            samples.push(creation("0xa", "/jobs/new", 10.0));
            let items = items(&report(1000, 10, Vec::new()), &report(3000, 30, samples));
            let first = rows(&items, GroupBy::Client, Column::Growth, 1).remove(0);
            assert_eq!((&*first.session, first.load.growth_per_second), ("0xa", 10.0));
        }
    }
}
