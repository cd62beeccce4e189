//! `zab proxy`: keeps an application's connections open while the servers restart.

mod http;

use std::net::SocketAddr;
use std::time::Duration;

use ::proxy::{Credentials, Proxy, Settings, Upstream};
use anyhow::Result;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use secrecy::{ExposeSecret as _, SecretString};

use crate::connection::{self, password};
use crate::endpoint::{Endpoint, Login};
use crate::exit::Code;
use crate::invocation::Invocation;
use crate::service;

const LOG_FILTER: &str = "warn,proxy=info,zab_cli=info";

/// How often the binding, the certificates and the password are read again. The kubelet takes up to
/// a minute to update a mounted Secret, so this adds little.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// How often a stopping proxy checks whether its clients have left.
const SHUTDOWN_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, clap::Args)]
pub(crate) struct Command {
    /// The address for the application's clients
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:2181")]
    listen: SocketAddr,
    /// Serve /livez, /readyz and /metrics on this address, such as 0.0.0.0:9181
    #[arg(long, value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// Listen beyond loopback although the proxy has a login or a client certificate. Every client
    /// gets that identity
    #[arg(long)]
    allow_remote_clients: bool,
    /// The most client connections at a time
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    max_connections: usize,
    /// The size of the largest request. The servers also apply their jute.maxbuffer
    #[arg(long, value_name = "BYTES", default_value_t = Settings::default().request_bytes_max)]
    max_request_bytes: usize,
    /// How long the proxy still serves its clients after SIGTERM or Ctrl-C
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    shutdown_seconds: u64,
}

impl Command {
    pub(crate) fn run(self, invocation: &Invocation<'_>) -> Result<()> {
        invocation.connection.reject_session_options()?;
        let runtime = invocation.runtime()?;
        let (endpoint, session) = invocation.locate(&runtime)?;
        let settings = Settings {
            connect_timeout_ms: session.connect_timeout.as_millis() as u64,
            request_bytes_max: self.max_request_bytes,
            ..Settings::default()
        };
        // The addresses of a binding follow the members, and a forwarded port is the only route.
        let options = invocation.connection.clone().with_environment()?;
        let learns_members = options.names_only_servers() && !invocation.is_on_kubernetes();
        let proxy = Proxy::new(self.upstream(&endpoint, learns_members)?, settings);
        let stop = service::stop_signal(&runtime)?;
        service::start_logging(LOG_FILTER, invocation.console.is_json());
        // Each client takes two descriptors. If this fails, the log reports each refused client.
        let limit = getrlimit(Resource::Nofile);
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
        let listener = service::listen(self.listen, &runtime)?;
        let (address, servers) = (listener.local_addr()?, endpoint.servers.join(","));
        runtime.spawn(proxy.clone().serve(listener, self.max_connections));
        if let Some(address) = self.http {
            http::serve(address, proxy.clone(), &runtime)?;
        }
        let connect_string = format!("{address}{}", endpoint.chroot);
        tracing::info!(servers, connect_string, "the proxy is listening");
        // This also resolves every name, for a move while DNS is down.
        if let Err(problems) = runtime.block_on(proxy.check_servers()) {
            tracing::warn!("no server serves clients yet: {}", problems.trim().replace('\n', "; "));
        }
        let limit = Duration::from_secs(self.shutdown_seconds);
        // Finding the servers again would forward more ports.
        if !invocation.is_on_kubernetes() {
            password::stop_prompting();
            let proxy = proxy.clone();
            std::thread::spawn(move || self.reload(&options, &proxy));
        }
        runtime.block_on(stop);
        let stop = service::stop_signal(&runtime)?;
        runtime.block_on(async {
            tokio::select! {
                _ = tokio::time::timeout(limit, wait_for_clients(&proxy)) => {}
                () = stop => {}
            }
        });
        Ok(())
    }

    /// Follows rotated files. It has its own thread, so that a slow volume delays no request.
    fn reload(&self, options: &connection::Options, proxy: &Proxy) {
        let mut has_failed = false;
        loop {
            std::thread::sleep(RELOAD_INTERVAL);
            let endpoint = options.locate().and_then(|endpoint| options.secure(endpoint));
            let result = endpoint
                .and_then(|it| self.upstream(&it, options.names_only_servers()))
                .map(|it| proxy.set_upstream(it));
            match (std::mem::replace(&mut has_failed, result.is_err()), result) {
                (false, Err(error)) => {
                    tracing::warn!("the proxy keeps its previous connection settings: {error:#}");
                }
                (true, Ok(())) => tracing::info!("the connection settings are usable again"),
                _ => {}
            }
        }
    }

    fn upstream(&self, endpoint: &Endpoint, learns_members: bool) -> Result<Upstream> {
        let Endpoint { servers, tls, sasl, digest, previous_password, .. } = endpoint;
        let has_identity = sasl.is_some()
            || digest.is_some()
            || tls.as_ref().is_some_and(client::Tls::has_certificate);
        if has_identity && !self.listen.ip().is_loopback() && !self.allow_remote_clients {
            return Err(Code::Usage.error(format!(
                "every client that reaches {} would get the proxy's login. Listen on 127.0.0.1, or \
                 pass --allow-remote-clients",
                self.listen
            )));
        }
        if let Some(own) = servers.iter().find(|server| self.is_own_address(server)) {
            return Err(Code::Usage.error(format!(
                "the server {own} is the proxy's own address. Pass --server or --binding, or \
                 another --listen"
            )));
        }
        // A pipe is empty when it is read again, and so is a file that is being rewritten.
        if sasl.iter().chain(digest).any(|login| login.password.expose_secret().is_empty()) {
            return Err(Code::Usage.error("the password is empty"));
        }
        let digests = digest.iter().flat_map(|Login { user, password }| {
            let passwords = [password].into_iter().chain(previous_password);
            passwords.map(move |it| SecretString::from(format!("{user}:{}", it.expose_secret())))
        });
        let credentials = Credentials {
            sasl: sasl.as_ref().map(|it| sasl::Login::new(&it.user, it.password.expose_secret())),
            digests: digests.collect(),
        };
        Ok(Upstream { servers: servers.clone(), tls: tls.clone(), credentials, learns_members })
    }

    /// Whether the proxy would connect to itself, as it would with both defaults.
    fn is_own_address(&self, server: &str) -> bool {
        let is_wildcard = self.listen.ip().is_unspecified();
        server.replace("localhost:", "127.0.0.1:").parse().is_ok_and(|server: SocketAddr| {
            server == self.listen
                || is_wildcard && server.ip().is_loopback() && server.port() == self.listen.port()
        })
    }
}

/// Waits until all clients have left. An application that got the same signal still has to finish
/// its writes and to close its session, which releases its locks.
async fn wait_for_clients(proxy: &Proxy) {
    let clients = proxy.stats().connections;
    if clients > 0 {
        tracing::info!(clients, "stopping when the clients have left, or at a second signal");
    }
    while proxy.stats().connections > 0 {
        tokio::time::sleep(SHUTDOWN_INTERVAL).await;
    }
}
