//! Reads a mounted connection Secret, whose keys follow the Service Binding specification.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use client::Tls;
use tls::redact;

use super::{address, password};
use crate::endpoint::{Endpoint, Login};
use crate::exit::Code;

pub(super) fn read(directory: &Path) -> Result<Endpoint> {
    let required = |key: &str| {
        entry(directory, key)?.ok_or_else(|| {
            Code::Usage.error(format!(
                "{} has no file {key}. Mount the connection Secret of a ZabCluster or a ZabUser there",
                redact::path(directory)
            ))
        })
    };
    let mut endpoint = address::parse(&required("connect-string")?)?;
    if entry(directory, "tls")?.as_deref() == Some("true") {
        let unusable = || format!("cannot use the binding {}", directory.display());
        let trusted = tls::client_trusting(required("ca.crt")?.as_bytes(), &[]);
        let mut tls = Tls::from_rustls(trusted.context("ca.crt").with_context(unusable)?.into());
        // The name stays valid if `--server` names a forwarded port.
        if let Some(host) = entry(directory, "host")? {
            tls = tls.with_server_name(&host).with_context(unusable)?;
        }
        if let Some(store) = entry(directory, "keystore.pem")? {
            tls =
                tls.with_certificate(store.as_bytes(), store.as_bytes()).with_context(unusable)?;
        }
        endpoint.tls = Some(tls);
    }
    if let Some(user) = entry(directory, "username")? {
        let password = password::read_for_login(&directory.join("password"))?;
        endpoint.sasl = Some(Login { user, password });
    }
    Ok(endpoint)
}

/// Returns the binding of type `zookeeper` below `root`, if there is one.
pub(super) fn find(root: &Path) -> Result<Option<PathBuf>> {
    let directories = std::fs::read_dir(root).into_iter().flatten().flatten().map(|it| it.path());
    let is_ensemble =
        |path: &PathBuf| matches!(entry(path, "type"), Ok(Some(kind)) if kind == "zookeeper");
    let mut found: Vec<PathBuf> = directories.filter(is_ensemble).collect();
    if found.len() > 1 {
        return Err(Code::Usage.error(format!(
            "{} has {} bindings of type zookeeper. Choose one with --binding",
            root.display(),
            found.len()
        )));
    }
    Ok(found.pop())
}

fn entry(directory: &Path, key: &str) -> Result<Option<String>> {
    let unreadable = || format!("cannot read {}/{key}", redact::path(directory));
    match tls::small_file::read_text(directory.join(key)) {
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(unreadable),
    }
}
