//! Checks and combines znode paths.

use std::borrow::Cow;

use anyhow::{Result, anyhow};

/// The longest path. No request with a longer one fits into the default `jute.maxbuffer`.
const BYTES_MAX: usize = 1 << 20;

/// Parses a path argument. A final slash is an error: `/app/$name` with an empty variable must not
/// change `/app`.
pub(crate) fn parse(text: &str) -> Result<String> {
    check(text).map(|()| text.to_owned())
}

/// Parses the path of a command that changes nothing, and allows a final slash.
pub(crate) fn parse_for_reading(text: &str) -> Result<String> {
    parse(text.strip_suffix('/').filter(|rest| rest.len() > 1).unwrap_or(text))
}

pub(crate) fn check(path: &str) -> Result<()> {
    if path.len() > BYTES_MAX {
        Err(anyhow!("a path has at most {BYTES_MAX} bytes"))
    } else if tree::path::is_valid(path) {
        Ok(())
    } else if path.starts_with('/') && path.ends_with('/') {
        Err(anyhow!("a path does not end with /"))
    } else if path.starts_with('/') {
        Err(anyhow!(
            "a path has no empty name, no `.` or `..`, and no control or private-use character \
             or character above U+FFEF"
        ))
    } else {
        Err(anyhow!("a path starts with /"))
    }
}

pub(crate) fn join(parent: &str, name: &str) -> String {
    [parent.trim_end_matches('/'), "/", name].concat()
}

pub(crate) fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Undoes the percent-encoding with which Dubbo and ClickHouse put URLs into names.
pub(crate) fn decode(name: &str) -> Cow<'_, str> {
    percent_encoding::percent_decode_str(name).decode_utf8_lossy()
}

/// Returns the part of `path` below `root`: empty for `root` itself, and `None` outside of it.
pub(crate) fn below<'a>(root: &str, path: &'a str) -> Option<&'a str> {
    if path == root {
        return Some("");
    }
    path.strip_prefix(root.trim_end_matches('/'))?.strip_prefix('/')
}

/// Returns "1 znode" or "N znodes".
pub(crate) fn znodes(count: u64) -> String {
    format!("{count} znode{}", if count == 1 { "" } else { "s" })
}
