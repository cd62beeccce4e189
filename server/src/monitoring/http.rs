//! The HTTP endpoints `/metrics`, `/livez`, `/readyz`, `/status` and `/lost-servers`, and the
//! status page.
//!
//! They are served on the core thread, so a probe times out while the core is stuck. `/livez` also
//! fails if the log thread or a shard makes no progress for the liveness timeout.

mod idle_timeout;

mod connections;
mod local_handler;
mod lost_servers;

use std::io;
use std::rc::Rc;
use std::time::Duration;

use api::HexZxid;
use api::lost_servers::{LOST_SERVERS_PATH, Query};
use api::status::{
    ClientService, LIVE_PATH, METRICS_PATH, READY_PATH, STATUS_PATH, SessionPasswords, SitesZnode,
    Status, VoterStatus,
};
use axum::Router;
use axum::extract::{ConnectInfo, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use self::connections::Connections;
pub use self::connections::Https;
pub(crate) use self::idle_timeout::Peer;
use self::idle_timeout::{IDLE_TIMEOUT, IdleTimeoutListener};
pub(crate) use self::local_handler::local_router;
use crate::monitoring::status::{Role, ServerStatus, Serving, build, whole_ms};
use crate::monitoring::{metrics, status_page};
use crate::network::listening::Listener;
use crate::runtime::liveness::Stall;
use crate::runtime::process_stats::ProcessStats;

/// The maximum number of pending status requests. Further HTTP requests get a 503 response.
const STATUS_REQUESTS_MAX: usize = 64;

/// Why a read-only server does not count as serving.
const READ_ONLY: &str = "the server has no leader and is in read-only mode";

/// How recent the statistics of the shards must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statistics {
    /// The values that the shards published last. A probe must not wait for a shard.
    Published,
    /// The present values.
    Current,
}

/// Fetches the server status for a handler. Handlers must be `Send`, so they cannot hold the core
/// thread's state themselves.
#[derive(Clone)]
struct StatusClient {
    requests: mpsc::Sender<(Statistics, oneshot::Sender<ServerStatus>)>,
    liveness_timeout: Duration,
}

impl StatusClient {
    async fn status(&self, statistics: Statistics) -> Result<ServerStatus, Response> {
        let (response, status) = oneshot::channel();
        let unavailable =
            || (StatusCode::SERVICE_UNAVAILABLE, "the server is stopping or too busy\n");
        self.requests
            .try_send((statistics, response))
            .map_err(|_| unavailable().into_response())?;
        status.await.map_err(|_| unavailable().into_response())
    }
}

/// Serves the HTTP endpoints until the task is dropped. Calls `status` on this thread for each
/// request, and passes requests for other paths to `other_paths`. Must run on a `LocalSet`.
///
/// # Errors
/// If the listener fails permanently.
pub async fn serve(
    listener: Listener,
    https: Option<Https>,
    liveness_timeout: Duration,
    status: impl AsyncFn(Statistics) -> ServerStatus + 'static,
    other_paths: Router,
) -> io::Result<()> {
    let (requests, mut pending) = mpsc::channel::<(_, oneshot::Sender<_>)>(STATUS_REQUESTS_MAX);
    let status = Rc::new(status);
    tokio::task::spawn_local(async move {
        while let Some((statistics, response)) = pending.recv().await {
            let status = status.clone();
            // The requester may have disconnected.
            tokio::task::spawn_local(async move { drop(response.send(status(statistics).await)) });
        }
    });
    let router = Router::new()
        .route(METRICS_PATH, get(metrics_endpoint))
        .route(LIVE_PATH, get(livez))
        .route(READY_PATH, get(readyz))
        .route(STATUS_PATH, get(status_endpoint))
        .route(LOST_SERVERS_PATH, get(lost_servers_endpoint))
        .route(status_page::DATA_PATH, get(status_page_data))
        .merge(status_page::files())
        .with_state(StatusClient { requests, liveness_timeout });
    serve_router(listener, https, IDLE_TIMEOUT, router.merge(other_paths)).await
}

/// Serves `router` until the task is dropped.
pub(crate) async fn serve_router(
    listener: Listener,
    https: Option<Https>,
    idle_timeout: Duration,
    router: Router,
) -> io::Result<()> {
    let listener = Connections::new(IdleTimeoutListener::new(listener, idle_timeout), https)?;
    axum::serve(listener, router.into_make_service_with_connect_info::<Peer>()).await
}

async fn metrics_endpoint(State(client): State<StatusClient>) -> Result<Response, Response> {
    let status = client.status(Statistics::Current).await?;
    let body = metrics::render(&status, &ProcessStats::read());
    Ok(([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], body).into_response())
}

async fn livez(State(client): State<StatusClient>) -> Result<Response, Response> {
    Ok(live(&client.status(Statistics::Published).await?, client.liveness_timeout).into_response())
}

