//! Writes the audit log: lines of `key=value` fields that tabs separate, as in Apache ZooKeeper.
//!
//! The lines have the target `audit`. Neither `ZAB_LOG` nor the rate limit suppresses them.

use std::sync::LazyLock;

use replica::AuditEvent;

use crate::logging::log_limit::AUDIT_TARGET;

/// The user in the events that no client causes.
static SERVER_USER: LazyLock<String> =
    LazyLock::new(|| std::env::var("USER").unwrap_or_else(|_| "zab-server".to_owned()));

/// A change in the life of the process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServerEvent {
    Started,
    FailedToStart,
    Stopped,
}

pub(crate) fn log_event(event: &AuditEvent) {
    write(&event.line(&SERVER_USER), event.is_success);
}

pub(crate) fn log_server_event(event: ServerEvent) {
    let (operation, result) = match event {
        ServerEvent::Started => ("serverStart", "success"),
        ServerEvent::FailedToStart => ("serverStart", "failure"),
        ServerEvent::Stopped => ("serverStop", "invoked"),
    };
    let user = SERVER_USER.escape_debug();
    write(&format!("user={user}\toperation={operation}\tresult={result}"), result != "failure");
}

fn write(line: &str, is_success: bool) {
    if is_success {
        tracing::info!(target: AUDIT_TARGET, "{line}");
    } else {
        tracing::error!(target: AUDIT_TARGET, "{line}");
    }
}
