//! Encrypts and authenticates the connections of both peer ports.
//!
//! A connection goes through TLS first and SASL second, if they are enabled. Its certificate is
//! checked as soon as the peer has said which server it is. None of these steps has a timeout of
//! its own.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use membership::{HostPort, format_address_list};
use tls::{Certificate, ClientAuth};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zab::ServerId;

use crate::config::{Member, ProcessConfig, SourceCredentials, SourceSecurity};
use crate::network::handshake_thread::HandshakeThread;
use crate::peers::allowed_hosts::{AllowedHosts, Trust};
use crate::peers::logins::Logins;
use crate::peers::net;
use crate::peers::sasl_exchange::{self, MAGIC};
use crate::peers::stream::PeerStream;
use crate::peers::tickets::Tickets;
use crate::security::authentication::{Authentication, KerberosClient, now};

/// The first byte of a TLS connection. No plaintext message of either port starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// How often a standby reads the stores for its source.
const SOURCE_RELOAD_EVERY: Duration = Duration::from_secs(1);

/// How long a server waits for an answer at an outside address. A load balancer without a backend
/// may drop the connection, so this can delay each start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the probed server has to close its side, which takes one round trip.
const PROBE_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The TLS and SASL settings of the peer ports. The default has neither. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct PeerSecurity(Rc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    tls: Option<Tls>,
    sasl: Option<Sasl>,
    /// `quorum.auth.kerberos.servicePrincipal`.
    service_principal: String,
    tickets: Tickets,
    hosts: RefCell<AllowedHosts>,
    failure: RefCell<Option<String>>,
    /// Whether members connect through load balancers or node ports, which hide their addresses.
    is_forwarded: Cell<bool>,
    /// Whether this server names itself to no peer until a TLS connection has arrived.
    awaits_contact: Cell<bool>,
}

#[derive(Debug)]
struct Tls {
    context: tls::Context,
    thread: HandshakeThread,
    /// `sslQuorum`.
    dials_with_tls: bool,
    /// `portUnification`.
    accepts_plaintext: bool,
    client_auth: ClientAuth,
}

#[derive(Debug)]
struct Sasl {
    logins: Logins,
    /// `quorum.auth.learnerRequireSasl`.
    logs_in: bool,
    /// `quorum.auth.serverRequireSasl`.
    requires_login: bool,
}

/// A connection after its TLS handshake, if it has one.
pub(super) struct Channel {
    pub(super) stream: PeerStream,
    pub(super) proof: Proof,
    /// Bytes that were received during the handshake and belong to the next message.
    pub(super) read: BytesMut,
}

/// The certificate that limits which server a peer may be. There is none if the settings admit the
/// peer under any id.
#[derive(Clone, Debug, Default)]
pub(super) struct Proof(Option<Certificate>);

impl Channel {
    fn new(stream: PeerStream, certificate: Option<Certificate>) -> Self {
        Self { stream, proof: Proof(certificate), read: BytesMut::new() }
    }
}

impl PeerSecurity {
    /// Applies the settings, and warns of those that weaken authentication. `context` holds the
    /// `ssl.quorum.*` stores. The credentials in `source` replace the server's own.
    pub(crate) fn start(
        process: &ProcessConfig,
        source: &SourceSecurity,
        context: Option<tls::Context>,
        authentication: Arc<Authentication>,
    ) -> io::Result<Self> {
        let (settings, login) = (&process.tls, &process.auth.quorum);
        let sasl = match &source.sasl {
            SourceCredentials::Own => login.enabled.then(|| Sasl {
                logins: Logins::Jaas(authentication),
                logs_in: login.learner_requires,
                requires_login: login.server_requires,
            }),
            SourceCredentials::Off => None,
            SourceCredentials::Directory(directory) => {
                let logins = Logins::Directory(directory.clone());
                logins.credentials()?;
                Some(Sasl { logins, logs_in: true, requires_login: true })
            }
        };
        let uses_own_tls = settings.ssl_quorum || settings.quorum_port_unification;
        let tls = if let SourceCredentials::Directory(directory) = &source.tls {
            Some(Tls::for_source(&source.tls_settings(directory))?)
        } else if source.tls == SourceCredentials::Own && uses_own_tls {
            let context = context.expect("the stores are loaded if the peer ports use TLS");
            Some(Tls {
                client_auth: client_auth(context.settings(), login.server_requires),
                context,
                thread: HandshakeThread::start("peer-handshake")?,
                dials_with_tls: settings.ssl_quorum,
                accepts_plaintext: settings.quorum_port_unification,
            })
        } else {
            None
        };
        let hosts = RefCell::new(AllowedHosts::new(settings.unlisted_observer_hosts.clone()));
        let service_principal = login.service_principal.clone();
        let security = Inner { tls, sasl, service_principal, hosts, ..Inner::default() };
        for warning in security.warnings() {
            tracing::warn!("{warning}");
        }
        Ok(Self(Rc::new(security)))
    }

