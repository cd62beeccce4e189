//! Describes the host and the settings of the process, without secrets.

use crate::monitoring::status::build;

/// What is shown in place of a secret.
const HIDDEN: &str = "<hidden>";

/// What Apache ZooKeeper shows in place of a value that it cannot determine.
const UNKNOWN: &str = "<NA>";

/// A setting is secret if its name or its value contains one of these words, in any case. Settings
/// that zab-server ignores are covered too, because they may belong to a plugin.
const SECRET_WORDS: &[&str] = &["superdigest", "pass", "pwd", "secret", "token", "credential"];

/// Returns the entries of `envi`.
pub(crate) fn entries() -> Vec<(&'static str, String)> {
    let kernel = |name: &str| {
        let text = std::fs::read_to_string(format!("/proc/sys/kernel/{name}"));
        text.as_deref().map_or(UNKNOWN, str::trim).to_owned()
    };
    // Use the JVM's name for the architecture.
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    };
    vec![
        ("zookeeper.version", build::zookeeper_version()),
        ("host.name", kernel("hostname")),
        ("os.name", kernel("ostype")),
        ("os.arch", architecture.to_owned()),
        ("os.version", kernel("osrelease")),
        ("user.dir", std::env::current_dir().unwrap_or_default().display().to_string()),
        ("zab.version", build::VERSION.to_owned()),
        ("zab.revision", build::REVISION.to_owned()),
    ]
}

/// Returns the value of a setting as a client without credentials may see it.
pub(super) fn public_value<'a>(key: &str, value: &'a str) -> &'a str {
    let (lower_key, lower_value) = (key.to_lowercase(), value.to_lowercase());
    let has_word = |word: &&str| lower_key.contains(word) || lower_value.contains(word);
    let is_url_with_login = value.contains("://") && value.contains('@');
    let is_secret = SECRET_WORDS.iter().any(has_word) || lower_key.ends_with("key");
    if is_secret || is_url_with_login { HIDDEN } else { value }
}

/// Formats settings as a `zoo.cfg`. The original text is not shown, because its comments may hold
/// secrets.
pub(super) fn public_file(settings: &[(String, String)]) -> String {
    let line = |(key, value): &(String, String)| {
        let value = public_value(key, value).replace('\\', "\\\\").replace('\n', "\\n");
        format!("{key}={value}\n")
    };
    settings.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_and_other_values_are_not() {
        for (key, value) in [
            ("zookeeper.DigestAuthenticationProvider.superDigest", "super:abc="),
            ("ssl.quorum.keyStore.password", "abc"),
            ("plugin.apiKey", "abc"),
            ("plugin.url", "https://user:abc@host/"),
            ("plugin.options", "user=a;Password=abc"),
        ] {
            assert_eq!(public_value(key, value), HIDDEN, "{key}");
        }
        assert_eq!(public_value("server.1", "a:2888:3888"), "a:2888:3888");
    }
}
