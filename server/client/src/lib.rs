//! client: a small ZooKeeper client, used by this project's operator, tools, demo and tests.
//!
//! ```no_run
//! use client::{Acl, Client, Config, CreateMode, Watch};
//!
//! # async fn example() -> client::Result<()> {
//! let (client, mut events) = Client::connect(Config::new("127.0.0.1:2181")).await?;
//! client.create("/a", b"one", &[Acl::OPEN], CreateMode::Persistent).await?;
//! let (data, stat) = client.get_data("/a", Watch::Set).await?;
//! client.set_data("/a", b"two", stat.version).await?;
//! assert!(matches!(events.recv().await, Some(client::Event::Connected { .. })));
//! client.close().await
//! # }
//! ```
//!
//! Requests are pipelined and sent in the order in which they are started. A request that is in
//! flight when the connection breaks fails with [`Error::ConnectionLoss`]. It is never resent,
//! because only the caller knows whether a retry is safe.
//!
//! The client fails over to another server automatically, and restores its watches and credentials
//! there. [`Client::connect_with`] adds TLS and SASL.

mod config;
mod error;
mod event;
mod transport;
mod watches;

mod dialer;
pub mod http;
mod options;
mod probe;
mod results;

mod call;
mod connection;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use jute::multi::{MultiOp, MultiRequest, MultiResponse};
use jute::request::{
    AddWatchRequest, AuthPacket, CreateRequest, CreateTtlRequest, DeleteRequest, GivenAcl,
    PathRequest, ReadRequest, ReconfigRequest, SetAclRequest, SetDataRequest, WatchesRequest,
};
use jute::response::{
    Create2Response, GetAclResponse, GetChildren2Response, GetDataResponse, ListResponse,
    PathResponse, StatResponse,
};
use jute::{Decode, Encode, OpCode};
use tokio::sync::{mpsc, watch};

pub use call::{Answer, Reply};
pub use config::{Config, Order, Session};
pub use dialer::Dialer;
pub use error::{Error, Result};
pub use event::Event;
pub use jute::ErrorCode;
pub use jute::data::{Acl, CreateMode, Id, Stat, permission};
pub use jute::event::{AddWatchMode, EventType, WatcherType};
pub use options::Options;
pub use results::{MultiOutcome, OwnedAcl};
pub use transport::{Duplex, Tls, TlsError, open_socket, server_summary};

use call::{Call, Shared, State};
use connection::Task;
use watches::{Change, Kind, Watches};

/// Whether a read sets a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watch {
    /// Do not set a watch.
    No,
    /// Set a one-shot watch. The next change is delivered as [`Event::Watch`].
    Set,
}

/// A handle to a session with an ensemble. Clones share the session.
///
/// If the last handle is dropped without [`close`](Self::close), the connection is closed and the
/// session expires after its timeout.
#[derive(Clone, Debug)]
pub struct Client {
    calls: mpsc::UnboundedSender<Call>,
    shared: Arc<Shared>,
}

/// The receiver of a client's events, in order of arrival. Drop it if the events are not needed.
pub type Events = mpsc::UnboundedReceiver<Event>;

impl Client {
    /// Creates a session, or resumes `config.session`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`Error::NotConnected`] if the connect timeout elapses, and [`Error::SessionExpired`] if the
    /// session to resume has expired.
    ///
    /// # Panics
    /// If `config.servers` is empty.
    pub async fn connect(config: Config) -> Result<(Self, Events)> {
        Self::connect_with(config, Options::new()).await
    }

    /// Like [`connect`](Self::connect), but also accepts a server in read-only mode. Writes to such
    /// a server fail with [`ErrorCode::NotReadOnly`].
    ///
    /// The client stays with a read-only server until the connection ends. A session that such a
    /// server created is unknown to the ensemble, so the next connection creates a new one.
    ///
    /// # Errors
    /// Those of [`connect`](Self::connect).
    ///
    /// # Panics
    /// If `config.servers` is empty.
    pub async fn connect_allowing_read_only(config: Config) -> Result<(Self, Events)> {
        Self::connect_with(config, Options::new().allow_read_only()).await
    }

