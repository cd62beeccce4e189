//! Which keys exist, and which values logs and responses may show.

use std::path::Path;

use tls::redact;

use super::key::Key;
use super::{security_keys, unsupported_keys};
use crate::config::keys;

/// An unknown key with one of these parts is probably the misspelled key of a secret, or a line of
/// a pasted JAAS file or private key.
const SUSPECT_PARTS: [&str; 5] = ["store", "super", "login", "user_", "<hidden"];

/// Whether zab-server or Apache ZooKeeper has `key`, with or without the prefix `zookeeper.`.
pub(crate) fn is_known(key: &str) -> bool {
    is_supported(key) || is_known_property(key.strip_prefix("zookeeper.").unwrap_or(key))
}

/// Whether `key` is in the table of keys or describes the membership.
fn is_supported(key: &str) -> bool {
    let name = key.strip_prefix("zookeeper.").unwrap_or(key);
    keys::find(name).or(keys::find_by_property(key)).is_some() || keys::is_membership_key(name)
}

/// Whether `name` is a key of Apache ZooKeeper that the table of keys lacks.
pub(crate) fn is_known_property(name: &str) -> bool {
    security_keys::has_free_suffix(name)
        || unsupported_keys::refused(name).or(unsupported_keys::ignored(name)).is_some()
}

/// Whether logs and responses may show that `key` has `value`.
pub(crate) fn is_public(key: &str, value: &str) -> bool {
    // A prefix such as `ssl.` also matches every misspelled key that starts with it.
    let name = key.strip_prefix("zookeeper.").unwrap_or(key);
    let is_in_table = is_supported(key) || unsupported_keys::exact_keys().any(|it| it == name);
    if !is_in_table {
        let key = key.to_lowercase();
        return !SUSPECT_PARTS.iter().any(|part| key.contains(part))
            && !redact::looks_secret(value);
    }
    !keys::find(key).is_some_and(Key::is_secret)
        && (!redact::is_file_key(key) || redact::is_path(Path::new(value)))
}
