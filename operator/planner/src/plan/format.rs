//! Formatting helpers for messages.

use std::collections::BTreeSet;

use crate::model::quorum::ServerId;

/// Formats a count with its noun, such as `1 server` or `3 servers`.
pub fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats server ids as a list, such as `server 1` or `servers 1, 2 and 3`.
pub fn list_servers(ids: &BTreeSet<ServerId>) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    match ids.as_slice() {
        [] => "no server".to_owned(),
        [only] => format!("server {only}"),
        [others @ .., last] => format!("servers {} and {last}", others.join(", ")),
    }
}
