//! A fault-injecting HTTP proxy between an operator and a real API server.
//!
//! The proxy counts the operator's reads and writes. It also checks a safety invariant on every
//! write: the operator never removes a ready server that the quorum needs.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures::stream::poll_fn;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::kubernetes::lab::SERVER_SELECTOR;

/// The largest request body that the proxy accepts. Every Kubernetes object is smaller.
const BODY_BYTES_MAX: usize = 8 << 20;

/// A fault that the proxy injects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No fault: requests are forwarded unchanged.
    None,
    /// Kills the operator after every N successful writes, before it receives the last response.
    Crash(usize),
    /// Fails every third write. The failures rotate between status 409, 422, 429 and 503, and a
    /// write that takes effect but gets no response.
    RejectWrites,
    /// Delays read responses and watch events by seconds. The delay differs between responses, so
    /// stale data can arrive after newer data.
    DelayReads,
    /// Holds every request until the fault is cleared.
    Outage,
    /// Rewrites the UID precondition of evictions, as if the pod had been replaced since the
    /// operator observed it.
    PodReplaced,
}

/// The failures of [`Fault::RejectWrites`]. `None` applies the write and withholds the response.
const REJECTIONS: [Option<(u16, &str)>; 5] = [
    Some((409, "Conflict")),
    None,
    Some((503, "ServiceUnavailable")),
    Some((429, "TooManyRequests")),
    Some((422, "Invalid")),
];
/// The delays that [`Fault::DelayReads`] rotates through. The operator's read timeout is 5 s.
const DELAYS_MS: [u64; 4] = [2500, 0, 1000, 4000];

/// The requests that the proxy has handled.
#[derive(Clone, Debug, Default)]
pub struct ProxyStats {
    /// The number of reads, by method and resource. Watches and Lease requests are excluded.
    pub reads: BTreeMap<String, usize>,
    /// The number of successful writes, by method and resource. Lease requests are excluded.
    pub writes: BTreeMap<String, usize>,
    /// The number of writes that [`Fault::RejectWrites`] rejected or left without a response.
    pub rejected: usize,
    /// A description of each ready server that was removed although the quorum needed it.
    pub quorum_violations: Vec<String>,
}

impl ProxyStats {
    /// Returns the total number of successful writes.
    #[must_use]
    pub fn write_count(&self) -> usize {
        self.writes.values().sum()
    }

    /// Returns the total number of reads, successful writes and rejected writes.
    #[must_use]
    pub fn request_count(&self) -> usize {
        self.reads.values().sum::<usize>() + self.write_count() + self.rejected
    }
}

/// The callback that kills the operator for [`Fault::Crash`].
pub type Kill = Box<dyn Fn() + Send + Sync>;

/// The API server that requests are forwarded to, and the identity that they use.
#[derive(Clone, Debug)]
pub struct Upstream {
    /// The address of a `kubectl proxy` with administrator rights.
    pub address: SocketAddr,
    /// The namespace of the server pods.
    pub namespace: String,
    /// The namespace of the operator's Lease and service account.
    pub operator_namespace: String,
    /// The name of the operator's Lease and service account.
    pub operator: String,
    /// The operator's site, or an empty string.
    pub site: String,
}

struct Inner {
    upstream: Upstream,
    kill: Kill,
    fault: watch::Sender<Fault>,
    has_delayed_lease: AtomicBool,
    stats: Mutex<ProxyStats>,
    requests: Mutex<usize>,
}

/// A handle to the proxy. The proxy runs until its runtime shuts down.
#[derive(Clone)]
pub struct ApiProxy {
    address: SocketAddr,
    inner: Arc<Inner>,
}

impl ApiProxy {
    /// Starts the proxy on the caller's runtime.
    ///
    /// # Errors
    /// Fails if no loopback port can be bound.
    pub async fn start(upstream: Upstream, kill: Kill) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let inner = Arc::new(Inner {
            upstream,
            kill,
            fault: watch::Sender::new(Fault::None),
            has_delayed_lease: AtomicBool::new(false),
            stats: Mutex::default(),
            requests: Mutex::default(),
        });
        let router = Router::new().fallback(handle).with_state(inner.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Ok(Self { address, inner })
    }

    /// Returns the address that the operator connects to.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the fault for all later requests.
    pub fn set_fault(&self, fault: Fault) {
        let delays_lease = matches!(fault, Fault::Outage | Fault::DelayReads);
        self.inner.has_delayed_lease.fetch_or(delays_lease, Ordering::AcqRel);
        self.inner.fault.send_replace(fault);
    }

    /// Whether any fault so far could make the operator lose its lease.
    #[must_use]
    pub fn has_delayed_lease(&self) -> bool {
        self.inner.has_delayed_lease.load(Ordering::Acquire)
    }

    /// Returns a snapshot of the request statistics.
    #[must_use]
    pub fn stats(&self) -> ProxyStats {
        self.inner.stats.lock().expect("the mutex is not poisoned").clone()
    }
}