async fn readyz(State(client): State<StatusClient>) -> Result<Response, Response> {
    Ok(ready(&client.status(Statistics::Published).await?).into_response())
}

async fn status_endpoint(State(client): State<StatusClient>) -> Result<Response, Response> {
    let status = client.status(Statistics::Current).await?;
    // A `Value` sorts the keys.
    let text = format!("{:#}\n", json!(describe(&status)));
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

async fn lost_servers_endpoint(
    State(client): State<StatusClient>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    RawQuery(query): RawQuery,
) -> Result<String, Response> {
    let query = Query::parse(query.as_deref().unwrap_or_default())
        .map_err(|problem| (StatusCode::BAD_REQUEST, format!("{problem}\n")).into_response())?;
    peer.while_working(lost_servers::answer(query, || client.status(Statistics::Published))).await
}

async fn status_page_data(State(client): State<StatusClient>) -> Result<Response, Response> {
    Ok(status_page::data(&client.status(Statistics::Current).await?))
}

/// Returns the `/livez` response, which is OK unless a thread has been stalled for longer than
/// `timeout`.
fn live(status: &ServerStatus, timeout: Duration) -> (StatusCode, String) {
    let Stall { what, duration } = &status.longest_stall;
    if *duration <= timeout {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    (StatusCode::SERVICE_UNAVAILABLE, format!("{what} for {:.1} s\n", duration.as_secs_f64()))
}

/// Returns the `/readyz` response, which is OK while the server serves clients.
fn ready(status: &ServerStatus) -> (StatusCode, String) {
    match &status.serving {
        Serving::Yes => (StatusCode::OK, format!("ok: {}\n", status.role.name())),
        Serving::ReadOnly => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("not serving: {READ_ONLY}\n"))
        }
        Serving::No(reason) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("not serving: {reason}\n"))
        }
    }
}