    /// Prepares for a server whose `own` election address is that of a Service. Call this before
    /// the port is bound.
    ///
    /// # Errors
    /// Fails if a server answers there. This process then belongs to a copy of its site, and its
    /// acknowledgements must not count.
    pub(super) async fn expect_forwarding(&self, own: &[HostPort]) -> io::Result<()> {
        self.0.is_forwarded.set(true);
        if self.probe(own).await.is_err() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "another server answers at this server's address {}; delete this pod's site if it is \
             a restored copy, or else correct the DNS record",
            format_address_list(own)
        )))
    }

    /// Checks that a server of this ensemble answers at one of `addresses`. A load balancer may
    /// accept a connection by itself, so only a TLS handshake proves that.
    ///
    /// # Errors
    /// Fails if the connection or the handshake does, or if this server does not use TLS.
    pub async fn probe(&self, addresses: &[HostPort]) -> io::Result<()> {
        let hosts = addresses.iter().map(|address| address.host.clone()).collect();
        let handshake =
            async { self.connect(net::dial(addresses, PROBE_TIMEOUT).await?, hosts).await };
        let mut stream = net::finish_handshake(PROBE_TIMEOUT, handshake).await?.stream;
        if !stream.is_tls() {
            return Err(io::Error::other("the check needs sslQuorum=true"));
        }
        // Closing with unread data would reset the connection, and the peer would log that.
        let close = async {
            stream.shutdown().await?;
            stream.read(&mut [0]).await
        };
        drop(timeout(PROBE_CLOSE_TIMEOUT, close).await);
        Ok(())
    }

    /// Sets whether this server waits until a peer has reached it, before it names itself. That
    /// proves that the server's address leads to this process.
    pub fn set_awaits_contact(&self, awaits_contact: bool) {
        self.0.awaits_contact.set(awaits_contact);
    }

    /// Fails while this server must not name itself to a peer. It probes the peer's `addresses`
    /// instead, because that peer may be waiting for a contact too.
    pub(super) async fn check_contact(&self, addresses: &[HostPort]) -> io::Result<()> {
        if !self.0.awaits_contact.get() {
            return Ok(());
        }
        self.probe(addresses).await?;
        Err(io::Error::other("no member has reached this server at its address yet"))
    }

    /// Whether `proof` must stand in for the address of a member.
    pub(super) fn replaces_address(&self, proof: &Proof) -> bool {
        self.0.is_forwarded.get() && proof.0.is_some()
    }

    /// Records why this server and a peer did not accept each other.
    pub(super) fn record_failure(&self, reason: impl std::fmt::Display) {
        self.0.failure.replace(Some(reason.to_string()));
    }

    /// Returns the last reason that was recorded since the previous call.
    pub(super) fn take_failure(&self) -> Option<String> {
        self.0.failure.take()
    }

    /// Replaces the members against which certificates are checked.
    pub(super) fn set_members(&self, members: &BTreeMap<ServerId, Member>) {
        self.0.hosts.borrow_mut().set_members(members);
    }

    /// Checks that a new connection may act as server `id`.
    pub(super) fn admit(&self, id: ServerId, proof: &Proof) -> io::Result<()> {
        let Some(certificate) = &proof.0 else { return Ok(()) };
        self.0.hosts.borrow().admit(id, certificate).map_err(|it| refusal(it.0))
    }

    /// Checks that an open connection may still act as server `id`.
    pub(super) fn trust(&self, id: ServerId, proof: &Proof) -> io::Result<Trust> {
        let Some(certificate) = &proof.0 else { return Ok(Trust::Member) };
        self.0.hosts.borrow().trust(id, certificate).map_err(|it| refusal(it.0))
    }

    /// Returns the hosts of which the certificate of server `id` must name one.
    pub(super) fn hosts_of(&self, id: ServerId) -> Vec<String> {
        self.0.hosts.borrow().of(id)
    }

    /// Returns the hosts of all members.
    pub(super) fn hosts_of_members(&self) -> Vec<String> {
        self.0.hosts.borrow().of_members().collect()
    }

    /// Runs the TLS handshake of an accepted connection, or admits it as plaintext.
    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<Channel> {
        let mut first = [0];
        if socket.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match (&self.0.tls, first == [TLS_HANDSHAKE]) {
            (Some(tls), true) => {
                tls.accept(socket).await.inspect(|_| self.set_awaits_contact(false))
            }
            (None, true) => Err(refusal(
                "the peer uses TLS, but this server does not; set portUnification=true or \
                 sslQuorum=true on this server",
            )),
            (Some(tls), false) if !tls.accepts_plaintext => Err(refusal(
                "the peer does not use TLS; set sslQuorum=true on the peer, or \
                 portUnification=true on this server",
            )),
            (_, false) => Ok(Channel::new(PeerStream::Plain(socket), None)),
        }
    }

    /// Runs the TLS handshake of a dialed connection, if `sslQuorum` is on. The peer's certificate
    /// must name one of `hosts`.
    pub(super) async fn connect(
        &self,
        socket: TcpStream,
        hosts: Vec<String>,
    ) -> io::Result<Channel> {
        match &self.0.tls {
            Some(tls) if tls.dials_with_tls => tls.connect(socket, hosts).await,
            _ => Ok(Channel::new(PeerStream::Plain(socket), None)),
        }
    }

    /// Logs in on a connection to `host`, if `quorum.auth.learnerRequireSasl` is on.
    pub(super) async fn log_in(&self, channel: &mut Channel, host: &str) -> io::Result<()> {
        let Some(sasl) = self.0.sasl.as_ref().filter(|it| it.logs_in) else { return Ok(()) };
        let credentials = sasl.logins.credentials()?;
        let login = match (&credentials.kerberos, &credentials.login) {
            (Some(client), _) => return self.present_ticket(channel, client, host).await,
            (None, Some(login)) => login,
            (None, None) => return Err(refusal("the JAAS file has no login for the quorum")),
        };
        sasl_exchange::log_in(&mut channel.stream, login).await.map_err(|error| {
            refusal(format!(
                "SASL authentication as {:?} failed: {error}; check that the peer has \
                 quorum.auth.enableSasl=true, and this user and password in its JAAS file",
                login.user()
            ))
        })
    }

    async fn present_ticket(
        &self,
        channel: &mut Channel,
        client: &KerberosClient,
        host: &str,
    ) -> io::Result<()> {
        let Inner { tickets, service_principal, .. } = &*self.0;
        // As in Apache ZooKeeper, the service is in the realm of this server.
        let service = service_principal.split('@').next().unwrap_or_default();
        let service = service.replace("/_HOST", &format!("/{}", host.to_lowercase()));
        let failed = |error| refusal(format!("the Kerberos login to {service} failed: {error}"));
        let ticket = tickets.get(client, &service).await.map_err(failed)?;
        let presented = sasl_exchange::present(&mut channel.stream, &ticket, now()).await;
        if presented.as_ref().is_err_and(is_refusal) {
            tickets.forget(&service);
        }
        presented.map_err(failed)
    }

    /// Checks the login on an accepted connection, if SASL is enabled. While logins are optional, a
    /// peer that is silent for `optional_wait` counts as having none.
    pub(super) async fn check_login(
        &self,
        channel: &mut Channel,
        optional_wait: Duration,
    ) -> io::Result<()> {
        let Some(sasl) = &self.0.sasl else { return Ok(()) };
        let first_bytes = read_first_bytes(channel);
        if sasl.requires_login {
            first_bytes.await?;
        } else {
            timeout(optional_wait, first_bytes).await.unwrap_or(Ok(()))?;
        }
        if channel.read != MAGIC[..] {
            let reason = "the peer did not authenticate, but quorum.auth.serverRequireSasl is on; \
                          set quorum.auth.learnerRequireSasl=true on the peer";
            return if sasl.requires_login { Err(refusal(reason)) } else { Ok(()) };
        }
        channel.read.clear();
        let admit = |principal: &str| self.0.hosts.borrow().admit_principal(principal);
        let checked = sasl_exchange::check_login(&mut channel.stream, &sasl.logins, admit).await?;
        let Err(failure) = checked else { return Ok(()) };
        let reason = format!("SASL authentication failed: {failure}");
        if sasl.requires_login {
            return Err(refusal(reason));
        }
        tracing::warn!(
            from = %channel.stream.socket().peer_addr()?, why = reason,
            "admitting a peer only because quorum.auth.serverRequireSasl is off"
        );
        Ok(())
    }
}

