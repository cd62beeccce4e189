//! Reports a failed command as Apache ZooKeeper 3.9's zkCli does. Scripts look for these lines.

use anyhow::Result;
use client::{Error, ErrorCode};

use super::zkcli_arguments::{Call, Report};
use crate::console::Console;
use crate::exit::{Cause, Code};

/// Prints a report, and returns zkCli's exit code.
pub(super) fn print(report: Report, console: &Console) -> Result<u8> {
    let (text, code) = match report {
        Report::Failure(text) => (text, 1),
        Report::UnknownCommand(text) => (text, 127),
        Report::Note(text) => (text, 0),
        Report::Output(text) => return console.line(text).map(|()| 0),
    };
    console.note(text);
    Ok(code)
}

/// Returns zkCli's report for `error`, or the shell's own message if zkCli has no such error.
pub(super) fn translate(call: &Call<'_>, error: &anyhow::Error) -> Report {
    let target = call.path().unwrap_or_default();
    let report = match (Cause::of(error), Code::of(error)) {
        (Some(Cause::Request { error, is_read, path }), _) => {
            // The path of some requests is a description, such as "the ensemble".
            let path = if path.starts_with('/') { path.as_str() } else { target };
            request(call, error, *is_read, path)
        }
        (Some(Cause::NestedQuota { other, is_parent }), _) => {
            let kind = if *is_parent { "parent" } else { "child" };
            Some(Report::Failure(format!("{target} has a {kind} {other} which has a quota")))
        }
        (None, Code::NotFound) => call.missing_quota(),
        (None, Code::Unavailable) => Some(Report::Output("Not connected".to_owned())),
        (None, Code::Usage) if call.name == "redo" => {
            Some(Report::Failure("Command index out of range".to_owned()))
        }
        (None, Code::Usage) if call.name == "deleteall" && tree::path::is_special(target) => {
            Some(partly_deleted())
        }
        _ => None,
    };
    report.unwrap_or_else(|| Report::Failure(format!("error: {error:#}")))
}

fn partly_deleted() -> Report {
    Report::Note("Failed to delete some node(s) in the subtree!".to_owned())
}

fn request(call: &Call<'_>, error: &Error, is_read: bool, path: &str) -> Option<Report> {
    let code = match error {
        Error::Zookeeper(code) => *code,
        Error::ConnectionLoss | Error::NotConnected { .. } | Error::TooLarge { .. } => {
            ErrorCode::ConnectionLoss
        }
        Error::SessionExpired | Error::Closed => ErrorCode::SessionExpired,
        _ => return None,
    };
    let is_refused_write = !is_read && matches!(error, Error::Zookeeper(_));
    Some(match (call.name, code) {
        ("sync", _) => Report::Output(format!("Sync has failed. rc={}", code.code())),
        ("deleteall", _) if is_refused_write => partly_deleted(),
        ("setAcl", _) if is_refused_write && call.has("R") => Report::Output(exception(code, path)),
        ("setquota", ErrorCode::NoNode) => Report::Failure(format!("{path} does not exist.")),
        ("create", ErrorCode::InvalidAcl) => {
            Report::Failure(format!("{}\n{}", exception(code, path), message(code, path)))
        }
        ("create", ErrorCode::EphemeralOnLocalSession) => Report::Failure(format!(
            "Unable to create ephemeral node on a local session\n{}",
            message(code, path)
        )),
        _ => Report::Failure(message(code, path)),
    })
}

/// Returns the message of Java's `CliWrapperException`.
fn message(code: ErrorCode, path: &str) -> String {
    let start = match code {
        ErrorCode::NoNode => "Node does not exist",
        ErrorCode::NoChildrenForEphemerals => "Ephemerals cannot have children",
        ErrorCode::NodeExists => "Node already exists",
        ErrorCode::NotEmpty => "Node not empty",
        ErrorCode::NotReadOnly => "Not a read-only call",
        ErrorCode::InvalidAcl => "Acl is not valid ",
        ErrorCode::NoAuth => "Insufficient permission ",
        ErrorCode::BadArguments => "Arguments are not valid ",
        ErrorCode::BadVersion => "version No is not valid ",
        ErrorCode::QuotaExceeded => "Quota has exceeded ",
        ErrorCode::ReconfigInProgress => {
            return "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                    (yet)"
                .to_owned();
        }
        ErrorCode::NewConfigNoQuorum => {
            return "No quorum of new config is connected and up-to-date with the leader of last \
                    commmitted config - try invoking reconfiguration after new servers are \
                    connected and synced"
                .to_owned();
        }
        _ => return exception(code, path),
    };
    format!("{start}: {path}")
}

/// Returns the message of Java's `KeeperException`.
fn exception(code: ErrorCode, path: &str) -> String {
    let variant = format!("{code:?}");
    let name = match code {
        ErrorCode::ApiError => "APIError",
        ErrorCode::InvalidAcl => "InvalidACL",
        ErrorCode::SessionExpired => "Session expired",
        ErrorCode::SessionMoved => "Session moved",
        ErrorCode::NotReadOnly => "Not a read-only call",
        ErrorCode::EphemeralOnLocalSession => "Ephemeral node on local session",
        ErrorCode::NoWatcher => "No such watcher",
        ErrorCode::ReconfigDisabled => "Reconfig is disabled",
        ErrorCode::SessionClosedRequireSaslAuth => {
            "Session closed because client failed to authenticate"
        }
        ErrorCode::ThrottledOp => "Op throttled due to high load",
        _ => variant.as_str(),
    };
    let separator = if path.is_empty() { "" } else { " for " };
    format!("KeeperErrorCode = {name}{separator}{path}")
}
