//! The route with the members that the leader has lost. A request can stay open until they change,
//! so that an operator learns of a lost server at once without polling.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use crate::encoding::InvalidResponse;

/// The route, on the HTTP port.
pub const LOST_SERVERS_PATH: &str = "/lost-servers";

/// The longest wait. It limits how long a client that has vanished keeps its connection.
const WAIT_MAX_MS: u64 = 60_000;

/// The parameters of a request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Query<'a> {
    /// The response that the client has already.
    pub known: &'a str,
    /// How long to wait for another response.
    pub wait: Duration,
}

/// The error for a `wait_ms` that is not a number or is too large.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("wait_ms must be a number up to {WAIT_MAX_MS}")]
pub struct InvalidWait;

impl<'a> Query<'a> {
    /// Parses a query string. Unknown parameters are ignored, because later operators may add some.
    ///
    /// # Errors
    /// If `wait_ms` is invalid.
    pub fn parse(text: &'a str) -> Result<Self, InvalidWait> {
        let mut query = Self::default();
        for parameter in text.split('&').filter_map(|it| it.split_once('=')) {
            match parameter {
                ("known", known) => query.known = known,
                ("wait_ms", wait) => match wait.parse() {
                    Ok(wait_ms @ ..=WAIT_MAX_MS) => query.wait = Duration::from_millis(wait_ms),
                    _ => return Err(InvalidWait),
                },
                _ => {}
            }
        }
        Ok(query)
    }

    /// Returns the path with these parameters.
    pub fn target(&self) -> String {
        let wait_ms = self.wait.as_micros().div_ceil(1000);
        format!("{LOST_SERVERS_PATH}?known={}&wait_ms={wait_ms}", self.known)
    }
}

/// Returns the response for the `lost` ids. Only a leader that hears a quorum knows them.
pub fn format_response(lost: Option<Vec<u64>>) -> String {
    match lost {
        None => "unknown".to_owned(),
        Some(ids) if ids.is_empty() => "none".to_owned(),
        Some(ids) => Vec::from_iter(ids.iter().map(u64::to_string)).join(","),
    }
}

/// Returns the lost ids, or `None` if the server does not know them.
///
/// # Errors
/// If `body` is not a response of this route.
pub fn parse_response<Id: FromStr + Ord>(
    body: &str,
) -> Result<Option<BTreeSet<Id>>, InvalidResponse> {
    match body.trim() {
        "unknown" => Ok(None),
        "none" => Ok(Some(BTreeSet::new())),
        list => {
            let ids: Result<BTreeSet<Id>, _> = list.split(',').map(str::parse::<Id>).collect();
            let reason = "expected unknown, none or server ids";
            ids.map(Some)
                .map_err(|_| InvalidResponse { path: LOST_SERVERS_PATH, reason: reason.to_owned() })
        }
    }
}