/// Reads as many bytes as [`MAGIC`] has, or fewer if the peer closes the connection.
async fn read_first_bytes(Channel { stream, read, .. }: &mut Channel) -> io::Result<()> {
    while read.len() < MAGIC.len() {
        let missing = MAGIC.len() - read.len();
        if stream.read_buf(&mut read.limit(missing)).await? == 0 {
            break;
        }
    }
    Ok(())
}

impl Tls {
    /// Loads the stores for a standby's source, and keeps reloading them. Must run on a `LocalSet`.
    fn for_source(settings: &tls::Settings) -> io::Result<Self> {
        let context = tls::Context::load(settings)
            .map_err(|error| io::Error::other(format!("source-tls: {error}")))?;
        tokio::task::spawn_local(reload_source_stores(context.clone()));
        Ok(Self {
            context,
            thread: HandshakeThread::start("peer-handshake")?,
            dials_with_tls: true,
            accepts_plaintext: false,
            client_auth: ClientAuth::Need,
        })
    }

    async fn accept(&self, socket: TcpStream) -> io::Result<Channel> {
        socket.set_nodelay(true)?;
        let (context, client_auth) = (self.context.clone(), self.client_auth);
        let socket = PeerStream::buffered(socket);
        let handshake = async move {
            // With `none`, members are not expected to have certificates that allow `clientAuth`.
            match (context.settings().client_auth, client_auth) {
                (ClientAuth::None, ClientAuth::Need) => context.accept_server(socket).await,
                _ => context.accept_with(socket, client_auth).await,
            }
        };
        let stream = self.thread.run(handshake).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => error,
            _ => handshake_failure(&error),
        })?;
        let settings = self.context.settings();
        let is_checked = settings.hostname_verification && settings.client_hostname_verification;
        let certificate = checked_certificate(&stream, is_checked, client_auth)?;
        Ok(Channel::new(PeerStream::Tls(stream), certificate))
    }

    async fn connect(&self, socket: TcpStream, hosts: Vec<String>) -> io::Result<Channel> {
        socket.set_nodelay(true)?;
        let (context, socket) = (self.context.clone(), PeerStream::buffered(socket));
        let handshake = async move {
            let hosts: Vec<_> = hosts.iter().map(String::as_str).collect();
            context.connect_to_any(socket, &hosts).await
        };
        let stream = self.thread.run(handshake).await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => handshake_failure(&error),
            _ => refusal(format!(
                "the TLS handshake did not complete: {error}; if this repeats, check that the peer \
                 has sslQuorum=true or portUnification=true"
            )),
        })?;
        let is_checked = self.context.settings().hostname_verification;
        let certificate = checked_certificate(&stream, is_checked, ClientAuth::Need)?;
        Ok(Channel::new(PeerStream::Tls(stream), certificate))
    }
}

