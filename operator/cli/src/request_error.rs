//! Says why a request failed, and what to do about it.

use client::{Error, ErrorCode};
use planner::stored::from_backup_json::REQUEST_BYTES_DEFAULT;

use crate::escape;
use crate::exit::{Cause, Code};

pub(crate) trait Explain<T> {
    /// Turns a failure into "cannot `action` `path`: reason", with the matching exit code.
    fn explain(self, action: &str, path: &str) -> anyhow::Result<T>;
}

impl<T> Explain<T> for client::Result<T> {
    fn explain(self, action: &str, path: &str) -> anyhow::Result<T> {
        self.map_err(|error| {
            let (code, message) = (Code::of_client(&error), describe(&error, action, path));
            code.error_with(message, Some(Cause::request(error, action, path)))
        })
    }
}

pub(crate) fn describe(error: &Error, action: &str, path: &str) -> String {
    let reason = match error {
        Error::Zookeeper(code) => format!("{} ({code:?})", reason(*code, action)),
        Error::ConnectionLoss if matches!(action, "create" | "set") => {
            "the connection was lost, so the write may or may not have been applied. A server also \
             closes the connection if a request exceeds jute.maxbuffer, 1 MiB by default"
                .to_owned()
        }
        Error::TooLarge { bytes, limit: Some(limit) } => format!(
            "the request has {bytes} bytes, but the server's jute.maxbuffer allows {limit}. Store \
             less data, or raise that setting on all servers"
        ),
        Error::TooLarge { bytes, limit: None } => format!(
            "the request has {bytes} bytes, but jute.maxbuffer allows {REQUEST_BYTES_DEFAULT} by \
             default, and the connection was lost. The write can have been applied only if the \
             server has a higher limit"
        ),
        other => other.to_string(),
    };
    escape::line(&format!("cannot {action} {path}: {reason}"))
}

fn reason(code: ErrorCode, action: &str) -> &'static str {
    match code {
        ErrorCode::NoNode if action == "create" => "its parent does not exist",
        ErrorCode::NoNode => "the znode does not exist",
        ErrorCode::NodeExists => "the znode exists already",
        ErrorCode::NotEmpty => "the znode has children",
        ErrorCode::BadVersion => "it does not have the expected version",
        ErrorCode::NoAuth if matches!(action, "create" | "delete") => {
            "the ACL of its parent does not allow it"
        }
        ErrorCode::NoAuth => "the ACL does not allow it",
        ErrorCode::AuthFailed => "the server refused the login, or does not offer its mechanism",
        ErrorCode::SessionClosedRequireSaslAuth => {
            "the server requires a valid login. Pass --user or --tls-cert"
        }
        ErrorCode::InvalidAcl => {
            "the ACL has an unknown scheme or a malformed id, or uses `auth` without a login"
        }
        ErrorCode::NoChildrenForEphemerals => "its parent is ephemeral",
        ErrorCode::QuotaExceeded => "a quota or the server's memory is used up",
        ErrorCode::NotReadOnly => "the server is in read-only mode",
        ErrorCode::Unimplemented if action == "create" => {
            "the server does not support this kind of znode. TTLs need extendedTypesEnabled=true"
        }
        ErrorCode::NoWatcher => "the session has no such watch",
        ErrorCode::ReconfigDisabled => "the servers need reconfigEnabled=true",
        ErrorCode::ReconfigInProgress => "another reconfiguration is in progress",
        ErrorCode::NewConfigNoQuorum => "no majority of the new voters is in sync with the leader",
        ErrorCode::BadArguments if action == "reconfigure" => {
            "the member list is invalid. A new member needs server.N=host:port:port;clientPort"
        }
        _ => "the server refused the request",
    }
}
