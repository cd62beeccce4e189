//! `zab history`: merges the changes of a znode from the servers' logs and from the archive, and
//! adds the address and the user that the servers have recorded for each session.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use api::history::{Change, ChangeLog, Client, HISTORY_PATH, SESSIONS_PATH, Selection};
use futures::future::join_all;
use serde_json::json;
use tokio::runtime::Handle;

use super::servers::{RESTRICTED, SCAN_TIMEOUT, Servers};
use crate::backup::log::Log;
use crate::backup::store_options::StoreArguments;
use crate::console::Console;
use crate::data::{path, stat_text};
use crate::exit::Code;
use crate::files::format;
use crate::invocation::Invocation;
use crate::kubernetes::ClientPod;
use crate::kubernetes::table::{cell, table};
use crate::point;

/// The session ids in one request, whose head may have 8 KiB.
const SESSIONS_PER_REQUEST: usize = 256;

#[derive(Debug, clap::Args)]
#[command(mut_arg("store", |it| it.required(false).help("Also read this archive: a directory or a URL")))]
pub(crate) struct History {
    /// The znode. It need not exist any more
    #[arg(value_parser = path::parse_for_reading)]
    path: String,
    /// Include its descendants
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// The number of changes
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
    /// Read the archive from this time on
    #[arg(long, value_name = "TIME", default_value = "24h ago", value_parser = point::parse_time)]
    since: i64,
    /// Print the archive's changes for `kubectl zab history`, and ask no server
    #[arg(long, hide = true)]
    archive_only: bool,
    #[command(flatten)]
    store: Option<StoreArguments>,
}

/// The changes in the order of the history. The key has the zxid, and the number of later changes
/// in the same transaction. That number is the same in a list whose start is cut off.
type Changes = BTreeMap<(i64, Reverse<usize>), Change>;

impl History {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        let (runtime, console) = (invocation.runtime()?, invocation.console);
        let mut changes = Changes::new();
        if self.archive_only {
            self.read_store(&self.path, &runtime, console, &mut changes)?;
            return changes.values().try_for_each(|change| console.json(change));
        }
        let servers = &Servers::find(invocation, &runtime)?;
        let path = match (self.path.as_str(), servers.chroot.as_str()) {
            ("/", chroot) if !chroot.is_empty() => chroot.to_owned(),
            (path, chroot) => format!("{chroot}{path}"),
        };
        let logged_since =
            runtime.block_on(self.read_logs(servers, &path, console, &mut changes))?;
        let archive = match &servers.cluster {
            // The archive has no newer changes than the logs.
            _ if changes.len() >= self.limit.into() => Ok(false),
            Some(cluster) if self.store.is_none() && cluster.has_archive() => {
                let read = cluster.run_in_archiver(self.arguments_for_archiver(&path), console);
                runtime.block_on(read).and_then(|lines| {
                    let parsed = lines.iter().map(|line| serde_json::from_str(line));
                    self.add(&mut changes, parsed.collect::<Result<_, _>>()?);
                    Ok(true)
                })
            }
            _ => self.read_store(&path, &runtime, console, &mut changes),
        };
        runtime.block_on(show(servers, &changes, console))?;
        let logs = logged_since
            .map_or("nothing".to_owned(), |it| format!("the time since {}", stat_text::time(it)));
        console.note(match archive {
            Ok(true) => format!(
                "The logs cover {logs}. The archive was read from {}.",
                stat_text::time(self.since)
            ),
            _ => format!("The logs cover {logs}."),
        });
        archive
            .map(drop)
            .map_err(|it| Code::Incomplete.error(format!("cannot read the archive: {it:#}")))
    }

    /// Adds a list whose oldest change comes first, and keeps only the newest changes.
    fn add(&self, changes: &mut Changes, list: Vec<Change>) {
        let mut later: BTreeMap<i64, usize> = BTreeMap::new();
        for change in list.into_iter().rev() {
            let later = later.entry(change.zxid).or_default();
            changes.insert((change.zxid, Reverse(*later)), change);
            *later += 1;
            if changes.len() > self.limit.into() {
                changes.pop_first();
            }
        }
    }

    /// Returns the time of the oldest transaction in any log. Fails if no server sends its log.
    async fn read_logs(
        &self,
        servers: &Servers,
        path: &str,
        console: &Console,
        changes: &mut Changes,
    ) -> Result<Option<i64>> {
        let (limit, recursive) = (self.limit.to_string(), self.recursive.to_string());
        let parameters = [("path", path), ("limit", &limit), ("recursive", &recursive)];
        let ask =
            |server| servers.get::<ChangeLog>(server, HISTORY_PATH, &parameters, SCAN_TIMEOUT);
        let mut answers = join_all(servers.all.iter().map(ask)).await;
        if answers.iter().all(Result::is_err) {
            return answers.remove(0).map(|_| None);
        }
        if answers.iter().flatten().any(|log| log.is_restricted) {
            console.note(RESTRICTED);
        }
        let mut starts = Vec::new();
        for answer in answers {
            let Ok(log) = answer.inspect_err(|error| console.warn(format_args!("{error:#}")))
            else {
                continue;
            };
            starts.extend(log.since_ms);
            self.add(changes, log.changes);
        }
        Ok(starts.into_iter().min())
    }

    /// Returns whether there is a store to read.
    fn read_store(
        &self,
        path: &str,
        runtime: &Handle,
        console: &Console,
        changes: &mut Changes,
    ) -> Result<bool> {
        let Some(store) = &self.store else { return Ok(false) };
        let selection = Selection { path, is_recursive: self.recursive };
        Log::since(self.since, store).scan(runtime.clone(), console, &mut |_, payload| {
            let mut list = Vec::new();
            selection.visit_changes(payload, |action, path| {
                list.push(Change::new(&payload.header, action, path));
            });
            self.add(changes, list);
            Ok(())
        })?;
        Ok(true)
    }

    fn arguments_for_archiver(&self, path: &str) -> Vec<String> {
        let mut arguments =
            ["history", path, "--archive-only", "--json"].map(str::to_owned).to_vec();
        arguments.push(format!("--limit={}", self.limit));
        arguments.push(format!("--since={}", stat_text::time(self.since)));
        arguments.extend(self.recursive.then(|| "--recursive".to_owned()));
        arguments
    }
}