async fn handle(State(inner): State<Arc<Inner>>, request: Request) -> Response {
    inner.respond(request).await.unwrap_or_else(|error| {
        error_response(StatusCode::BAD_GATEWAY.as_u16(), "BadGateway", &format!("{error:#}"))
    })
}

impl Inner {
    async fn respond(&self, request: Request) -> Result<Response> {
        self.wait_out_outage().await;
        let (head, body) = request.into_parts();
        let body = to_bytes(body, BODY_BYTES_MAX).await?;
        // Lease renewals belong to leader election, so they do not count as operator writes.
        if head.method != Method::GET && !head.uri.path().contains("/leases") {
            return self.write(head, body).await;
        }
        let number = self.next_request_number();
        if is_counted_read(&head) {
            *self
                .stats
                .lock()
                .expect("the mutex is not poisoned")
                .reads
                .entry(request_label(&head))
                .or_default() += 1;
        }
        let response = self.forward(head, body).await?;
        if *self.fault.borrow() != Fault::DelayReads {
            return Ok(response.map(Body::new));
        }
        let delay = Duration::from_millis(DELAYS_MS[number % DELAYS_MS.len()]);
        Ok(response.map(|body| delayed_body(body, delay)))
    }

    /// Waits until [`Fault::Outage`] is no longer set.
    async fn wait_out_outage(&self) {
        let mut fault = self.fault.subscribe();
        // This cannot fail, because the sender lives as long as `self`.
        let _ = fault.wait_for(|fault| *fault != Fault::Outage).await;
    }

    fn next_request_number(&self) -> usize {
        let mut requests = self.requests.lock().expect("the mutex is not poisoned");
        *requests += 1;
        *requests
    }

