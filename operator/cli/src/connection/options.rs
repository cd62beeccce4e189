//! The connection options, and the endpoint that they select.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use super::tls_options::TlsOptions;
use super::{address, binding, local_server, password};
use crate::endpoint::{Endpoint, Login};
use crate::exit::Code;
use crate::quantity::timeout;

/// The heading of these options in the help.
pub(crate) const HEADING: &str = "Connection options";

/// Long enough for an election.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of zkCli.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(id = "connection")]
#[command(next_help_heading = HEADING)]
pub(crate) struct Options {
    /// The servers, and an optional chroot: zk1:2181,zk2:2181/app
    #[arg(long, global = true, value_name = "HOSTS")]
    server: Option<String>,
    /// A mounted connection Secret, with the address, the CAs and the login
    #[arg(long, global = true, value_name = "DIRECTORY")]
    binding: Option<PathBuf>,
    /// The zoo.cfg of a server on this host, with its port and its certificates
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "binding")]
    server_config: Option<PathBuf>,
    /// Log in with SASL DIGEST-MD5. The password is in --password-file or ZABCLI_PASSWORD, or is
    /// asked for
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,
    /// A file with the password of --user
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Log in with the digest scheme instead of SASL, as zkCli's addauth does
    #[arg(long, global = true)]
    digest: bool,
    #[command(flatten)]
    tls: TlsOptions,
    /// How long to wait for a server [default: 10s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = timeout)]
    connect_timeout: Option<Duration>,
    /// The session timeout to request [default: 30s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = timeout)]
    session_timeout: Option<Duration>,
    /// Also accept a server in read-only mode
    #[arg(long, global = true)]
    read_only: bool,
}

/// The settings of a session that do not depend on the endpoint.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionSettings {
    pub(crate) connect_timeout: Duration,
    pub(crate) session_timeout: Duration,
    pub(crate) allows_read_only: bool,
    /// Whether the command runs in a server's pod, where `kubectl exec` has started it.
    pub(crate) is_in_server_pod: bool,
}

impl Options {
    pub(crate) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Whether an option says where the servers are.
    pub(crate) fn has_address(&self) -> bool {
        self.server.is_some() || self.binding.is_some() || self.server_config.is_some()
    }

    /// Whether the servers come from `--server`, without a binding.
    pub(crate) fn names_only_servers(&self) -> bool {
        self.server.is_some() && self.binding.is_none()
    }

    pub(crate) fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// Fails if an option sets what each client of the proxy chooses for itself.
    pub(crate) fn reject_session_options(&self) -> Result<()> {
        let server = self.server.as_deref().map(address::parse).transpose()?;
        let option = match server {
            Some(server) if !server.chroot.is_empty() => "a chroot in --server",
            _ if self.session_timeout.is_some() => "--session-timeout",
            _ if self.read_only => "--read-only",
            _ => return Ok(()),
        };
        Err(Code::Usage
            .error(format!("{option} does not apply to the proxy. Set it in the client")))
    }

