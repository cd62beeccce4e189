//! A session with an ensemble. Its paths are relative to the chroot.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use client::{Acl, Answer, Client, CreateMode, Error, ErrorCode, Events, OwnedAcl, Reply, Stat};
use jute::multi::MultiOp;
use jute::request::{
    CreateRequest, CreateTtlRequest, DeleteRequest, GivenAcl, GivenId, PathRequest,
    RaiseCountersRequest, ReadRequest, SetAclRequest, SetDataRequest,
};
use jute::response::{
    CountResponse, Create2Response, GetAclResponse, GetDataResponse, PathResponse, StatResponse,
    WhoAmIResponse,
};
use jute::{Decode, Encode, OpCode, OwnedId, Reader, Text};
use secrecy::ExposeSecret;

use crate::connection::SessionSettings;
use crate::console::{Console, Progress};
use crate::endpoint::{Endpoint, Login};
use crate::exit::Code;
use crate::names::Names;
use crate::request_error::Explain;
use crate::request_limit::{RequestLimit, request_bytes};

/// Matches every version of a znode.
pub(crate) const ANY_VERSION: i32 = -1;

/// The response of an old server to a newer request.
pub(crate) const UNIMPLEMENTED: Error = Error::Zookeeper(ErrorCode::Unimplemented);

const RAISE_NOTHING: RaiseCountersRequest<'static> = RaiseCountersRequest {
    path: Text::NULL,
    counter: 0,
    version: 0,
    expected_version: 0,
    data: None,
};

/// Enough to list millions of children. zkCli fails at 1 MiB, which makes such a znode undeletable.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// A connection that takes longer than this gets a progress indicator.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// The longest wait for the server to confirm the end of a session, which otherwise expires.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) client: Client,
    chroot: String,
    pub(crate) settings: SessionSettings,
    pub(crate) limit: RequestLimit,
    /// The requests that the server is known to lack, and that are therefore not sent.
    pub(crate) unimplemented: &'static [OpCode],
}

impl Session {
    pub(crate) async fn open(
        endpoint: &Endpoint,
        settings: SessionSettings,
        console: &Console,
    ) -> Result<(Self, Events)> {
        let servers = endpoint.servers.join(",");
        let indicate = async {
            tokio::time::sleep(SILENT_WAIT).await;
            let bar = console.progress(&format!("Connecting to {servers}"), Progress::Waiting);
            bar.enable_steady_tick(Duration::from_millis(100));
            std::future::pending().await
        };
        let connected = tokio::select! {
            connected = connect(endpoint, settings) => connected,
            never = indicate => never,
        };
        if let Err(error @ Error::NotConnected { last, .. }) = &connected {
            let has_any = |parts: &[&str]| parts.iter().any(|part| last.contains(part));
            let advice = match &endpoint.tls {
                None if has_any(&["closed the connection", "reset by peer"]) => {
                    ". The server may have no leader. If its port requires TLS, pass --tls-ca"
                }
                Some(_) if has_any(&["CertificateRequired"]) => ". Pass --tls-cert",
                _ => "",
            };
            return Err(Code::Unavailable.error(format!("{error}{advice}")));
        }
        let (client, events) = connected.explain("connect to", &servers)?;
        let chroot = endpoint.chroot.clone();
        let limit = RequestLimit {
            client: client.clone(),
            tls: endpoint.tls.clone(),
            timeout: settings.connect_timeout,
        };
        Ok((Self { client, chroot, settings, limit, unimplemented: &[] }, events))
    }

