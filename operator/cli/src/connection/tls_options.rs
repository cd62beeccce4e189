//! The TLS options, and the client settings that they describe.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use client::Tls;
use tls::{ClientAuth, Error, Password, Settings, Store, redact};

use super::password;
use crate::exit::Code;

/// The CA bundles of Debian, Red Hat and macOS.
const SYSTEM_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub(super) struct TlsOptions {
    /// Use TLS with the system's CAs. Every other TLS option implies it
    #[arg(long, global = true)]
    pub(super) tls: bool,
    /// The CAs to trust: PEM, PKCS12 or JKS
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) tls_ca: Option<PathBuf>,
    /// A file with the password of --tls-ca
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) tls_ca_password_file: Option<PathBuf>,
    /// The client certificate and its key: PEM, PKCS12 or JKS
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) tls_cert: Option<PathBuf>,
    /// A file with the password of --tls-cert
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) tls_cert_password_file: Option<PathBuf>,
    /// The unencrypted PEM key, if --tls-cert has only the certificate
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) tls_key: Option<PathBuf>,
    /// The name that the servers' certificates must have, instead of their host
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) tls_server_name: Option<String>,
}

impl TlsOptions {
    /// Takes the options that are not given from `common`. A store keeps its own password and key.
    pub(super) fn with_defaults(mut self, common: Self) -> Self {
        self.tls |= common.tls;
        self.tls_server_name = self.tls_server_name.or(common.tls_server_name);
        if self.tls_ca.is_none() {
            self.tls_ca = common.tls_ca;
            self.tls_ca_password_file = common.tls_ca_password_file;
        }
        if self.tls_cert.is_none() {
            self.tls_cert = common.tls_cert;
            self.tls_cert_password_file = common.tls_cert_password_file;
            self.tls_key = self.tls_key.or(common.tls_key);
        }
        self
    }

    /// Returns the client's settings. `base` holds those of a binding, a local server or a
    /// `ZabCluster`, which the options replace or extend.
    pub(super) fn apply(&self, base: Option<Tls>) -> Result<Option<Tls>> {
        if *self == Self::default() {
            return Ok(base);
        }
        if self.tls_key.is_some() && self.tls_cert.is_none() {
            return Err(Code::Usage.error("--tls-key needs --tls-cert"));
        }
        let mut settings = match base {
            Some(base) if self.tls_ca.is_none() => base,
            _ => {
                let path = self.tls_ca.clone().map_or_else(system_bundle, Ok)?;
                let file = self.tls_ca_password_file.as_deref();
                Tls::from_rustls(load(Role::Trust, path, file)?.client_config())
            }
        };
        if let Some(certificate) = &self.tls_cert {
            settings = self.with_certificate(settings, certificate)?;
        }
        if let Some(name) = &self.tls_server_name {
            settings = settings.with_server_name(name).context("invalid --tls-server-name")?;
        }
        Ok(Some(settings))
    }

    fn with_certificate(&self, settings: Tls, certificate: &Path) -> Result<Tls> {
        let Some(key) = &self.tls_key else {
            let file = self.tls_cert_password_file.as_deref();
            let context = load(Role::Keys, certificate.to_owned(), file)?;
            let resolver = context.client_config().client_auth_cert_resolver.clone();
            return Ok(settings.with_certificate_resolver(resolver));
        };
        let read = |path: &Path| {
            tls::small_file::read_credentials(path)
                .with_context(|| format!("cannot read {}", redact::path(path)))
        };
        settings
            .with_certificate(&read(certificate)?, &read(key)?)
            .context("cannot use --tls-cert with --tls-key")
    }
}

pub(super) fn system_bundle() -> Result<PathBuf> {
    let own = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    own.or_else(|| SYSTEM_BUNDLES.iter().map(PathBuf::from).find(|path| path.exists()))
        .ok_or_else(|| Code::Usage.error("this system has no CA bundle. Pass --tls-ca"))
}

#[derive(Clone, Copy)]
enum Role {
    Trust,
    Keys,
}

/// Loads one store. It asks for the password if the store needs one and none is given.
fn load(role: Role, path: PathBuf, password_file: Option<&Path>) -> Result<tls::Context> {
    let (option, variable) = match role {
        Role::Trust => ("--tls-ca", "ZABCLI_TLS_CA_PASSWORD"),
        Role::Keys => ("--tls-cert", "ZABCLI_TLS_CERT_PASSWORD"),
    };
    let open = |password: Option<_>| {
        let store = Some(Store { password: password.map(Password::Text), ..Store::new(&path) });
        let settings = Settings { client_auth: ClientAuth::None, ..Settings::default() };
        tls::Context::load(&match role {
            Role::Trust => Settings { trust_store: store, ..settings },
            Role::Keys => Settings { key_store: store, ..settings },
        })
    };
    let mut result =
        open(password_file.map(password::read).transpose()?.or(password::variable(variable)));
    if matches!(&result, Err(Error::At { problem, .. }) if **problem == Error::PasswordMissing) {
        let password = password::prompt(&path.display().to_string())?.ok_or_else(|| {
            Code::Usage.error(format!(
                "{option} {} needs a password. Pass {option}-password-file, or set {variable}",
                path.display()
            ))
        })?;
        result = open(Some(password));
    }
    result.map_err(|error| match error {
        // The error's own place is a configuration key of the server.
        Error::At { problem, .. } => {
            Code::Usage.error(format!("{option} {}: {problem}", redact::path(&path)))
        }
        error => Code::Usage.error(error.to_string()),
    })
}
