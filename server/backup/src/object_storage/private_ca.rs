//! The HTTP client for a store with a CA file.
//!
//! The client of `object_store` refuses a self-signed certificate that is marked as a CA, and takes
//! no other verifier. So this module builds a client from the same settings.

use std::time::Duration;

use jiff::SignedDuration;
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{NoProxy, Proxy};

/// Builds the HTTP clients of a store. Without `tls`, they are those of `object_store`.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) tls: Option<rustls::ClientConfig>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        match self.tls.clone().and_then(|tls| build(tls, options)) {
            Some(client) => Ok(HttpClient::new(client)),
            None => ReqwestConnector::default().connect(options),
        }
    }
}

/// Returns `None` for a setting that only `object_store` can apply, or that it reports as invalid.
fn build(tls: rustls::ClientConfig, options: &ClientOptions) -> Option<reqwest::Client> {
    let text = |key| options.get_config_value(&key);
    let flag = |key| match text(key)?.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" => Some(false),
        _ => None,
    };
    let has_other_trust = flag(Key::AllowInvalidCertificates)?
        || !flag(Key::NoSystemCertificates)?
        || text(Key::ProxyCaCertificate).is_some();
    if has_other_trust || flag(Key::Http2Only)? || !flag(Key::Http1Only)? {
        return None;
    }
    let mut builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .http1_only()
        .https_only(!flag(Key::AllowHttp)?)
        .user_agent(text(Key::UserAgent).unwrap_or_else(|| "zab".to_owned()));
    if let Some(url) = text(Key::ProxyUrl) {
        let excludes = text(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url).ok()?.no_proxy(excludes));
    }
    for (key, set) in [
        (Key::Timeout, reqwest::ClientBuilder::timeout as fn(_, Duration) -> _),
        (Key::ConnectTimeout, reqwest::ClientBuilder::connect_timeout),
        (Key::ReadTimeout, reqwest::ClientBuilder::read_timeout),
        (Key::PoolIdleTimeout, reqwest::ClientBuilder::pool_idle_timeout),
    ] {
        if let Some(duration) = text(key) {
            builder = set(builder, duration.parse::<SignedDuration>().ok()?.try_into().ok()?);
        }
    }
    if let Some(count) = text(Key::PoolMaxIdlePerHost) {
        builder = builder.pool_max_idle_per_host(count.parse().ok()?);
    }
    builder.build().ok()
}