    /// Ends the session, which deletes its ephemeral znodes.
    pub(crate) async fn close(&self) {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.client.close()).await;
    }

    /// Returns the same session without its chroot.
    pub(crate) fn at_root(&self) -> Self {
        Self { chroot: String::new(), ..self.clone() }
    }

    /// Runs `work`. If it misses a znode because the whole chroot is missing, the error says so. A
    /// missing chroot is no error by itself, because a command may be about to create it.
    pub(crate) async fn naming_chroot<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let result = work.await;
        if result.as_ref().is_err_and(|error| Code::of(error) == Code::NotFound)
            && let Some(problem) = self.missing_chroot().await
        {
            return result.context(problem);
        }
        result
    }

    /// Returns a message that names the chroot, if it does not exist.
    pub(crate) async fn missing_chroot(&self) -> Option<String> {
        let chroot = &self.chroot;
        if chroot.is_empty() || self.stat("/").await != Err(Error::Zookeeper(ErrorCode::NoNode)) {
            return None;
        }
        let advice =
            if chroot.contains(',') { " (write it once, after the last server)" } else { "" };
        Some(format!("the chroot {chroot} does not exist{advice}"))
    }

    /// Returns the path that the server knows.
    pub(crate) fn absolute(&self, path: &str) -> String {
        absolute(&self.chroot, path)
    }

    /// Like [`Self::absolute`], without a copy if there is no chroot.
    pub(crate) fn on_server<'a>(&self, path: &'a str) -> Cow<'a, str> {
        if self.chroot.is_empty() { path.into() } else { self.absolute(path).into() }
    }

    /// Whether the data of `path` is the password verifier of a stored user.
    pub(crate) fn contains_verifier(&self, path: &str) -> bool {
        is_verifier(&self.on_server(path))
    }

    /// Returns the path that the user knows.
    pub(crate) fn relative<'a>(&self, path: &'a str) -> &'a str {
        relative(&self.chroot, path)
    }

    /// Returns the names of the children in order, and the znode's Stat.
    pub(crate) async fn children(&self, path: &str) -> client::Result<(Vec<String>, Stat)> {
        let (names, stat) = self.names(path).await?;
        Ok((names.iter().map(str::to_owned).collect(), stat))
    }

    /// Like [`Self::children`], in little more memory than the response.
    pub(crate) async fn names(&self, path: &str) -> client::Result<(Names, Stat)> {
        Ok(Names::decode(self.read_znode(OpCode::GetChildren2, path).await?)?)
    }

    pub(crate) async fn stat(&self, path: &str) -> client::Result<Stat> {
        Ok(StatResponse::decode_all(&self.read_znode(OpCode::Exists, path).await?)?.stat)
    }

    pub(crate) async fn data(&self, path: &str) -> client::Result<(Option<Bytes>, Stat)> {
        let body = self.read_znode(OpCode::GetData, path).await?;
        let response = GetDataResponse::decode_all(&body)?;
        Ok((response.data.map(|data| body.slice_ref(data)), response.stat))
    }

    pub(crate) async fn acl(&self, path: &str) -> client::Result<(Vec<OwnedAcl>, Stat)> {
        let body = self.read_path(OpCode::GetAcl, path).await?;
        let response = GetAclResponse::decode_all(&body)?;
        Ok((response.acl.iter().map(OwnedAcl::from).collect(), response.stat))
    }

    /// Returns the number of znodes below `path`. It needs Apache ZooKeeper 3.6.
    pub(crate) async fn descendants(&self, path: &str) -> client::Result<u64> {
        let path = self.absolute(path);
        let request = PathRequest { path: path.as_str().into() };
        let body = self.read_if_implemented(OpCode::GetAllChildrenNumber, &request).await?;
        Ok(u64::try_from(CountResponse::decode_all(&body)?.count).unwrap_or(0))
    }

    /// Waits until the server has every write that its leader has committed.
    pub(crate) async fn sync(&self) -> client::Result<()> {
        self.read_path(OpCode::Sync, "/").await.map(drop)
    }

    /// Returns the identities of the connection. A `digest` identity has only its user name.
    /// It needs Apache ZooKeeper 3.7.
    pub(crate) async fn identities(&self) -> client::Result<Vec<OwnedId>> {
        let body = self.read_if_implemented(OpCode::WhoAmI, &jute::Trailing::<bool>(None)).await?;
        let identities = WhoAmIResponse::decode_all(&body)?.client_info.into_iter();
        let owned =
            identities.map(|it| OwnedId { scheme: it.auth_scheme.into(), id: it.user.into() });
        Ok(owned.collect())
    }

    /// Like [`Self::identities`], but returns none for a server that cannot tell them.
    pub(crate) async fn known_identities(&self) -> Result<Vec<OwnedId>> {
        match self.identities().await {
            Err(UNIMPLEMENTED) => Ok(Vec::new()),
            result => result.explain("read", "the session's identities"),
        }
    }

    /// Creates a persistent znode. Like the other writes, the request is never repeated.
    pub(crate) async fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[OwnedAcl],
    ) -> client::Result<Reply> {
        self.create_with_mode(path, data, acl, CreateMode::Persistent, 0).await
    }

    pub(crate) async fn create_with_mode(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[OwnedAcl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> client::Result<Reply> {
        let start = || self.start_create(OpCode::Create, path, data, acl, mode, ttl_ms);
        self.limit.write(request_bytes(&self.absolute(path), data, acl), start).await
    }

    /// Returns the path in the response to any create.
    pub(crate) fn created_path(&self, reply: &Reply) -> client::Result<String> {
        let response = PathResponse::decode(&mut Reader::new(&reply.body))?;
        Ok(self.relative(response.path).to_owned())
    }

    /// Creates a znode, and returns its path and its Stat.
    pub(crate) async fn create_with_stat(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[OwnedAcl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> client::Result<(String, Stat)> {
        let bytes = request_bytes(&self.absolute(path), data, acl);
        let create = |op| {
            self.limit.write(bytes, move || self.start_create(op, path, data, acl, mode, ttl_ms))
        };
        match create(OpCode::Create2).await {
            // Apache ZooKeeper 3.4 has only the create that returns no Stat.
            Err(UNIMPLEMENTED) => {
                self.wait_for_reconnect().await;
                let path = self.created_path(&create(OpCode::Create).await?)?;
                self.stat(&path).await.map(|stat| (path, stat))
            }
            reply => {
                let reply = reply?;
                Ok((self.created_path(&reply)?, Create2Response::decode_all(&reply.body)?.stat))
            }
        }
    }

    /// Sends a create at once, whatever its size. `usual` is the request for a znode that is no
    /// container and has no TTL.
    pub(crate) fn start_create(
        &self,
        usual: OpCode,
        path: &str,
        data: Option<&[u8]>,
        acl: &[OwnedAcl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Answer {
        // The prefix `/` of a sequential znode must stay below the chroot.
        let path = match mode.is_sequential() {
            true => format!("{}{path}", self.chroot),
            false => self.absolute(path),
        };
        let (path, acl, flags) = (path.as_str().into(), given(acl), mode.code());
        if mode.is_ttl() {
            let request = CreateTtlRequest { path, data, acl, flags, ttl_ms };
            return self.client.start(OpCode::CreateTtl, &request);
        }
        let op = match mode {
            CreateMode::Container => OpCode::CreateContainer,
            _ => usual,
        };
        self.client.start(op, &CreateRequest { path, data, acl, flags })
    }

    pub(crate) async fn set_data(
        &self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
    ) -> client::Result<Reply> {
        let start = || self.start_set_data(path, data, version);
        self.limit.write(request_bytes(&self.absolute(path), data, &[]), start).await
    }

    /// Sends a set at once, whatever its size.
    pub(crate) fn start_set_data(&self, path: &str, data: Option<&[u8]>, version: i32) -> Answer {
        let path = self.absolute(path);
        let request = SetDataRequest { path: path.as_str().into(), data, version };
        self.client.start(OpCode::SetData, &request)
    }

    pub(crate) fn set_acl(&self, path: &str, acl: &[OwnedAcl], version: i32) -> Answer {
        let path = self.absolute(path);
        let request = SetAclRequest { path: path.as_str().into(), acl: given(acl), version };
        self.client.start(OpCode::SetAcl, &request)
    }

    pub(crate) fn delete(&self, path: &str, version: i32) -> Answer {
        let path = self.absolute(path);
        self.client.start(OpCode::Delete, &DeleteRequest { path: path.as_str().into(), version })
    }

    /// Whether the server and its leader have the request of [`Self::raise_counter`]. Asks with a
    /// request that has no path, and so changes nothing.
    pub(crate) async fn can_raise(&self) -> client::Result<bool> {
        match self.read_if_implemented(OpCode::RaiseCounters, &RAISE_NOTHING).await {
            Err(UNIMPLEMENTED) => Ok(false),
            Ok(_) | Err(Error::Zookeeper(_)) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Raises the number of the next sequential child of `path` to `counter`.
    pub(crate) fn raise_counter(&self, path: &str, counter: i32) -> Answer {
        let path = self.absolute(path);
        let request = RaiseCountersRequest { path: path.as_str().into(), counter, ..RAISE_NOTHING };
        self.client.start(OpCode::RaiseCounters, &request)
    }

    /// Raises the data version of `path`, if the znode still has version 0 and this `data`.
    pub(crate) fn raise_version(&self, path: &str, data: Option<&[u8]>, version: i32) -> Answer {
        let path = self.absolute(path);
        let request =
            RaiseCountersRequest { path: path.as_str().into(), version, data, ..RAISE_NOTHING };
        self.client.start(OpCode::RaiseCounters, &request)
    }

    /// Raises the number of the next sequential child of `parent` by `count`, on any server. One
    /// transaction creates and deletes the child `name` that many times.
    pub(crate) async fn advance_sequence(
        &self,
        parent: &str,
        name: &str,
        count: usize,
    ) -> client::Result<()> {
        let path = format!("{}/{name}", self.absolute(parent).trim_end_matches('/'));
        let (acl, flags) = ([OwnedAcl::from(&Acl::OPEN)], CreateMode::Persistent.code());
        let pair = |_| {
            let path = || path.as_str().into();
            let create = CreateRequest { path: path(), data: None, acl: given(&acl), flags };
            let delete = DeleteRequest { path: path(), version: ANY_VERSION };
            [MultiOp::Create(create), MultiOp::Delete(delete)]
        };
        match self.client.multi((0..count).flat_map(pair).collect()).await {
            Err(Error::MultiFailed { code, .. }) => Err(Error::Zookeeper(code)),
            result => result.map(|_| ()),
        }
    }

    async fn read_znode(&self, op: OpCode, path: &str) -> client::Result<Bytes> {
        let path = self.on_server(path);
        self.read(op, &ReadRequest { path: (*path).into(), watch: false }).await
    }

    async fn read_path(&self, op: OpCode, path: &str) -> client::Result<Bytes> {
        let path = self.on_server(path);
        self.read(op, &PathRequest { path: (*path).into() }).await
    }

    async fn read_if_implemented(
        &self,
        op: OpCode,
        request: &impl Encode,
    ) -> client::Result<Bytes> {
        if self.unimplemented.contains(&op) {
            return Err(UNIMPLEMENTED);
        }
        let result = self.read(op, request).await;
        if result == Err(UNIMPLEMENTED) {
            self.wait_for_reconnect().await;
        }
        result
    }

    /// Apache ZooKeeper closes the connection after an unknown request, which would fail the next
    /// write. A read is repeated until there is a new connection.
    async fn wait_for_reconnect(&self) {
        let _ = self.stat("/").await;
    }

    /// Repeats a read after a lost connection, so that long work survives a server's restart. The
    /// client's pause between connection attempts paces the loop.
    async fn read(&self, op: OpCode, request: &impl Encode) -> client::Result<Bytes> {
        let mut first_loss = None;
        loop {
            match self.client.start(op, request).await {
                Err(Error::ConnectionLoss)
                    if first_loss.get_or_insert_with(Instant::now).elapsed()
                        < self.settings.connect_timeout => {}
                result => return result.map(|reply| reply.body),
            }
        }
    }
}

/// Returns `path` with the prefix `chroot`.
pub(crate) fn absolute(chroot: &str, path: &str) -> String {
    match path {
        "/" if !chroot.is_empty() => chroot.to_owned(),
        _ => [chroot, path].concat(),
    }
}

/// Whether the znode at this absolute path holds the password verifier of a stored user.
pub(crate) fn is_verifier(path: &str) -> bool {
    path.strip_prefix(tree::path::USERS).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns `path` without the prefix `chroot`. A path outside the chroot stays as it is.
pub(crate) fn relative<'a>(chroot: &str, path: &'a str) -> &'a str {
    match path.strip_prefix(chroot) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        _ => path,
    }
}

async fn connect(
    endpoint: &Endpoint,
    settings: SessionSettings,
) -> client::Result<(Client, Events)> {
    let config = client::Config {
        session_timeout_ms: settings.session_timeout.as_millis() as u32,
        connect_timeout_ms: settings.connect_timeout.as_millis() as u64,
        ..client::Config::new(&endpoint.servers.join(","))
    };
    let mut options =
        client::Options::new().max_response_bytes(RESPONSE_BYTES_MAX).leave_hung_servers();
    if let Some(tls) = &endpoint.tls {
        options = options.tls(tls.clone());
    }
    if let Some(Login { user, password }) = &endpoint.sasl {
        options = options.sasl_digest(user, password.expose_secret());
    }
    if settings.allows_read_only {
        options = options.allow_read_only();
    }
    let (client, events) = Client::connect_with(config, options).await?;
    if let Some(Login { user, password }) = &endpoint.digest {
        for password in [password].into_iter().chain(&endpoint.previous_password) {
            let credentials = format!("{user}:{}", password.expose_secret());
            client.add_auth("digest", credentials.as_bytes()).await?;
        }
    }
    Ok((client, events))
}

fn given<'a>(acl: &'a [OwnedAcl]) -> Option<Vec<GivenAcl<'a>>> {
    let entry = |entry: &'a OwnedAcl| GivenAcl {
        perms: entry.perms,
        id: GivenId { scheme: entry.scheme.as_str().into(), id: entry.id.as_str().into() },
    };
    Some(acl.iter().map(entry).collect())
}
