//! Decides whether a message may quote what a user gave as a path or a name. Users often give the
//! secret itself where its path belongs.

use std::borrow::Cow;
use std::path::Path;

/// The endings of the files that hold credentials or settings.
const EXTENSIONS: &str = "cer cfg conf config crt der jaas jks json key keystore keytab p12 pem \
                          pfx pkcs12 truststore txt yaml yml";

/// Shorter words with digits and both cases are usually names, such as `emulate353TTLNodes`.
const ENCODED_BYTES_MIN: usize = 20;

/// Whether `path` exists, or has a form that a password, a token and a key do not have.
#[must_use]
pub fn is_path(path: &Path) -> bool {
    let text = path.to_string_lossy();
    // Stray quotes are a mistake that the user needs to see. `=` may start a JAAS file's path.
    let text = text.trim_matches(['"', '\'']).trim_start_matches('=');
    let has_syntax = text.contains(|it: char| it.is_control() || "\";=@?".contains(it));
    let is_known = |ending: &str| EXTENSIONS.split(' ').any(|it| it.eq_ignore_ascii_case(ending));
    let has_extension = text.rsplit_once('.').is_some_and(|(_, ending)| is_known(ending));
    // Base64 has slashes too, but also capitals.
    let has_directory = (text.contains('/') && !text.contains(char::is_uppercase))
        || Path::new(text).ancestors().any(|it| it.parent().is_some() && it.is_dir());
    text.is_empty() || path.exists() || (!has_syntax && (has_extension || has_directory))
}

/// Returns the text for `path` in a message.
#[must_use]
pub fn path(path: &Path) -> Cow<'_, str> {
    if is_path(path) { path.to_string_lossy() } else { "<hidden: not a path>".into() }
}

/// Whether the `zoo.cfg` key `name` takes the path of a file with credentials.
#[must_use]
pub fn is_file_key(name: &str) -> bool {
    ["Store.location", "Store.passwordPath", ".login.config", ".krb5.conf"]
        .iter()
        .any(|ending| name.ends_with(ending))
}

/// Whether `text` looks like random bytes in Base64.
#[must_use]
pub fn is_encoded(text: &str) -> bool {
    text.len() >= ENCODED_BYTES_MIN
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "+/=-_".contains(it))
        && text.contains(char::is_uppercase)
        && text.contains(char::is_lowercase)
        && text.contains(|it: char| it.is_ascii_digit() || it == '+')
}

/// Whether `text` looks like a key, a JSON or JAAS text, a connection string, or a URL with a login
/// or a query. A password cannot be told from a name.
#[must_use]
pub fn looks_secret(text: &str) -> bool {
    let has = |parts: [char; 2]| parts.iter().all(|part| text.contains(*part));
    text.contains("-----")
        || [['{', '"'], [';', '='], [':', '@'], ['?', '='], ['&', '=']].into_iter().any(has)
        || (is_encoded(text) && !text.starts_with('/'))
}