    /// Like [`connect`](Self::connect), with the TLS and authentication settings in `options`.
    ///
    /// # Errors
    /// Those of [`connect`](Self::connect). [`Error::NotConnected`] is returned without waiting for
    /// the timeout if TLS has refused the connection to every server. [`Error::Zookeeper`] is
    /// returned if the server refuses the SASL password or does not offer SASL.
    ///
    /// # Panics
    /// If `config.servers` is empty.
    pub async fn connect_with(config: Config, options: Options) -> Result<(Self, Events)> {
        assert!(!config.servers.is_empty(), "a client needs at least one server");
        let (calls, call_receiver) = mpsc::unbounded_channel();
        let (event_sender, events) = mpsc::unbounded_channel();
        let state = State::Connecting("the first connection attempt is still in progress".into());
        let shared = Arc::new(Shared {
            last_zxid: AtomicI64::new(0),
            is_read_only: AtomicBool::new(false),
            server: watch::Sender::default(),
            session: watch::Sender::new(state),
        });
        let task = Task {
            servers: config.ordered_servers(),
            session_timeout: Duration::from_millis(u64::from(config.session_timeout_ms)),
            session: config.session,
            options,
            calls: call_receiver,
            events: event_sender,
            shared: Arc::clone(&shared),
            watches: Watches::default(),
            auth: Vec::new(),
            servers_left: 0,
        };
        tokio::spawn(task.run());
        let client = Self { calls, shared };
        client.connected(config.connect_timeout_ms, &config.servers).await?;
        Ok((client, events))
    }

    async fn connected(&self, timeout_ms: u64, servers: &[String]) -> Result<()> {
        let mut state = self.shared.session.subscribe();
        let settled = state.wait_for(|state| !matches!(state, State::Connecting(_)));
        let timeout = Duration::from_millis(timeout_ms);
        if tokio::time::timeout(timeout, settled).await.is_ok() {
            return match &*self.shared.session.borrow() {
                State::Over(error) => Err(error.clone()),
                _ => Ok(()),
            };
        }
        let last = match &*self.shared.session.borrow() {
            State::Connecting(last) => last.clone(),
            _ => "connected only after the timeout".into(),
        };
        Err(Error::NotConnected { servers: servers.join(","), waited_ms: timeout_ms, last })
    }

    /// Returns the session, or `None` while the client is not connected.
    #[must_use]
    pub fn session(&self) -> Option<Session> {
        match *self.shared.session.borrow() {
            State::Connected(session) => Some(session),
            _ => None,
        }
    }

    /// Returns the address of the latest connection, as `host:port`.
    #[must_use]
    pub fn server(&self) -> String {
        self.shared.server.borrow().clone()
    }

