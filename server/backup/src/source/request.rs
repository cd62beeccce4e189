//! One HTTP request to one server.

use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use client::http::{self, Connection};
use http_body_util::{BodyExt as _, Limited};
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use secrecy::ExposeSecret as _;
use store::formats::stream::header;
use tokio::time::{Instant, timeout, timeout_at};

use super::types::{Error, ServerInfo, Settings};

/// The most bytes of an error message that are read from a server.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A successful response.
pub(super) struct Response {
    pub(super) server: ServerInfo,
    pub(super) headers: Headers,
    pub(super) body: Body,
}

/// The headers of a response.
pub(super) struct Headers {
    address: String,
    values: HeaderMap,
}

impl Headers {
    pub(super) fn parse<T: FromStr>(&self, name: &str) -> Result<T, Error> {
        self.parse_with(name, |text| text.parse().ok())
    }

    pub(super) fn parse_with<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Error> {
        let value = self.values.get(name).and_then(|value| parse(value.to_str().ok()?));
        value.ok_or_else(|| {
            Error::Unsupported(format!(
                "{}: the response has no valid header {name}; check that this is the client port \
                 of a zab-server",
                self.address
            ))
        })
    }

    fn server(&self) -> Result<ServerInfo, Error> {
        let has_id = self.values.contains_key(header::ENSEMBLE);
        Ok(ServerInfo {
            address: self.address.clone(),
            version: self.parse(header::VERSION)?,
            ensemble: has_id.then(|| self.parse(header::ENSEMBLE)).transpose()?,
            role: self.parse(header::ROLE)?,
            epoch: self.parse(header::EPOCH)?,
            verdict: self.parse(header::VERDICT).ok(),
        })
    }
}

/// The body of a response.
#[derive(Debug)]
pub(super) struct Body {
    address: String,
    incoming: Incoming,
    timeout: Duration,
    /// The end of the current wait. It outlives a cancelled call, so a caller that also waits for
    /// a short timer still detects a silent server.
    deadline: Option<Instant>,
    _connection: Connection,
}

impl Body {
    /// Returns the next bytes, or `None` after a complete body. Cancel-safe.
    pub(super) async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + self.timeout);
        let frame = timeout_at(deadline, self.incoming.frame()).await;
        self.deadline = None;
        let why = match frame {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(frame))) => return Ok(frame.into_data().ok()),
            Ok(Some(Err(error))) => format!("the response was interrupted: {}", cause(&error)),
            Err(_) => format!("the server sent nothing for {:?}", self.timeout),
        };
        Err(self.unavailable(&why))
    }

    pub(super) fn unavailable(&self, why: &str) -> Error {
        unavailable(&self.address, why)
    }
}

fn unavailable(address: &str, why: &str) -> Error {
    Error::Unavailable(format!("{address}: {why}"))
}

/// Returns the innermost error, since hyper's own text says only in which step it occurred.
fn cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Requests `target`, which is a path with its query. The response must start within `limit`.
pub(super) async fn get(
    settings: &Settings,
    address: &str,
    target: &str,
    limit: Duration,
) -> Result<Response, Error> {
    let response = timeout(limit, exchange(settings, address, target)).await;
    response.unwrap_or_else(|_| Err(unavailable(address, &format!("no response within {limit:?}"))))
}

async fn exchange(settings: &Settings, address: &str, target: &str) -> Result<Response, Error> {
    let socket = client::open_socket(address, settings.tls.as_ref()).await;
    let socket =
        socket.map_err(|error| unavailable(address, &format!("failed to connect: {error}")))?;
    let login = settings.login.as_ref();
    let login = login.map(|it| format!("{}:{}", it.user, it.password.expose_secret()));
    let (response, connection) = match http::get(socket, address, target, login.as_deref()).await {
        Ok(started) => started,
        Err(error) => return Err(explain_no_response(settings, address, &cause(&*error)).await),
    };
    let (head, incoming) = response.into_parts();
    let headers = Headers { address: address.to_owned(), values: head.headers };
    if head.status != StatusCode::OK {
        headers.parse::<String>(header::VERSION)?;
        return Err(refusal(address, head.status, incoming).await);
    }
    let primary = headers.parse::<String>(header::PRIMARY_SITE).ok();
    if let Some((own, primary)) = settings.site.as_ref().zip(primary).filter(|it| *it.0 != it.1) {
        let why =
            format!("site {primary} manages the backups of this ensemble, and not site {own}");
        return Err(Error::Denied(format!("{address}: {why}")));
    }
    let (address, timeout) = (address.to_owned(), settings.timeout);
    let body = Body { address, incoming, timeout, deadline: None, _connection: connection };
    Ok(Response { server: headers.server()?, headers, body })
}

async fn refusal(address: &str, status: StatusCode, body: Incoming) -> Error {
    let body = Limited::new(body, MESSAGE_BYTES_MAX).collect().await;
    let text = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).into_owned());
    let text = text.unwrap_or_else(|_| format!("HTTP status {status}"));
    let message = format!("{address}: {}", text.trim().replace(char::is_control, " "));
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Error::Denied(message),
        StatusCode::GONE => Error::Purged(message),
        StatusCode::CONFLICT => Error::Diverged(message),
        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => Error::Unsupported(message),
        _ => Error::Unavailable(message),
    }
}

/// Finds out why a server closed the connection. One without backups takes `GET ` for the length
/// of an oversized frame, but answers a four-letter word.
async fn explain_no_response(settings: &Settings, address: &str, cause: &str) -> Error {
    let why = match client::server_summary(address, settings.tls.as_ref()).await.unwrap_or_default()
    {
        answer if answer.contains("-zab-") => {
            "this release of zab-server cannot be backed up while it runs; upgrade it"
        }
        answer if answer.contains("eeper") || answer.contains("whitelist") => {
            "the server is Apache ZooKeeper or an older zab-server; back up through a current \
             zab-server, which can join the ensemble as an observer"
        }
        _ => {
            let hint = match settings.tls {
                None => "it may require TLS, be stopping, or have too many connections",
                Some(_) => {
                    "it may refuse this certificate, be stopping, or have too many connections"
                }
            };
            let why = format!("the server did not respond ({cause}); {hint}");
            return unavailable(address, &why);
        }
    };
    Error::Unsupported(format!("{address}: {why}"))
}
