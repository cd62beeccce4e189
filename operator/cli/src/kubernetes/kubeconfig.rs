//! Finds the Kubernetes cluster and the credentials by kubectl's rules.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::Config;
use kube::config::{Cluster, Kubeconfig, KubeconfigError};

use super::options::Options;
use super::proxy;
use crate::exit::Code;

/// Returns the client settings, and the name of the context unless they are those of a pod.
pub(super) async fn load(options: &Options) -> Result<(Config, Option<String>)> {
    let files = match &options.kubeconfig {
        Some(file) => vec![file.clone()],
        None => default_files(),
    };
    if files.is_empty() {
        let config = Config::incluster().ok().filter(|_| options.context.is_none());
        let message = "found no kubeconfig file. Pass --kubeconfig, or set KUBECONFIG";
        return Ok((config.ok_or_else(|| Code::Usage.error(message))?, None));
    }
    let mut merged = Kubeconfig::default();
    for file in &files {
        merged = merged.merge(read(file)?).map_err(|error| unusable(&error))?;
    }
    let context = options.context.clone().or_else(|| merged.current_context.clone());
    let known: Vec<&str> = merged.contexts.iter().map(|context| context.name.as_str()).collect();
    let Some(context) = context.as_deref().filter(|name| known.contains(name)) else {
        let problem = match context.filter(|name| !name.is_empty()) {
            Some(name) => format!("no context {name:?}"),
            None => "no current context".to_owned(),
        };
        return Err(Code::Usage.error(format!(
            "the kubeconfig has {problem}. Pass --context with one of [{}]",
            known.join(", ")
        )));
    };
    let config = settings(&merged, context).map_err(|error| unusable(&format!("{error:#}")))?;
    Ok((config, Some(context.to_owned())))
}

/// Returns the client settings of a context. `Config::from_custom_kubeconfig` would refuse a
/// `NO_PROXY` that ends in a comma, apply it to `proxy-url`, and send loopback through the proxy.
fn settings(file: &Kubeconfig, context: &str) -> Result<Config> {
    let named = file.contexts.iter().find(|it| it.name == context);
    let context = named.and_then(|it| it.context.as_ref()).context("the context is empty")?;
    let named = file.clusters.iter().find(|it| it.name == context.cluster);
    let cluster = named.and_then(|it| it.cluster.as_ref());
    let cluster = cluster.with_context(|| format!("it has no cluster {:?}", context.cluster))?;
    let server = cluster.server.as_deref().context("the cluster has no server")?;
    let mut config = Config::new(server.parse().context("the cluster's server is not a URL")?);
    let own_proxy = cluster.proxy_url.clone().filter(|url| !url.is_empty());
    let proxy =
        own_proxy.or_else(|| proxy::for_server(&config.cluster_url, |it| env::var(it).ok()));
    let invalid = "proxy-url, HTTPS_PROXY or HTTP_PROXY is not a URL";
    config.proxy_url = proxy.map(|url| url.parse()).transpose().context(invalid)?;
    config.root_cert = authorities(cluster).context("cannot read the certificate authority")?;
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.disable_compression = cluster.disable_compression.unwrap_or(false);
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    config.default_namespace = context.namespace.clone().unwrap_or(config.default_namespace);
    let user = file.auth_infos.iter().find(|it| Some(&it.name) == context.user.as_ref());
    config.auth_info = user.and_then(|it| it.auth_info.clone()).unwrap_or_default();
    let login = &mut config.auth_info;
    // The client quotes a file that it cannot read, and fails in the same way on the replacement.
    for file in [&mut login.client_key, &mut login.client_certificate, &mut login.token_file] {
        *file = file.as_deref().map(shown);
    }
    if let Some(plugin) = config.auth_info.exec.as_mut().filter(|it| it.provide_cluster_info) {
        plugin.cluster = Some(cluster.try_into()?);
    }
    Ok(config)
}

/// Returns the name of a file, unless it may be the key or the token that the file should hold.
fn shown(file: &str) -> String {
    // The kubeconfig's directory precedes the value, so any value looks like a path.
    let path = Path::new(file);
    let name = path.file_name().filter(|_| !path.exists()).map(Path::new);
    match name.is_some_and(|name| !tls::redact::is_path(name)) || !tls::redact::is_path(path) {
        true => "<hidden: the kubeconfig names no existing file>".to_owned(),
        false => file.to_owned(),
    }
}

fn authorities(cluster: &Cluster) -> Result<Option<Vec<Vec<u8>>>> {
    let text = match (&cluster.certificate_authority_data, &cluster.certificate_authority) {
        (Some(data), _) => STANDARD.decode(data)?,
        (None, Some(file)) => {
            tls::small_file::read_credentials(file).with_context(|| shown(file))?
        }
        (None, None) => return Ok(None),
    };
    let certificates = pem::parse_many(text)?.into_iter().filter(|it| it.tag() == "CERTIFICATE");
    Ok(Some(certificates.map(pem::Pem::into_contents).collect()))
}

/// Returns the files in `KUBECONFIG`, or else the user's file. kubectl ignores missing ones too.
fn default_files() -> Vec<PathBuf> {
    let files: Vec<PathBuf> = match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).collect(),
        None => env::home_dir().map(|home| home.join(".kube/config")).into_iter().collect(),
    };
    files.into_iter().filter(|file| file.exists()).collect()
}

fn read(file: &Path) -> Result<Kubeconfig> {
    let name = tls::redact::path(file);
    let unreadable = |cause: std::io::Error| {
        Code::Usage.error(format!("cannot read the kubeconfig file {name}: {cause}"))
    };
    // The library has no limit, and must open the file itself to resolve its relative paths. A pipe
    // can be read only once.
    if file.is_file() {
        tls::small_file::read_credentials(file).map_err(unreadable)?;
    }
    Kubeconfig::read_from(file).map_err(|error| match error {
        // The parser's message quotes the nearby lines, which may hold a token or a key.
        KubeconfigError::Parse(_) => Code::Usage.error(format!(
            "{name} is not a valid kubeconfig file. `kubectl config view` shows the mistake"
        )),
        KubeconfigError::ReadConfig(cause, _) => unreadable(cause),
        other => unusable(&other),
    })
}

fn unusable(error: &dyn std::fmt::Display) -> anyhow::Error {
    Code::Usage.error(format!("the kubeconfig is unusable: {error}"))
}
