//! Finds the changes of a znode in the server's log files, for `zab history`.

use std::collections::VecDeque;
use std::path::Path;

use api::history::{Change, ChangeLog, Selection};
use axum::http::StatusCode;
use jute::OwnedId;
use jute::txn::decode_log_payload;
use serde_json::json;
use store::offline::{LogItem, LogScan};
use zab::Zxid;

use super::visibility::Visibility;
use crate::admin::client_port_http::history::History;
use crate::admin::client_port_http::request::Request;
use crate::admin::client_port_http::response::Refusal;
use crate::admin::sources::blocking;

/// The changes in one response. A path can have 1 MB, so their size is bounded too.
const CHANGES_MAX: usize = 10_000;
const PATH_BYTES_MAX: usize = 1024;

/// Returns the newest committed changes, and the time of the oldest transaction in the log.
/// With `ids`, it returns only the changes that these identities may see.
pub(super) async fn report(
    history: &History,
    log_directory: &Path,
    request: &Request,
    ids: Option<Vec<OwnedId>>,
) -> Result<String, Refusal> {
    let expected = || Refusal::new(StatusCode::BAD_REQUEST, "expected the parameter path");
    let path = request.parameter("path").ok_or_else(expected)?;
    let is_recursive = request.parameter("recursive").is_some_and(|it| it == "true");
    let limit = request.parameter("limit").and_then(|it| it.parse().ok()).unwrap_or(CHANGES_MAX);
    let current = history.read_current(|tree| {
        (Zxid(tree.last_zxid()), ids.clone().map(|ids| Visibility { ids, tree: tree.freeze() }))
    });
    let ((committed, visibility), _) = current.await?;
    let directory = log_directory.join("version-2");
    let report = blocking(move || {
        let selection = Selection { path: &path, is_recursive };
        let limit = limit.min(CHANGES_MAX);
        json!(scan(&directory, selection, visibility.as_ref(), committed, limit)).to_string()
    });
    let report = report.await;
    history.check().map(|()| report)
}

/// A file that is purged meanwhile, or is damaged, is skipped. The other servers may have it.
fn scan(
    directory: &Path,
    selection: Selection<'_>,
    visibility: Option<&Visibility>,
    committed: Zxid,
    limit: usize,
) -> ChangeLog {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().filter_map(|file| {
        let first = i64::from_str_radix(file.file_name().to_str()?.strip_prefix("log.")?, 16).ok();
        Some((first?, file.path()))
    });
    let mut files = Vec::from_iter(files);
    files.sort();
    let (mut since_ms, mut changes) = (None, VecDeque::new());
    for item in files.iter().filter_map(|(_, file)| LogScan::open(file).ok()).flatten().flatten() {
        let LogItem::Record { zxid, payload, .. } = item else { continue };
        let Some(payload) = decode_log_payload(&payload).ok().filter(|_| zxid <= committed) else {
            continue;
        };
        since_ms.get_or_insert(payload.header.time_ms);
        selection.visit_changes(&payload, |action, path| {
            if visibility.is_some_and(|it| !it.shows_change(path, zxid.0, path == selection.path)) {
                return;
            }
            let path = &path[..path.floor_char_boundary(PATH_BYTES_MAX)];
            changes.push_back(Change::new(&payload.header, action, path));
            changes.drain(..changes.len().saturating_sub(limit));
        });
    }
    ChangeLog { since_ms, changes: changes.into(), is_restricted: visibility.is_some() }
}
