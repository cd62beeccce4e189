//! Builds the client of a provider. Building sends no request.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};

use super::bucket::{Bucket, ErrorFilter};
use super::credentials::Variables;
use super::options::{Provider, StoreOptions};
use super::private_ca::Connector;
use crate::error::{Error, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait for a response includes the upload, so this allows a full segment at about 1 Mbit/s.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// A few quick retries hide throttling and closed connections. An outage is reported instead.
const RETRIES_MAX: usize = 5;

/// The variable with which a user chooses the checksum of uploads to S3.
const CHECKSUM: &str = "AWS_CHECKSUM_ALGORITHM";

/// What the builders of all providers need.
#[derive(Clone)]
struct Common<'a> {
    bucket: &'a str,
    endpoint: Option<&'a str>,
    variables: &'a Variables,
    http: ClientOptions,
    connector: Connector,
    retry: RetryConfig,
}

pub(super) fn open(
    provider: Provider,
    bucket: &str,
    prefix: &str,
    options: &StoreOptions,
) -> Result<Bucket> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let directory = options.credentials_directory.as_deref();
    let variables = Variables::read(provider, environment, directory)?;
    if !options.uses_identity {
        variables.require_keys()?;
    }
    let endpoints = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"].into_iter();
    let mut endpoints = endpoints.chain(["AZURE_STORAGE_ENDPOINT", "GOOGLE_BASE_URL"]);
    let endpoint =
        options.endpoint.as_deref().or_else(|| endpoints.find_map(|it| variables.get(it)));
    let is_plaintext = endpoint.map(is_plaintext).transpose()?.unwrap_or(false);
    let ca_file = options.ca_file.as_deref().or(variables.get("AWS_CA_BUNDLE").map(Path::new));
    let (http, connector) = http_options(ca_file)?;
    let common = Common {
        bucket,
        endpoint: endpoint.map(|endpoint| endpoint.trim_end_matches('/')),
        variables: &variables,
        http: http.with_allow_http(is_plaintext),
        connector,
        retry: RetryConfig { max_retries: RETRIES_MAX, ..RetryConfig::default() },
    };
    let errors = ErrorFilter { secrets: variables.secrets().into() };
    // Amazon accepts checksums. Some compatible stores refuse them, so those must ask first.
    let is_amazon = endpoint.is_none_or(|endpoint| endpoint.contains(".amazonaws.com"));
    let (region, has_choice) = (options.region.as_deref(), variables.get(CHECKSUM).is_some());
    let (client, with_checksums) = match provider {
        Provider::S3 if is_amazon || has_choice => (s3(common, region, true), None),
        Provider::S3 => (s3(common.clone(), region, false), Some(s3(common, region, true))),
        Provider::Google => (google(common), None),
        Provider::Azure => (azure(common), None),
    };
    let invalid = |error: object_store::Error| {
        Error::Config(format!("invalid settings for {}: {}", options.url, errors.describe(&error)))
    };
    let prefix = object_store::path::Path::parse(prefix).map_err(|error| invalid(error.into()))?;
    let below = |client| Arc::new(PrefixStore::new(client, prefix.clone())) as Arc<dyn ObjectStore>;
    let client = below(client.map_err(invalid)?);
    let with_checksums = with_checksums.transpose().map_err(invalid)?.map(below);
    Ok(Bucket { client, with_checksums, needs_checksums: false.into(), errors })
}

/// Checks an endpoint, and returns whether it uses HTTP without TLS.
fn is_plaintext(endpoint: &str) -> Result<bool> {
    let is_clean = endpoint.bytes().all(|byte| byte.is_ascii_graphic() && !b"@?#".contains(&byte));
    let is_valid = is_clean && endpoint.parse::<hyper::Uri>().is_ok();
    match reqwest::Url::parse(endpoint) {
        Ok(url) if is_valid && ["http", "https"].contains(&url.scheme()) => {
            Ok(url.scheme() == "http")
        }
        _ => Err(Error::Config(
            "invalid store endpoint: expected https://HOST[:PORT] or http://HOST[:PORT], without a login or a query".to_owned(),
        )),
    }
}

/// The public CAs are compiled in, because the container image has no CA bundle.
fn http_options(ca_file: Option<&Path>) -> Result<(ClientOptions, Connector)> {
    // This fails only if a provider is installed already.
    let _ = tls::ring_provider().install_default();
    let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS;
    let mut roots = Vec::from_iter(public.iter().filter_map(|it| Certificate::from_der(it).ok()));
    let mut tls = None;
    if let Some(path) = ca_file {
        let unusable = |problem: String| {
            let path = tls::redact::path(path);
            Error::Config(format!("cannot use the store's CA file {path}: {problem}"))
        };
        let pem =
            tls::small_file::read_credentials(path).map_err(|error| unusable(error.to_string()))?;
        let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&pem);
        tls = Some(tls::client_trusting(pem, public).map_err(|it| unusable(it.to_string()))?);
        roots.extend(Certificate::from_pem_bundle(pem).map_err(|it| unusable(it.to_string()))?);
    }
    // A download takes as long as its reader needs, so only silence is limited.
    let options = ClientOptions::new()
        .with_no_system_certificates(true)
        .with_timeout_disabled()
        .with_connect_timeout(CONNECT_TIMEOUT)
        .with_read_timeout(READ_TIMEOUT);
    Ok((roots.into_iter().fold(options, ClientOptions::with_root_certificate), Connector { tls }))
}

fn s3(
    common: Common<'_>,
    region: Option<&str>,
    sends_checksums: bool,
) -> object_store::Result<Box<dyn ObjectStore>> {
    // Several S3-compatible stores lack bulk deletes. A dot in a host name breaks its certificate.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(common.http)
        .with_http_connector(common.connector)
        .with_retry(common.retry)
        .with_disable_bulk_delete(true)
        .with_virtual_hosted_style_request(
            common.endpoint.is_none() && !common.bucket.contains('.'),
        );
    if sends_checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (key, value) in common.variables.settings() {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = common.endpoint {
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    if let Some(region) = region {
        builder = builder.with_region(region);
    }
    Ok(Box::new(builder.with_bucket_name(common.bucket).build()?))
}

fn google(common: Common<'_>) -> object_store::Result<Box<dyn ObjectStore>> {
    // Compatible services and proxies lack the batch API, through which every delete would go.
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_disable_bulk_delete(true)
        .with_client_options(common.http)
        .with_http_connector(common.connector)
        .with_retry(common.retry);
    for (key, value) in common.variables.settings() {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = common.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    Ok(Box::new(builder.with_bucket_name(common.bucket).build()?))
}

fn azure(common: Common<'_>) -> object_store::Result<Box<dyn ObjectStore>> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_client_options(common.http)
        .with_http_connector(common.connector)
        .with_retry(common.retry);
    for (key, value) in common.variables.settings() {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = common.endpoint {
        builder = builder.with_endpoint(endpoint.to_owned());
    }
    Ok(Box::new(builder.with_container_name(common.bucket).build()?))
}