    /// Whether the server of the latest connection is in read-only mode.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.shared.is_read_only.load(Ordering::Relaxed)
    }

    /// Returns the highest zxid of any response so far. The client has seen at least this state.
    #[must_use]
    pub fn last_zxid(&self) -> i64 {
        self.shared.last_zxid.load(Ordering::Relaxed)
    }

    /// Starts a request of any type immediately, and returns a future for its response.
    ///
    /// While the client is disconnected, the request waits for the next connection attempt, and
    /// fails if that attempt fails.
    pub fn start(&self, op: OpCode, request: &impl Encode) -> Answer {
        self.start_call(op, request, None)
    }

    fn start_call(
        &self,
        op: OpCode,
        request: &impl Encode,
        watch: Option<(Change, String)>,
    ) -> Answer {
        call::start(&self.calls, &self.shared, op, request, watch)
    }

    fn read(&self, op: OpCode, kind: Kind, path: &str, watch: Watch) -> Answer {
        let request = ReadRequest { path: path.into(), watch: watch == Watch::Set };
        let armed = (watch == Watch::Set).then(|| (Change::Arm(kind), path.to_owned()));
        self.start_call(op, &request, armed)
    }

    /// Creates a znode and returns its path, including the sequence number of a sequential znode.
    pub async fn create(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Result<String> {
        let reply = self.start(OpCode::Create, &create_request(path, data, acl, mode)).await?;
        Ok(PathResponse::decode_all(&reply.body)?.path.to_owned())
    }

    /// Creates a znode and returns its path and Stat.
    pub async fn create2(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Result<(String, Stat)> {
        let reply = self.start(OpCode::Create2, &create_request(path, data, acl, mode)).await?;
        path_and_stat(&reply.body)
    }

    /// Creates a container and returns its path and Stat. The ensemble deletes a container some
    /// time after its last child.
    pub async fn create_container(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl<'_>],
    ) -> Result<(String, Stat)> {
        let request = create_request(path, data, acl, CreateMode::Container);
        path_and_stat(&self.start(OpCode::CreateContainer, &request).await?.body)
    }

    /// Creates a TTL znode and returns its path and Stat. The ensemble deletes the znode if it has
    /// no children and its data was not set for `ttl_ms`.
    ///
    /// `mode` must be a mode with a TTL, and the leader must have `extendedTypesEnabled`.
    pub async fn create_with_ttl(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl<'_>],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Result<(String, Stat)> {
        let CreateRequest { path, data, acl, flags } = create_request(path, data, acl, mode);
        let request = CreateTtlRequest { path, data, acl, flags, ttl_ms };
        path_and_stat(&self.start(OpCode::CreateTtl, &request).await?.body)
    }

    /// Deletes a znode if it has the given version. Version -1 matches any version.
    pub async fn delete(&self, path: &str, version: i32) -> Result<()> {
        self.start(OpCode::Delete, &DeleteRequest { path: path.into(), version }).await.map(|_| ())
    }

    /// Returns the Stat of a znode, or `None` if the znode does not exist.
    pub async fn exists(&self, path: &str, watch: Watch) -> Result<Option<Stat>> {
        match self.read(OpCode::Exists, Kind::Data, path, watch).await {
            Ok(reply) => Ok(Some(StatResponse::decode_all(&reply.body)?.stat)),
            Err(Error::Zookeeper(ErrorCode::NoNode)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the data and Stat of a znode. Null data is `None`, which differs from empty data.
    pub async fn get_data(&self, path: &str, watch: Watch) -> Result<(Option<Bytes>, Stat)> {
        let reply = self.read(OpCode::GetData, Kind::Data, path, watch).await?;
        data_and_stat(&reply.body)
    }

    /// Replaces the data of a znode if it has the given version. Version -1 matches any version.
    pub async fn set_data(&self, path: &str, data: &[u8], version: i32) -> Result<Stat> {
        let request = SetDataRequest { path: path.into(), data: Some(data), version };
        let reply = self.start(OpCode::SetData, &request).await?;
        Ok(StatResponse::decode_all(&reply.body)?.stat)
    }

    /// Returns the names of a znode's children, in no particular order.
    pub async fn get_children(&self, path: &str, watch: Watch) -> Result<Vec<String>> {
        let reply = self.read(OpCode::GetChildren, Kind::Child, path, watch).await?;
        Ok(owned(&ListResponse::decode_all(&reply.body)?.items))
    }

    /// Returns the names of a znode's children, in no particular order, and the znode's Stat.
    pub async fn get_children2(&self, path: &str, watch: Watch) -> Result<(Vec<String>, Stat)> {
        let reply = self.read(OpCode::GetChildren2, Kind::Child, path, watch).await?;
        let response = GetChildren2Response::decode_all(&reply.body)?;
        Ok((owned(&response.children), response.stat))
    }

    /// Sets a watch that stays after it fires. It is restored after a reconnect, but does not
    /// report the changes that happened while the client was disconnected.
    pub async fn add_watch(&self, path: &str, mode: AddWatchMode) -> Result<()> {
        let request = AddWatchRequest { path: path.into(), mode: mode.code() };
        let change = Some((Change::Add(mode), path.to_owned()));
        self.start_call(OpCode::AddWatch, &request, change).await.map(|_| ())
    }

    /// Removes this session's watches of the given type from a znode.
    pub async fn remove_watches(&self, path: &str, kind: WatcherType) -> Result<()> {
        let request = WatchesRequest { path: path.into(), watcher_type: kind.code() };
        let change = Some((Change::Remove(kind), path.to_owned()));
        self.start_call(OpCode::RemoveWatches, &request, change).await.map(|_| ())
    }

    /// Waits until the server has applied everything that the leader committed before this call.
    pub async fn sync(&self, path: &str) -> Result<()> {
        self.start(OpCode::Sync, &PathRequest { path: path.into() }).await.map(|_| ())
    }

    /// Executes `ops` atomically.
    ///
    /// # Errors
    /// [`Error::MultiFailed`] identifies the operation that failed.
    pub async fn multi(&self, ops: Vec<MultiOp<'_>>) -> Result<Vec<MultiOutcome>> {
        let reply = self.start(OpCode::Multi, &MultiRequest { ops }).await?;
        results::multi_outcomes(&MultiResponse::decode_all(&reply.body)?)
    }

    /// Returns the ACL and Stat of a znode.
    pub async fn get_acl(&self, path: &str) -> Result<(Vec<OwnedAcl>, Stat)> {
        let reply = self.start(OpCode::GetAcl, &PathRequest { path: path.into() }).await?;
        let response = GetAclResponse::decode_all(&reply.body)?;
        Ok((response.acl.iter().map(OwnedAcl::from).collect(), response.stat))
    }

    /// Replaces the ACL of a znode if it has the given ACL version. Version -1 matches any version.
    pub async fn set_acl(&self, path: &str, acl: &[Acl<'_>], version: i32) -> Result<Stat> {
        let acl = Some(acl.iter().map(GivenAcl::from).collect());
        let request = SetAclRequest { path: path.into(), acl, version };
        let reply = self.start(OpCode::SetAcl, &request).await?;
        Ok(StatResponse::decode_all(&reply.body)?.stat)
    }

    /// Adds credentials to the current connection and to every later connection of this client.
    pub async fn add_auth(&self, scheme: &str, auth: &[u8]) -> Result<()> {
        let request = AuthPacket { auth_type: 0, scheme: scheme.into(), auth: Some(auth) };
        self.start(OpCode::Auth, &request).await.map(|_| ())
    }

    /// Changes the ensemble's membership and returns the new configuration text.
    pub async fn reconfig(&self, request: &ReconfigRequest<'_>) -> Result<(Option<Bytes>, Stat)> {
        let reply = self.start(OpCode::Reconfig, request).await?;
        data_and_stat(&reply.body)
    }

    /// Closes the session. Its ephemeral znodes have been deleted when this returns.
    pub async fn close(&self) -> Result<()> {
        self.start_call(OpCode::CloseSession, &jute::Trailing::<bool>(None), None).await.map(|_| ())
    }
}

fn create_request<'a>(
    path: &'a str,
    data: &'a [u8],
    acl: &'a [Acl<'_>],
    mode: CreateMode,
) -> CreateRequest<'a> {
    let acl = Some(acl.iter().map(GivenAcl::from).collect());
    CreateRequest { path: path.into(), data: Some(data), acl, flags: mode.code() }
}

fn path_and_stat(body: &Bytes) -> Result<(String, Stat)> {
    let response = Create2Response::decode_all(body)?;
    Ok((response.path.to_owned(), response.stat))
}

fn data_and_stat(body: &Bytes) -> Result<(Option<Bytes>, Stat)> {
    let response = GetDataResponse::decode_all(body)?;
    Ok((response.data.map(|data| body.slice_ref(data)), response.stat))
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}
