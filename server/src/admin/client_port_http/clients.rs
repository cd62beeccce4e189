//! The routes behind `zab top`, `zab history` and `zab rebalance`.

mod visibility;

mod changes;
mod top;

use std::net::SocketAddr;
use std::rc::Rc;

use api::history::{HISTORY_PATH, SESSIONS_PATH};
use api::top::{SHED_PATH, TOP_PATH};
use axum::http::StatusCode;
use jute::OwnedId;
use replica::SessionId;
use serde_json::json;
use store::formats::stream::header;
use tokio::sync::SemaphorePermit;
use tree::acl::{Superuser, address_id};

use super::access;
use super::history::History;
use super::request::Request;
use super::response::{Headers, Refusal};
use crate::admin::auth::Superusers;
use crate::admin::connections;
use crate::admin::sources::{List, Sources};

pub(super) const PATHS: [&str; 4] = [TOP_PATH, HISTORY_PATH, SESSIONS_PATH, SHED_PATH];

/// Serves one of the [`PATHS`]. The caller keeps the permit until it has sent the report.
pub(super) async fn report<'a>(
    sources: &'a Rc<Sources>,
    request: &Request,
    address: SocketAddr,
    subjects: &[String],
) -> Result<(Headers, String, SemaphorePermit<'a>), Refusal> {
    let process = &sources.config.process;
    let ids = restricted_ids(sources, request, address, subjects)?;
    let busy = |_| Refusal::unavailable("other clients are still reading their lists");
    let permit = sources.admit(List::Paths).await.map_err(busy)?;
    let parameter = |name| request.parameter(name).unwrap_or_default();
    let report = match request.path.as_str() {
        TOP_PATH => top::report(sources, &parameter("detail"), ids).await,
        HISTORY_PATH => {
            changes::report(&History::new(sources)?, &process.data_log_dir, request, ids).await?
        }
        SESSIONS_PATH => {
            let parse = |id: &str| u64::from_str_radix(id.strip_prefix("0x")?, 16).ok();
            let list = parameter("ids");
            let sessions = list.split(',').filter_map(parse).map(|it| SessionId(it.cast_signed()));
            let sessions = Vec::from_iter(sessions);
            json!(sources.journal.find(sources.shards(), &sessions).await).to_string()
        }
        _ => {
            let expected = |_| Refusal::new(StatusCode::BAD_REQUEST, "count: expected a number");
            let count = parameter("count").parse().map_err(expected)?;
            json!(connections::shed(sources, count, false).await).to_string()
        }
    };
    let status = sources.monitor.status();
    let headers = Headers::default().with(header::ROLE, status.role.name());
    Ok((headers.with(header::EPOCH, status.epochs.current), report, permit))
}

/// Admits a caller. Returns its identities, unless it may see every path. The routes that only read
/// are open if `cons` and `wchp` show clients anyway, unless the server requires authentication.
fn restricted_ids(
    sources: &Sources,
    request: &Request,
    address: SocketAddr,
    subjects: &[String],
) -> Result<Option<Vec<OwnedId>>, Refusal> {
    let (process, path) = (&sources.config.process, request.path.as_str());
    let may_be_open = path != SHED_PATH && !sources.monitor.requires_authentication();
    let action = match (path, may_be_open) {
        (SHED_PATH, _) => "close connections",
        (_, true) => "see clients unless 4lw.commands.whitelist has cons and wchp",
        (_, false) => "see clients",
    };
    let (superusers, credentials) = (Superusers::of(process), request.credentials.as_ref());
    let Err(refusal) = access::authorize(superusers, credentials, subjects, action) else {
        return Ok(None);
    };
    if !(may_be_open && ["cons", "wchp"].iter().all(|it| process.four_letter_words.allow(it))) {
        tracing::warn!(%address, path, why = refusal.message, "admin request refused");
        return Err(refusal);
    }
    let mut ids = access::identities(superusers, credentials, subjects);
    ids.push(address_id(address.ip()));
    Ok((!matches!(process.superuser, Some(Superuser::Everyone))).then_some(ids))
}
