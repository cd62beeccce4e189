//! The errors of a reconcile, and of its observations.

use planner::error::ObserveError;
use planner::outcome::FailureKind;
use thiserror::Error;

use crate::kubernetes::api_server::RequestError;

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
    #[error("failed to {step}: {source}")]
    Execute {
        /// The description of the step.
        step: String,
        /// The error from the API server or the leader.
        #[source]
        source: StepError,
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

/// Why a step failed. The status, the events and the log show only its message.
#[derive(Debug, Error)]
#[error("{message}")]
pub struct StepError {
    /// The message for the user.
    pub message: String,
    /// The class of the error.
    pub kind: FailureKind,
    /// The error that the message describes. A failed check of the operator's own has none.
    #[source]
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl StepError {
    /// Creates an error without a source.
    pub(crate) fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { message: message.into(), kind, source: None }
    }

    /// Sets the source of the error.
    pub(crate) fn caused_by(
        self,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self { source: Some(source.into()), ..self }
    }
}

impl From<RequestError> for StepError {
    fn from(error: RequestError) -> Self {
        Self::new(error.kind(), error.message()).caused_by(error)
    }
}

/// Converts an error with all its context, so that an inventory can store it.
pub(crate) fn observe_error(error: anyhow::Error) -> ObserveError {
    ObserveError::Request(format!("{error:#}"))
}
