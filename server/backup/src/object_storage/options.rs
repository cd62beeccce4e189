//! The settings of a store, and the parsing of its URL.

use std::path::PathBuf;

use crate::error::{Error, Result};

/// Where a store is, and how to reach it.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions {
    /// A directory, or a URL with the scheme `file`, `s3`, `gs` or `az`.
    pub url: String,
    /// The address of the service, if it is not the provider's own.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// A PEM file with CAs to trust in addition to the public ones.
    pub ca_file: Option<PathBuf>,
    /// A directory with one file per variable. The files replace the environment's credentials.
    pub credentials_directory: Option<PathBuf>,
    /// Whether the identity of the instance or the workload may be used when there are no keys.
    pub uses_identity: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Location {
    Directory(PathBuf),
    Bucket { provider: Provider, bucket: String, prefix: String },
}

impl Location {
    /// The errors do not quote the URL, because a wrong one may contain a key.
    pub(super) fn parse(url: &str) -> Result<Self> {
        let invalid = |problem: &str| {
            Error::Config(format!(
                "invalid store: {problem}; expected a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
            ))
        };
        let Some((scheme, rest)) = url.split_once("://") else {
            if url.is_empty() {
                return Err(invalid("it is empty"));
            }
            if ["s3:", "gs:", "az:"].iter().any(|scheme| url.starts_with(scheme)) {
                return Err(invalid("the scheme is not followed by two slashes"));
            }
            if ["AccountKey=", "SharedAccessSignature="].iter().any(|part| url.contains(part)) {
                return Err(invalid("it is a connection string"));
            }
            return Ok(Self::Directory(url.into()));
        };
        let provider = match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => return Ok(Self::Directory(rest.into())),
            "file" => return Err(invalid("a file URL needs an absolute path")),
            "s3" => Provider::S3,
            "gs" => Provider::Google,
            "az" => Provider::Azure,
            "http" | "https" => return Err(invalid("an HTTP address belongs in --store-endpoint")),
            _ => return Err(invalid("the scheme is unknown")),
        };
        if rest.contains('?') {
            return Err(invalid("the URL has a query"));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if bucket.is_empty() || !bucket.bytes().all(is_allowed) {
            return Err(invalid("the URL does not start with the name of a bucket"));
        }
        let prefix = Vec::from_iter(prefix.split('/').filter(|part| !part.is_empty())).join("/");
        if object_store::path::Path::parse(&prefix).is_err() {
            return Err(invalid("the prefix has a control character, or a part that is . or .."));
        }
        Ok(Self::Bucket { provider, bucket: bucket.to_owned(), prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_names_a_directory_or_a_bucket_with_a_prefix() {
        let parse = |url| Location::parse(url).unwrap();
        assert_eq!(parse("a b/c"), Location::Directory("a b/c".into()));
        assert_eq!(parse("file:///a"), Location::Directory("/a".into()));
        let (bucket, prefix) = ("b".to_owned(), "x/y z".to_owned());
        let expected = Location::Bucket { provider: Provider::S3, bucket, prefix };
        assert_eq!(parse("s3://b//x/y z/"), expected);
    }

    #[test]
    fn invalid_url_is_refused_without_being_quoted() {
        let secrets = ["s3://key:hidden@b/p", "az://c/p?sig=hidden", "https://hidden/b"];
        for url in ["", "s3://", "s3:/b", "file://a", "ftp://a", "gs://b/.."].iter().chain(&secrets)
        {
            let message = Location::parse(url).unwrap_err().to_string();
            assert!(message.starts_with("invalid store") && !message.contains("hidden"), "{url}");
        }
    }
}
