//! How the first release (`eb5989e`) split a configuration file into keys and values.
//!
//! It read UTF-8, knew no escape except a doubled backslash, trimmed Unicode white space, and
//! removed the prefix `zookeeper.` from every key.

use std::collections::BTreeMap;
use std::path::Path;

use crate::config::error::Location;
use crate::config::keys;
use crate::config::keys::key::{ValueType, variable};
use crate::config::settings::{Setting, Settings};

/// The keys that had an effect in the first release, besides `server.N`.
const KEYS: &[&str] = &[
    "4lw.commands.whitelist",
    "DigestAuthenticationProvider.superDigest",
    "autopurge.snapRetainCount",
    "clientPort",
    "clientPortAddress",
    "clientPortListenBacklog",
    "cnxTimeout",
    "connectToLearnerMasterLimit",
    "dataDir",
    "dataLogDir",
    "db.autocreate",
    "dynamicConfigFile",
    "electionPortBindRetry",
    "globalOutstandingLimit",
    "initLimit",
    "jute.maxbuffer",
    "maxClientCnxns",
    "maxCnxns",
    "maxSessionTimeout",
    "metricsProvider.httpHost",
    "metricsProvider.httpPort",
    "minSessionTimeout",
    "peerType",
    "preAllocSize",
    "quorumListenOnAllIPs",
    "snapCount",
    "standaloneEnabled",
    "syncLimit",
    "tickTime",
    "version",
    "zab.electionFinalizeWaitMs",
    "zab.historyBytes",
    "zab.ioShards",
    "zab.linkQueueBytes",
    "zab.livenessTimeoutMs",
];

/// Whether `key` had an effect in the first release.
pub(super) fn had_effect(key: &str) -> bool {
    KEYS.contains(&key) || key.starts_with("server.")
}

/// Parses a file as the first release did, and returns the settings that had an effect.
///
/// Lines that the first release refused are skipped. Otherwise, adding such a line to a file would
/// change which directory its `dataDir` means.
pub(super) fn parse(file: &Path, content: &[u8]) -> BTreeMap<String, Setting> {
    let mut settings = BTreeMap::new();
    let text = String::from_utf8_lossy(content);
    let mut lines = text.lines().enumerate();
    while let Some((index, line)) = lines.next() {
        let mut line = line.trim().to_owned();
        if line.starts_with(['#', '!']) {
            continue;
        }
        while line.ends_with('\\') && !line.ends_with("\\\\") {
            line.pop();
            let Some((_, more)) = lines.next() else { break };
            line.push_str(more.trim());
        }
        let line = line.replace("\\\\", "\\");
        let Some((key, value)) = split(&line) else { continue };
        let key = key.strip_prefix("zookeeper.").unwrap_or(key);
        if had_effect(key) && !value.is_empty() && !value.contains(char::REPLACEMENT_CHARACTER) {
            let location = Location::Line(file.to_owned(), index + 1);
            settings.insert(key.to_owned(), Setting { value: value.to_owned(), location });
        }
    }
    settings
}

fn split(line: &str) -> Option<(&str, &str)> {
    let end = line.find(|letter: char| matches!(letter, '=' | ':') || letter.is_whitespace())?;
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start();
    Some((key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim()))
}

/// Returns the file with the backslashes of the setting on line `number` escaped, so that Java's
/// syntax reads them literally, as the first release did. Returns `None` if that changes nothing.
pub(super) fn escape_backslashes(content: &[u8], number: usize) -> Option<Vec<u8>> {
    let mut escaped = String::new();
    let mut is_continued = false;
    for (index, line) in str::from_utf8(content).ok()?.split_inclusive('\n').enumerate() {
        if index + 1 != number && !is_continued {
            escaped.push_str(line);
            continue;
        }
        let text = line.trim_end();
        is_continued = text.ends_with('\\') && !text.ends_with("\\\\");
        let text = if is_continued { &text[..text.len() - 1] } else { text };
        escaped.push_str(&text.replace("\\\\", "\\").replace('\\', "\\\\"));
        escaped.push_str(if is_continued { "\\\n" } else { "\n" });
    }
    Some(escaped.into_bytes()).filter(|escaped| escaped != content)
}

/// Escapes `value` for a Java properties file.
pub(super) fn in_java_syntax(value: &str) -> String {
    let escape = |unit: u16| match char::from_u32(unit.into()) {
        Some('\\') => "\\\\".to_owned(),
        Some(letter @ ' '..='~') => letter.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

/// Sets `key` to the first release's value, and adds a warning with the line to write instead.
pub(super) fn deprecate(settings: &mut Settings, key: &str, setting: Setting) {
    let is_secret = keys::find(key).is_some_and(|it| matches!(it.value_type, ValueType::Secret(_)));
    let value = if is_secret { "<digest>".to_owned() } else { in_java_syntax(&setting.value) };
    let name = if matches!(setting.location, Location::Variable(_)) { &variable(key) } else { key };
    let location = &setting.location;
    settings.warn(format!("{location}: this form of {key} is deprecated. Write {name}={value}"));
    settings.replace(key, setting);
}