async fn reload_source_stores(context: tls::Context) {
    let mut failure = None;
    loop {
        tokio::time::sleep(SOURCE_RELOAD_EVERY).await;
        let context = context.clone();
        let Ok(reloaded) = tokio::task::spawn_blocking(move || context.reload()).await else {
            return;
        };
        match &reloaded {
            Ok(true) => tracing::info!("reloaded the TLS certificates for the source"),
            Err(error) if failure.as_ref() != Some(error) => tracing::warn!(
                %error,
                "failed to reload the TLS certificates for the source; the previous ones stay in use"
            ),
            Ok(false) | Err(_) => {}
        }
        failure = reloaded.err();
    }
}

/// Returns the peer's certificate if its names are to be checked.
fn checked_certificate<S>(
    stream: &tls::Stream<S>,
    is_checked: bool,
    client_auth: ClientAuth,
) -> io::Result<Option<Certificate>> {
    match stream.peer_certificate() {
        None if client_auth == ClientAuth::Need => {
            Err(refusal("the peer has no readable certificate in its ssl.quorum.keyStore.location"))
        }
        certificate => Ok(certificate.filter(|_| is_checked)),
    }
}

/// Returns whether connecting peers need a certificate. A peer without one could be any server, so
/// `want` and `none` apply only if SASL authenticates it, or if names are not checked anyway.
fn client_auth(settings: &tls::Settings, requires_login: bool) -> ClientAuth {
    if requires_login || !settings.hostname_verification {
        settings.client_auth
    } else {
        ClientAuth::Need
    }
}

