//! Reads `krb5.conf` and the files that it includes.

use std::path::{Path, PathBuf};
use std::{env, fs};

use sasl::Krb5Config;

use super::files::Files;
use crate::config::AuthConfig;

/// Reads the configuration. Most settings have a default, so the files may be missing.
pub(super) fn read(config: &AuthConfig, files: &mut Files) -> Krb5Config {
    let paths: Vec<PathBuf> = match (&config.krb5_file, env::var_os("KRB5_CONFIG")) {
        (Some(path), _) => vec![path.clone()],
        (None, Some(paths)) => env::split_paths(&paths).collect(),
        (None, None) => vec!["/etc/krb5.conf".into()],
    };
    let mut krb5 = Krb5Config::default();
    for path in paths {
        match files.read(&path) {
            Ok(text) => krb5.add(&String::from_utf8_lossy(&text), &mut |it| included(it, files)),
            Err(error) if config.krb5_file.is_some() => tracing::warn!(
                "failed to read java.security.krb5.conf, {}: {error}; the default realm is that \
                 of the service principal",
                tls::redact::path(&path)
            ),
            Err(_) => {}
        }
    }
    krb5
}

/// Returns the text of a file, or the texts of a directory's files in the order of their names.
fn included(path: &str, files: &mut Files) -> Vec<String> {
    let mut paths = match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| it.path()).filter(|it| counts(it)).collect(),
        Err(_) => vec![PathBuf::from(path)],
    };
    paths.sort();
    let texts = paths.iter().filter_map(|path| files.read(path).ok());
    texts.map(|text| String::from_utf8_lossy(&text).into_owned()).collect()
}

/// Whether `includedir` reads a file. The rule leaves out the backups of editors and packages.
fn counts(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    is_plain || (!name.starts_with('.') && file.extension().is_some_and(|it| it == "conf"))
}
