//! Exit codes, and the errors that carry one.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use client::ErrorCode;

/// The exit code of a failed command. `docs/cli.md` lists them, and scripts rely on the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    /// Any failure without a code of its own.
    Failed = 1,
    /// The arguments or the input are invalid. clap uses the same number.
    Usage = 2,
    /// The znode, file or resource does not exist.
    NotFound = 3,
    /// The current state forbids the change: the znode exists, has children or has another version.
    Conflict = 4,
    /// Authentication failed, or a permission is missing.
    Denied = 5,
    /// No server could be reached, or the connection ended.
    Unavailable = 6,
    /// The command finished, but had to skip a part of its work.
    Incomplete = 7,
    /// The command worked, and found damaged files or an unhealthy ensemble.
    Unhealthy = 8,
    /// The change was not confirmed.
    Declined = 9,
    /// The files are so damaged that a server cannot start with them.
    Unusable = 10,
    /// A running server uses the directory.
    InUse = 11,
    /// The two trees differ.
    Different = 12,
}

impl Code {
    /// Returns an error that ends the command with this code. Added context keeps the code.
    pub(crate) fn error(self, message: impl Into<String>) -> anyhow::Error {
        self.error_with(message, None)
    }

    /// Like [`Self::error`], and keeps `cause` for [`Cause::of`].
    pub(crate) fn error_with(
        self,
        message: impl Into<String>,
        cause: Option<Cause>,
    ) -> anyhow::Error {
        Failure { code: self, message: message.into(), cause }.into()
    }

    /// Returns the code of the outermost cause of `error` that has one.
    pub(crate) fn of(error: &anyhow::Error) -> Self {
        let code = error.chain().find_map(|cause| {
            let own = cause.downcast_ref::<Failure>().map(|failure| failure.code);
            own.or_else(|| cause.downcast_ref().map(Self::of_client))
        });
        code.unwrap_or(Self::Failed)
    }

    /// Returns the code for a failed request.
    pub(crate) fn of_client(error: &client::Error) -> Self {
        match error {
            client::Error::Zookeeper(code) => match code {
                ErrorCode::NoNode => Self::NotFound,
                ErrorCode::NodeExists | ErrorCode::NotEmpty | ErrorCode::BadVersion => {
                    Self::Conflict
                }
                ErrorCode::NoAuth
                | ErrorCode::AuthFailed
                | ErrorCode::SessionClosedRequireSaslAuth => Self::Denied,
                _ => Self::Failed,
            },
            client::Error::TooLarge { limit: Some(_), .. } => Self::Usage,
            client::Error::ConnectionLoss
            | client::Error::TooLarge { limit: None, .. }
            | client::Error::SessionExpired
            | client::Error::Closed
            | client::Error::NotConnected { .. } => Self::Unavailable,
            _ => Self::Failed,
        }
    }
}

/// Converts an error of clap. Its text always starts with `error: `, which the console adds again.
pub(crate) fn from_clap(error: &clap::Error) -> anyhow::Error {
    let mut message = error.to_string().trim_start_matches("error: ").trim_end().to_owned();
    // A stray word with a colon may be USER:PASSWORD.
    let is_stray = matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::TooManyValues);
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
    {
        if let Some(ContextValue::String(word)) = error.get(kind)
            && (tls::redact::looks_secret(word)
                || word.contains(if is_stray { ":" } else { "digest:" }))
        {
            message = message.replace(&format!("{word}'"), "<hidden>'");
        }
    }
    Code::Usage.error(message)
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Failure {
    code: Code,
    message: String,
    cause: Option<Cause>,
}

/// The facts of a failure, from which the shell builds zkCli's message.
#[derive(Debug)]
pub(crate) enum Cause {
    Request {
        error: client::Error,
        is_read: bool,
        path: String,
    },
    /// The znode `other` has a quota, and is above or below the one that was to get one.
    NestedQuota {
        other: String,
        is_parent: bool,
    },
}

impl Cause {
    pub(crate) fn request(error: client::Error, action: &str, path: &str) -> Self {
        Self::Request { error, is_read: action == "read", path: path.to_owned() }
    }

    pub(crate) fn of(error: &anyhow::Error) -> Option<&Self> {
        error.chain().find_map(|it| it.downcast_ref::<Failure>()?.cause.as_ref())
    }
}

/// The command has printed its error, and ends with this code.
#[derive(Debug, thiserror::Error)]
#[error("the command failed with the code {0}")]
pub(crate) struct Reported(pub(crate) u8);

/// The reader of standard output has gone, as in `zab tree / | head`. The command ends silently.
#[derive(Debug, thiserror::Error)]
#[error("standard output is closed")]
pub(crate) struct OutputClosed;
