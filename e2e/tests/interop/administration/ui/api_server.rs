//! The part of the Kubernetes API that `kubectl zab` needs to reach one server, with a port forward
//! that a test can break at a chosen request.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use e2e::local::process::command;
use e2e::scratch::Scratch;
use futures::{SinkExt as _, StreamExt as _};
use hyper_util::rt::TokioIo;
use jute::OpCode;
use serde_json::{Value, json};
use testkit::background::Background;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Notify};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

/// The client port of a server's pod.
const CLIENT_PORT: u16 = 2181;

/// The first byte of each message of a port forward.
const DATA_CHANNEL: u8 = 0;
const ERROR_CHANNEL: u8 = 1;

/// What a port forward loses when it breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Request,
    Response,
}

struct Fault {
    /// The opcode and the path of a request, as they are on the wire.
    marker: Vec<u8>,
    loss: Loss,
}

struct Pod {
    server: SocketAddr,
    fault: Mutex<Option<Fault>>,
    cut: Notify,
}

pub(super) struct ApiServer {
    pod: Arc<Pod>,
    scratch: Scratch,
    _background: Background,
}

impl ApiServer {
    /// Serves the ensemble `shop/example`, whose only pod is `server`.
    pub(super) fn start(server: SocketAddr) -> Result<Self> {
        let pod = Arc::new(Pod { server, fault: Mutex::default(), cut: Notify::new() });
        let ensemble = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabCluster",
            "metadata": { "name": "example", "namespace": "shop" }, "spec": {},
        });
        // This is the password of `SUPERUSER` in Base64.
        let secret = json!({ "metadata": {}, "data": { "password": "YmVuY2g=" } });
        let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        let item = json!({ "metadata": { "name": "example-0" }, "status": status });
        let pods = json!({ "metadata": {}, "items": [item] });
        let object = |value: Value| get(move || std::future::ready(value.to_string()));
        let routes = Router::new()
            .route("/apis/zab.dev/v1/namespaces/shop/zabclusters/example", object(ensemble))
            .route("/api/v1/namespaces/shop/secrets/{name}", object(secret))
            .route("/api/v1/namespaces/shop/pods", object(pods))
            .route("/api/v1/namespaces/shop/pods/example-0/portforward", get(upgrade))
            .with_state(Arc::clone(&pod));
        let background = Background::new()?;
        let listener =
            background.runtime().block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let url = format!("http://{}", listener.local_addr()?);
        background.runtime().spawn(axum::serve(listener, routes).into_future());

        let scratch = Scratch::new("ui-kubectl")?;
        let kubeconfig = json!({
            "current-context": "test",
            "clusters": [{ "name": "test", "cluster": { "server": url } }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "namespace": "shop" } }],
        });
        std::fs::write(scratch.path().join("config"), kubeconfig.to_string())?;
        let binary = std::fs::canonicalize(e2e::zab_binary())?;
        std::os::unix::fs::symlink(binary, scratch.path().join("kubectl-zab"))?;
        Ok(Self { pod, scratch, _background: background })
    }

    /// Returns the command that kubectl runs for `kubectl zab`.
    pub(super) fn plugin(&self) -> Command {
        let mut plugin = command(self.scratch.path().join("kubectl-zab"));
        plugin.env("KUBECONFIG", self.scratch.path().join("config")).env("NO_PROXY", "127.0.0.1");
        plugin
    }

    /// Stalls the port forward at the next such request, until [`Self::cut`].
    pub(super) fn stall_at(&self, op: OpCode, path: &str, loss: Loss) -> Result<()> {
        let length = u32::try_from(path.len())?.to_be_bytes();
        let marker = [&op.code().to_be_bytes(), &length, path.as_bytes()].concat();
        *self.pod.fault.blocking_lock() = Some(Fault { marker, loss });
        Ok(())
    }

    /// Breaks the stalled port forward.
    pub(super) fn cut(&self) {
        self.pod.cut.notify_one();
    }
}

async fn upgrade(State(pod): State<Arc<Pod>>, request: Request) -> impl IntoResponse {
    let accept = derive_accept_key(request.headers()[header::SEC_WEBSOCKET_KEY].as_bytes());
    tokio::spawn(forward(pod, request));
    let headers = [
        (header::CONNECTION, "Upgrade".to_owned()),
        (header::UPGRADE, "websocket".to_owned()),
        (header::SEC_WEBSOCKET_PROTOCOL, "v4.channel.k8s.io".to_owned()),
        (header::SEC_WEBSOCKET_ACCEPT, accept),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers)
}

async fn forward(pod: Arc<Pod>, request: Request) -> Result<()> {
    let socket = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut client = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    let mut server = TcpStream::connect(pod.server).await?;
    let message = |channel: u8, bytes: &[u8]| Message::binary([&[channel], bytes].concat());
    for channel in [DATA_CHANNEL, ERROR_CHANNEL] {
        client.send(message(channel, &CLIENT_PORT.to_le_bytes())).await?;
    }
    let mut response = Vec::new();
    loop {
        tokio::select! {
            received = client.next() => {
                let received = received.context("the client has left")??.into_data();
                let requests = received.get(1..).context("the client has left")?;
                if let Some(length) = pod.length_before_stall(requests).await {
                    server.write_all(&requests[..length]).await?;
                    pod.cut.notified().await;
                    return Ok(());
                }
                server.write_all(requests).await?;
            }
            length = server.read_buf(&mut response) => {
                if length? == 0 {
                    return Ok(client.close(None).await?);
                }
                client.send(message(DATA_CHANNEL, &response)).await?;
                response.clear();
            }
        }
    }
}

impl Pod {
    /// Returns how much of `requests` reaches the server, if the port forward stalls at them.
    async fn length_before_stall(&self, requests: &[u8]) -> Option<usize> {
        let mut fault = self.fault.lock().await;
        let marker = &fault.as_ref()?.marker;
        let start = requests.windows(marker.len()).position(|bytes| bytes == marker)?;
        Some(if fault.take()?.loss == Loss::Request { start } else { requests.len() })
    }
}