/// Returns the `/status` document.
pub(crate) fn describe(status: &ServerStatus) -> Status {
    let zxid = |zxid: zab::Zxid| Some(HexZxid(zxid.0));
    let why_not = match &status.serving {
        Serving::Yes => None,
        Serving::ReadOnly => Some(READ_ONLY.to_owned()),
        Serving::No(reason) => Some(reason.clone()),
    };
    let is_leader = status.role == Role::Leader;
    let voter = |id: zab::ServerId| VoterStatus {
        id: id.0,
        synced: is_leader.then(|| metrics::voter_is_synced(status, id)),
        lag_transactions: is_leader.then(|| metrics::voter_lag(status, id)),
    };
    Status {
        version: build::VERSION.to_owned(),
        revision: build::REVISION.to_owned(),
        server_id: status.server.0,
        role: status.role.name().to_owned(),
        phase: format!("{:?}", status.phase).to_lowercase(),
        leader_id: status.leader.map(|leader| leader.0),
        ensemble_id: status.ensemble.map(|id| id.to_string()),
        incarnation: status.incarnation.map(|it| it.to_string()),
        volume: status.volume.clone(),
        clients: ClientService { serving: why_not.is_none(), why_not },
        current_epoch: status.epochs.current.0,
        accepted_epoch: status.epochs.accepted.0,
        last_applied: HexZxid(status.last_applied.0),
        last_durable: zxid(status.last_durable),
        last_logged: zxid(status.last_logged),
        config_version: format!("{:x}", status.config_version().0),
        voters: status.voters().map(voter).collect(),
        members: status.members.as_ref().map(ToString::to_string),
        sites: status.tree.sites.clone().map(|(version, data)| SitesZnode { version, data }),
        elections: status.elections,
        election_ms: status.election_ms,
        uptime_ms: whole_ms(status.uptime),
        recovery_progress: status.recovery_progress,
        znodes: status.tree.znodes,
        sessions: status.tree.sessions,
        connections: status.traffic.counters.connections,
        outstanding_requests: status.traffic.counters.outstanding,
        resident_bytes: None,
        tls: status.tls.clone(),
        standby: status.standby.clone(),
        digests: status.digests.clone(),
        session_passwords: SessionPasswords {
            mode: status.session_passwords.name().to_owned(),
            needed_by: status.session_passwords.needed_by().iter().map(|id| id.0).collect(),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::net::SocketAddr;

    use serde_json::Value;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::{JoinHandle, LocalSet};

    use super::*;
    use crate::monitoring::status::tests::{leader, looking};

    #[test]
    fn server_is_ready_only_while_it_serves() {
        assert_eq!(ready(&leader()), (StatusCode::OK, "ok: leader\n".to_owned()));
        let (code, body) = ready(&looking());
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(body, "not serving: a leader election is in progress\n");
    }

    #[test]
    fn read_only_server_is_neither_ready_nor_serving() {
        let status = ServerStatus { serving: Serving::ReadOnly, ..looking() };
        assert_eq!(ready(&status).0, StatusCode::SERVICE_UNAVAILABLE);
        let clients = json!(describe(&status).clients);
        assert_eq!(clients, json!({ "serving": false, "why_not": READ_ONLY }));
    }

    #[test]
    fn server_is_live_while_its_threads_make_progress() {
        let mut status = looking();
        assert_eq!(live(&status, Duration::from_secs(10)).0, StatusCode::OK);
        status.longest_stall.duration = Duration::from_millis(10_100);
        let (code, body) = live(&status, Duration::from_secs(10));
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(body, "the core event loop has been stalled for 10.1 s\n");
    }

    /// Serves the endpoints for `status` on a free port, and returns the address and the task.
    async fn start(
        status: impl Fn() -> ServerStatus + 'static,
    ) -> (SocketAddr, JoinHandle<io::Result<()>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = serve(
            listener.into(),
            None,
            Duration::from_secs(1),
            async move |_| status(),
            Router::new(),
        );
        (address, tokio::task::spawn_local(serve))
    }

    /// Sends a GET request and returns the whole response, including its headers.
    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: zab\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    /// Sends a GET request on a connection that stays open.
    async fn send_request(stream: &mut TcpStream, path: &str) {
        let request = format!("GET {path} HTTP/1.1\r\nHost: zab\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
    }

    /// Reads a response up to and including `end`.
    async fn read_response(stream: &mut TcpStream, end: &str) -> String {
        let mut response = String::new();
        let _limit = testkit::wait::limit(end);
        while !response.ends_with(end) {
            response.push(stream.read_u8().await.unwrap().into());
        }
        response
    }

    /// The core gets its own thread here, and the test's thread keeps serving open connections. A
    /// `/livez` handler that did not wait for the core would therefore respond.
    #[tokio::test(flavor = "current_thread")]
    async fn liveness_probe_gets_no_response_while_the_core_is_stuck() {
        let runtime = tokio::runtime::Handle::current();
        let (send_address, address) = oneshot::channel();
        let (block, mut blocks) = mpsc::unbounded_channel();
        let (send_blocked, mut blocked) = mpsc::unbounded_channel();
        let (unblock, unblocked) = std::sync::mpsc::channel();
        let core = std::thread::spawn(move || {
            runtime.block_on(LocalSet::new().run_until(async {
                send_address.send(start(leader).await.0).unwrap();
                while let Some(()) = blocks.recv().await {
                    send_blocked.send(()).unwrap();
                    unblocked.recv().unwrap();
                }
            }));
        });
        let mut stream = TcpStream::connect(address.await.unwrap()).await.unwrap();
        send_request(&mut stream, "/livez").await;
        assert!(read_response(&mut stream, "ok\n").await.starts_with("HTTP/1.1 200 OK"));

        block.send(()).unwrap();
        blocked.recv().await.unwrap();
        // The connection is still served: a request that does not need the core gets a response.
        send_request(&mut stream, "/nothing").await;
        assert!(read_response(&mut stream, "\r\n\r\n").await.starts_with("HTTP/1.1 404 "));
        send_request(&mut stream, "/livez").await;
        let early = tokio::time::timeout(Duration::from_millis(200), stream.peek(&mut [0])).await;
        assert!(early.is_err(), "/livez responded while the core was stuck");

        unblock.send(()).unwrap();
        assert!(read_response(&mut stream, "ok\n").await.starts_with("HTTP/1.1 200 OK"));
        drop(block);
        core.join().unwrap();
    }

    #[tokio::test(flavor = "current_thread")]
    async fn endpoints_show_the_current_status() {
        LocalSet::new()
            .run_until(async {
                let status = Rc::new(RefCell::new(looking()));
                let shown = Rc::clone(&status);
                let (address, server) = start(move || shown.borrow().clone()).await;
                assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 503 "));
                *status.borrow_mut() = leader();
                assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 200 OK"));
                assert!(get(address, "/livez").await.ends_with("\r\n\r\nok\n"));
                let metrics = get(address, "/metrics").await;
                assert!(metrics.contains("content-type: text/plain; version=0.0.4"));
                assert!(metrics.contains("\nzab_role{role=\"leader\"} 1\n"));
                let json = get(address, "/status").await;
                let json: Value =
                    serde_json::from_str(json.split("\r\n\r\n").nth(1).unwrap()).unwrap();
                assert_eq!(
                    json["voters"][1],
                    json!({"id": 2, "synced": false, "lag_transactions": 121})
                );
                assert_eq!(
                    json["voters"][3],
                    json!({"id": 4, "synced": false, "lag_transactions": null})
                );
                assert_eq!(json["session_passwords"], json!({"mode": "derived", "needed_by": [2]}));
                assert_eq!(json["last_applied"], "0x200000077");
                assert_eq!(json["ensemble_id"], "000000000000000000000000000000e5");
                assert!(get(address, "/nothing").await.starts_with("HTTP/1.1 404 "));
                server.abort();
            })
            .await;
    }
}
