//! The errors of a reconcile, and of its observations.

use planner::error::ObserveError;
use thiserror::Error;

use crate::api_server::RequestError;

/// Why a reconcile failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The resource could not be read.
    #[error("failed to read the ZabCluster: {0}")]
    Read(#[source] RequestError),
    /// The resource could not be parsed.
    #[error("failed to parse the ZabCluster: {0}")]
    Malformed(String),
    /// A step was rejected or did not get through.
    #[error("failed to {step}: {message}")]
    Execute {
        /// The description of the step.
        step: String,
        /// The error from the API server or the leader.
        message: String,
    },
    /// The status could not be written.
    #[error("failed to write the status: {0}")]
    Status(#[source] RequestError),
    /// The reconcile was aborted after this number of seconds.
    #[error("the reconcile timed out after {0} s")]
    Timeout(u64),
    /// This process no longer holds the lease.
    #[error("the lease was lost")]
    LeaseLost,
}

impl Error {
    /// Returns the `stage` label for `zab_operator_reconcile_errors_total`.
    pub fn stage(&self) -> &'static str {
        match self {
            Self::Read(_) | Self::Malformed(_) => "read",
            Self::Execute { .. } => "execute",
            Self::Status(_) => "status",
            Self::Timeout(_) => "pass",
            Self::LeaseLost => "lease",
        }
    }
}

/// Converts an error with all its context, so that an inventory can store it.
pub(crate) fn observe_error(error: anyhow::Error) -> ObserveError {
    ObserveError::Request(format!("{error:#}"))
}