    /// Takes the options that are not given from the environment. An address on the command line
    /// replaces all addresses in the environment, and a user replaces the environment's login.
    pub(crate) fn with_environment(mut self) -> Result<Self> {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let text = |name| variable(name).map(|it: OsString| it.to_string_lossy().into_owned());
        let path = |name| variable(name).map(PathBuf::from);
        let parsed = |name: &'static str| {
            let value = text(name).map(|value| timeout(&value)).transpose();
            value.map_err(|problem| Code::Usage.error(format!("invalid {name}: {problem}")))
        };
        let switch = |name: &'static str| match text(name).as_deref() {
            None | Some("false" | "0") => Ok(false),
            Some("true" | "1") => Ok(true),
            Some(_) => Err(Code::Usage.error(format!("invalid {name}: expected true or false"))),
        };
        if !self.has_address() {
            self.server = text("ZABCLI_SERVER");
            self.binding = path("ZABCLI_BINDING");
            self.server_config = path("ZABCLI_SERVER_CONFIG");
        }
        if self.user.is_none() {
            self.user = text("ZABCLI_USER");
            self.password_file = self.password_file.or(path("ZABCLI_PASSWORD_FILE"));
            self.digest |= switch("ZABCLI_DIGEST")?;
        }
        let tls = &mut self.tls;
        tls.tls |= switch("ZABCLI_TLS")?;
        tls.tls_ca = tls.tls_ca.take().or(path("ZABCLI_TLS_CA"));
        if tls.tls_cert.is_none() {
            tls.tls_cert = path("ZABCLI_TLS_CERT");
            tls.tls_key = tls.tls_key.take().or(path("ZABCLI_TLS_KEY"));
        }
        tls.tls_server_name = tls.tls_server_name.take().or(text("ZABCLI_TLS_SERVER_NAME"));
        self.connect_timeout = self.connect_timeout.or(parsed("ZABCLI_CONNECT_TIMEOUT")?);
        self.session_timeout = self.session_timeout.or(parsed("ZABCLI_SESSION_TIMEOUT")?);
        Ok(self)
    }

    /// Completes the options of one side of `zab diff` from the `common` ones. A side's own user
    /// replaces the whole login, so that no password goes to the wrong ensemble.
    pub(crate) fn with_defaults(mut self, server: Option<String>, common: &Self) -> Self {
        let common = common.clone();
        self.server = server;
        if !self.has_address() {
            self.server = common.server;
            self.binding = common.binding;
            self.server_config = common.server_config;
        }
        if self.user.is_none() {
            self.user = common.user;
            self.password_file = self.password_file.or(common.password_file);
            self.digest |= common.digest;
        }
        Self {
            tls: self.tls.with_defaults(common.tls),
            connect_timeout: common.connect_timeout,
            session_timeout: common.session_timeout,
            read_only: common.read_only,
            ..self
        }
    }

    pub(crate) fn settings(&self) -> SessionSettings {
        SessionSettings {
            connect_timeout: self.connect_timeout.unwrap_or(CONNECT_TIMEOUT),
            session_timeout: self.session_timeout.unwrap_or(SESSION_TIMEOUT),
            allows_read_only: self.read_only,
            is_in_server_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
                // Scripts in the compatible images expect zkCli's output.
                && std::env::var_os("ZAB_COMPATIBLE_IMAGE").is_none()
                && (self.server_config.is_some() || Path::new(local_server::POD_CONFIG).exists()),
        }
    }

    /// Returns the endpoint that the options name, or else the one that this host offers.
    pub(crate) fn locate(&self) -> Result<Endpoint> {
        let base = match (&self.binding, &self.server_config) {
            (Some(directory), _) => binding::read(directory)?,
            (None, Some(file)) => local_server::read(file, self.server.is_some())?,
            (None, None) if self.server.is_some() => Endpoint::default(),
            (None, None) => discover()?,
        };
        let Some(server) = &self.server else { return Ok(base) };
        let Endpoint { servers, chroot, .. } = address::parse(server)?;
        // A final slash is an explicit chroot too: it selects the root.
        let has_chroot = !chroot.is_empty() || server.ends_with('/');
        Ok(Endpoint { servers, chroot: if has_chroot { chroot } else { base.chroot }, ..base })
    }

    /// Applies the TLS and login options to `endpoint`.
    pub(crate) fn secure(&self, mut endpoint: Endpoint) -> Result<Endpoint> {
        endpoint.tls = self.tls.apply(endpoint.tls)?;
        if let Some(user) = &self.user {
            (endpoint.sasl, endpoint.digest) = (Some(self.login(user)?), None);
        } else if self.password_file.is_some() {
            return Err(Code::Usage.error("--password-file needs --user"));
        }
        if self.digest {
            let login = endpoint.sasl.take().or(endpoint.digest);
            endpoint.digest =
                Some(login.ok_or_else(|| Code::Usage.error("--digest needs --user"))?);
        }
        Ok(endpoint)
    }

    fn login(&self, user: &str) -> Result<Login> {
        const ADVICE: &str = "Pass --password-file, or set ZABCLI_PASSWORD";
        if user.contains(':') {
            return Err(Code::Usage.error(format!("--user takes no password. {ADVICE}")));
        }
        let password = match (&self.password_file, password::variable("ZABCLI_PASSWORD")) {
            (Some(file), _) => password::read_for_login(file)?,
            (None, Some(text)) if self.digest => password::check_login(text, "ZABCLI_PASSWORD")?,
            // SASL verifies the password, which may really end with a line break.
            (None, Some(password)) => password,
            (None, None) => password::prompt_for_login(user)?.ok_or_else(|| {
                Code::Usage.error(format!("the user {user:?} needs a password. {ADVICE}"))
            })?,
        };
        Ok(Login { user: user.to_owned(), password })
    }
}

fn discover() -> Result<Endpoint> {
    if let Some(root) = std::env::var_os("SERVICE_BINDING_ROOT")
        && let Some(directory) = binding::find(Path::new(&root))?
    {
        return binding::read(&directory).context("SERVICE_BINDING_ROOT is set");
    }
    match Path::new(local_server::POD_CONFIG) {
        file if file.exists() => local_server::read(file, false),
        _ => address::parse("127.0.0.1"),
    }
}
