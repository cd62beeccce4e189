//! The credentials with which a standby connects to its source. They are words of the `# operator:`
//! line, so that a promotion changes only that file.

use std::path::{Path, PathBuf};

use tls::{Prefix, Settings, Store};

/// Where one kind of credentials comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SourceCredentials {
    /// The settings for the server's own peers apply to the source too.
    #[default]
    Own,
    /// The source does not use this kind.
    Off,
    /// The files are in this directory.
    Directory(PathBuf),
}

/// The `source-` words of the directive line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceSecurity {
    /// `source-tls`: the directory has `ca.crt`, and `keystore.pem` or `tls.crt` and `tls.key`.
    pub tls: SourceCredentials,
    /// `source-sasl`: the directory has `username` and `password`.
    pub sasl: SourceCredentials,
    /// `source-hostnames=unchecked`: whether a certificate of the source may name any host.
    pub skips_host_names: bool,
}

impl SourceSecurity {
    /// Reads the words of `line`.
    pub(super) fn parse(line: &str) -> Self {
        let value = |key: &str| line.split_whitespace().find_map(|word| word.strip_prefix(key));
        let credentials = |key| match value(key) {
            None => SourceCredentials::Own,
            Some("off") => SourceCredentials::Off,
            Some(directory) => SourceCredentials::Directory(directory.into()),
        };
        Self {
            tls: credentials("source-tls="),
            sasl: credentials("source-sasl="),
            skips_host_names: value("source-hostnames=") == Some("unchecked"),
        }
    }

    /// Whether this process can see all directories that are named.
    pub(crate) fn directories_exist(&self) -> bool {
        [&self.tls, &self.sasl].into_iter().all(|credentials| match credentials {
            SourceCredentials::Own | SourceCredentials::Off => true,
            SourceCredentials::Directory(directory) => directory.is_dir(),
        })
    }

    /// Returns the TLS settings for the files in `directory`.
    pub(crate) fn tls_settings(&self, directory: &Path) -> Settings {
        let (combined, key) = (directory.join("keystore.pem"), directory.join("tls.key"));
        let key_store = match combined.exists() {
            true => Store::new(combined),
            false => Store { private_key: Some(key), ..Store::new(directory.join("tls.crt")) },
        };
        Settings {
            prefix: Prefix::Quorum,
            key_store: Some(key_store),
            trust_store: Some(Store::new(directory.join("ca.crt"))),
            hostname_verification: !self.skips_host_names,
            client_hostname_verification: !self.skips_host_names,
            ..Settings::default()
        }
    }
}