impl Inner {
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let requires_login = self.sasl.as_ref().is_some_and(|it| it.requires_login);
        if self.sasl.is_some() && !requires_login {
            warnings.push(
                "quorum.auth.serverRequireSasl is off, so peers are admitted without a password"
                    .to_owned(),
            );
        }
        let Some(tls) = &self.tls else { return warnings };
        let settings = tls.context.settings();
        if tls.accepts_plaintext {
            warnings.push(
                "portUnification is on, so peers are admitted without TLS; turn it off once all \
                 servers have sslQuorum=true"
                    .to_owned(),
            );
        }
        let names_key = match settings.hostname_verification {
            false => Some("hostnameVerification"),
            true => {
                (!settings.client_hostname_verification).then_some("clientHostnameVerification")
            }
        };
        warnings.extend(names_key.map(|key| {
            format!("ssl.quorum.{key} is off, so any trusted certificate can act as any server")
        }));
        let effect = match tls.client_auth {
            _ if settings.client_auth == ClientAuth::Need => return warnings,
            ClientAuth::Need => {
                "does not admit peers without a certificate; that also needs \
                 quorum.auth.serverRequireSasl=true or ssl.quorum.hostnameVerification=false"
            }
            _ if requires_login => {
                "admits peers without a certificate, so only SASL identifies them"
            }
            _ => "admits peers without a certificate, so any host can read all data and vote",
        };
        warnings.push(format!("ssl.quorum.clientAuth={} {effect}", settings.client_auth));
        warnings
    }
}

fn handshake_failure(error: &io::Error) -> io::Error {
    refusal(format!(
        "the TLS handshake failed: {error}; check ssl.quorum.keyStore.location and \
         ssl.quorum.trustStore.location on both servers"
    ))
}

fn refusal(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason.into())
}

/// Whether `error` means that one side did not accept the other, which retrying does not fix.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Closes a connection that only carried a hello. With TLS, it waits for the peer to close first.
/// The peer may still be sending its part of the handshake, and a reset would make it drop the
/// hello. It may also report that it has rejected this server's certificate.
pub(super) async fn close_after_hello(mut stream: PeerStream) -> io::Result<()> {
    if stream.is_tls() {
        stream.shutdown().await?;
        if let Err(error) = stream.read(&mut [0]).await.map_err(explain_read_error)
            && is_refusal(&error)
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Turns an error that TLS reports after the handshake into a refusal. In TLS 1.3, the dialing side
/// learns only at its first read that its certificate was rejected.
pub(super) fn explain_read_error(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData => handshake_failure(&error),
        _ => error,
    }
}