    async fn write(&self, head: Parts, body: Bytes) -> Result<Response> {
        let name = request_label(&head);
        let fault = *self.fault.borrow();
        let mut sends_response = true;
        if fault == Fault::RejectWrites {
            let number = self.next_request_number();
            if number.is_multiple_of(3) {
                self.stats.lock().expect("the mutex is not poisoned").rejected += 1;
                match REJECTIONS[number / 3 % REJECTIONS.len()] {
                    Some((code, reason)) => {
                        return Ok(error_response(code, reason, "fault injected by the test"));
                    }
                    None => sends_response = false,
                }
            }
        }
        let body = match fault == Fault::PodReplaced && head.uri.path().ends_with("/eviction") {
            true => String::from_utf8_lossy(&body).replace(r#""uid":""#, r#""uid":"old-"#).into(),
            false => body,
        };
        let violation = self.quorum_violation(&head).await?;
        let response = self.forward(head, body).await?;
        let (mut head, body) = response.into_parts();
        let body = body.collect().await?.to_bytes();
        // The body was chunked, but is now sent whole.
        head.headers.remove(header::TRANSFER_ENCODING);
        if head.status.is_success() {
            let written = self.record_write(name, violation);
            if matches!(fault, Fault::Crash(writes) if written.is_multiple_of(writes)) {
                self.delete_lease().await?;
                (self.kill)();
                sends_response = false;
            }
        }
        if !sends_response {
            // Withhold the response until the operator has timed out or been killed.
            sleep(Duration::from_secs(60)).await;
        }
        Ok(Response::from_parts(head, Body::from(body)))
    }

    /// Records a successful write and returns the total number of successful writes.
    fn record_write(&self, write: String, violation: Option<String>) -> usize {
        let mut stats = self.stats.lock().expect("the mutex is not poisoned");
        *stats.writes.entry(write).or_default() += 1;
        stats.quorum_violations.extend(violation);
        stats.write_count()
    }

    /// Returns a description of the violation if the request deletes or evicts a ready pod that the
    /// quorum needs.
    async fn quorum_violation(&self, head: &Parts) -> Result<Option<String>> {
        let path = head.uri.path();
        let pod = match path.split("/pods/").nth(1) {
            Some(pod) if path.ends_with("/eviction") || head.method == Method::DELETE => {
                pod.trim_end_matches("/eviction").to_owned()
            }
            _ => return Ok(None),
        };
        let pods = format!(
            "/api/v1/namespaces/{}/pods?labelSelector={SERVER_SELECTOR}",
            self.upstream.namespace
        );
        let response = self.send(hyper::Request::get(pods).body(Full::default())?).await?;
        let list: Value =
            serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?;
        let pods = list["items"].as_array().cloned().unwrap_or_default();
        let ready: Vec<_> = pods.iter().filter(|pod| is_ready(pod)).collect();
        let is_ready = ready.iter().any(|it| it["metadata"]["name"] == *pod);
        let left = ready.len() - usize::from(is_ready);
        Ok((is_ready && pods.len() > 1 && left <= pods.len() / 2)
            .then(|| format!("removing {pod} left {left} of {} pods ready", pods.len())))
    }

    /// Forwards a request, impersonating the operator's service account.
    async fn forward(&self, mut head: Parts, body: Bytes) -> Result<Response<Incoming>> {
        let Upstream { operator_namespace: home, operator, .. } = &self.upstream;
        let headers = &mut head.headers;
        headers.remove(header::HOST);
        headers.remove(header::CONTENT_LENGTH);
        headers.remove(header::TRANSFER_ENCODING);
        let user = format!("system:serviceaccount:{home}:{operator}");
        headers.insert("impersonate-user", HeaderValue::try_from(user)?);
        for group in [
            "system:authenticated".to_owned(),
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{home}"),
        ] {
            headers.append("impersonate-group", HeaderValue::try_from(group)?);
        }
        self.send(hyper::Request::from_parts(head, Full::new(body))).await
    }

    /// Deletes the Lease, so that the restarted operator need not wait for it to expire. This is
    /// safe because no other process contends for the Lease.
    async fn delete_lease(&self) -> Result<()> {
        let Upstream { operator_namespace: home, operator, .. } = &self.upstream;
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{home}/leases/{operator}");
        self.send(hyper::Request::delete(lease).body(Full::default())?).await?;
        Ok(())
    }

    async fn send(&self, request: hyper::Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        send(self.upstream.address, request).await
    }
}

/// Sends a request to the `kubectl proxy` at `address`.
///
/// # Errors
/// Fails if no response arrives.
pub async fn send(
    address: SocketAddr,
    mut request: hyper::Request<Full<Bytes>>,
) -> Result<Response<Incoming>> {
    let host = HeaderValue::try_from(address.to_string())?;
    request.headers_mut().insert(header::HOST, host);
    let stream = TcpStream::connect(address).await.context("failed to connect to kubectl proxy")?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

/// Whether the request is a GET that is neither a watch nor a poll of the Lease or a Secret.
fn is_counted_read(head: &Parts) -> bool {
    let watches = head.uri.query().is_some_and(|query| query.contains("watch="));
    let polls = ["/leases", "/secrets/"].iter().any(|kind| head.uri.path().contains(kind));
    head.method == Method::GET && !watches && !polls
}

/// Returns the method and resource of a request, such as `PATCH statefulsets` or `POST
/// pods/eviction`.
fn request_label(head: &Parts) -> String {
    let mut segments =
        head.uri.path().split('/').skip_while(|segment| *segment != "namespaces").skip(2);
    let kind = segments.next().unwrap_or("something");
    let part = segments.nth(1).map(|part| format!("/{part}")).unwrap_or_default();
    format!("{} {kind}{part}", head.method)
}

fn is_ready(pod: &Value) -> bool {
    pod["metadata"]["deletionTimestamp"].is_null()
        && pod["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|it| it["type"] == "Ready" && it["status"] == "True")
}

/// Returns a body that yields each frame of `body` `delay` after it arrived.
fn delayed_body(mut body: Incoming, delay: Duration) -> Body {
    let (sender, mut receiver) = mpsc::unbounded_channel::<(Instant, Bytes)>();
    tokio::spawn(async move {
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else { break };
            if sender.send((Instant::now() + delay, data)).is_err() {
                break;
            }
        }
    });
    let (delayed, mut frames) = mpsc::unbounded_channel::<Result<Bytes, std::io::Error>>();
    tokio::spawn(async move {
        while let Some((due, data)) = receiver.recv().await {
            sleep_until(due).await;
            if delayed.send(Ok(data)).is_err() {
                break;
            }
        }
    });
    Body::from_stream(poll_fn(move |context| frames.poll_recv(context)))
}

fn error_response(code: u16, reason: &str, message: &str) -> Response {
    let body = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "code": code, "reason": reason, "message": message,
    });
    let mut response = Response::new(Body::from(body.to_string()));
    *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::BAD_GATEWAY);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use testkit::background::Background;

    /// The API server uses chunked encoding for all but small objects.
    #[test]
    fn chunked_response_is_forwarded() {
        const RESPONSE: &[u8] =
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\ndone\r\n0\r\n\r\n";
        const WRITE: &[u8] = b"PATCH /api/v1/namespaces/a/configmaps/b HTTP/1.1\r\nhost: a\r\n\
                               content-length: 2\r\nconnection: close\r\n\r\n{}";
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let upstream = Upstream {
            address: server.local_addr().unwrap(),
            namespace: "a".to_owned(),
            operator_namespace: "a".to_owned(),
            operator: "operator".to_owned(),
            site: String::new(),
        };
        std::thread::spawn(move || {
            let (mut connection, _) = server.accept().unwrap();
            // One read is enough for such a small request.
            assert!(connection.read(&mut [0; 4096]).unwrap() > 0);
            connection.write_all(RESPONSE).unwrap();
        });
        let background = Background::new().unwrap();
        let proxy = ApiProxy::start(upstream, Box::new(|| ()));
        let proxy = background.runtime().block_on(proxy).unwrap();
        let mut client = TcpStream::connect(proxy.address()).unwrap();
        client.write_all(WRITE).unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("done"), "{response}");
        assert_eq!(proxy.stats().request_count(), 1);
    }
}