/// Returns what all servers have recorded about the sessions of `changes`, by session and zxid.
async fn clients(
    servers: &Servers,
    changes: &Changes,
    console: &Console,
) -> BTreeMap<(String, i64), Client> {
    let ids = BTreeSet::from_iter(changes.values().map(|change| format::id(change.session)));
    let mut clients: Vec<Client> = Vec::new();
    for ids in Vec::from_iter(ids).chunks(SESSIONS_PER_REQUEST).map(|ids| ids.join(",")) {
        let parameters = [("ids", ids.as_str())];
        let ask =
            |server| servers.get::<Vec<Client>>(server, SESSIONS_PATH, &parameters, SCAN_TIMEOUT);
        for answer in join_all(servers.all.iter().map(ask)).await {
            let lines = answer.inspect_err(|error| console.warn(format_args!("{error:#}")));
            clients.extend(lines.into_iter().flatten());
        }
    }
    // A server that the client had left may record the expiry too. The last contact wins.
    clients.sort_by_key(|it| Reverse(it.silent_ms));
    clients.into_iter().map(|it| ((it.session.clone(), it.after_zxid), it)).collect()
}

async fn show(servers: &Servers, changes: &Changes, console: &Console) -> Result<()> {
    let (clients, mut rows) = (clients(servers, changes, console).await, Vec::new());
    for Change { zxid, path, action, time_ms, session } in changes.values().rev() {
        let (time, session) = (stat_text::time(*time_ms), format::id(*session));
        let earlier = clients.range((session.clone(), i64::MIN)..(session.clone(), *zxid));
        let client = earlier.map(|(_, client)| client).next_back();
        let (address, user) = (client.map(|it| it.address), client.map(|it| it.user.as_str()));
        let pod = match address {
            Some(address) => servers.pod(address, *time_ms).await,
            None => None,
        };
        let (path, zxid) = (crate::session::relative(&servers.chroot, path), format::id(*zxid));
        if console.is_json() {
            console.json(&json!({
                "time": time, "action": action, "path": path, "user": user, "address": address,
                "pod": pod, "session": session, "zxid": zxid,
            }))?;
        }
        let mut row =
            vec![time, action.clone(), path.to_owned(), cell(user), cell(address), session, zxid];
        row.extend(servers.cluster.is_some().then(|| cell(pod.as_ref().map(ClientPod::to_string))));
        rows.push(row);
    }
    let mut header = vec!["TIME", "ACTION", "PATH", "USER", "ADDRESS", "SESSION", "ZXID"];
    header.extend(servers.cluster.is_some().then_some("POD"));
    if console.is_json() { Ok(()) } else { console.text(table(header, rows)) }
}
