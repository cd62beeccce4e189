//! Why the operator does not do something now, and how the status records that.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::crd::status::{WaitStatus, WaitSubject};
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;

/// The reason why something is not done now. [`Reason::rule`] gives its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The machine-readable reason.
    pub reason: Reason,
    /// The message for the status, in full sentences.
    pub message: String,
    /// The server that the wait concerns, if any. Each server has its own deadline.
    pub server: Option<ServerId>,
    /// What `status.waits` records with the reason.
    pub subject: WaitSubject,
}

impl Wait {
    /// Returns a wait that does not concern a single server.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), server: None, subject: WaitSubject::default() }
    }

    /// Whether `recorded`, an earlier `status.waits`, has this wait.
    pub fn is_in(&self, recorded: &[WaitStatus]) -> bool {
        self.find_in(recorded).is_some()
    }

    fn find_in<'a>(&self, recorded: &'a [WaitStatus]) -> Option<&'a WaitStatus> {
        recorded.iter().find(|it| it.reason == self.reason.as_str() && it.subject == self.subject)
    }
}

/// Returns `status.waits`. A wait keeps the start that it has in `recorded`.
pub fn to_status(waits: &[Wait], recorded: &[WaitStatus], now: Timestamp) -> Vec<WaitStatus> {
    let mut all = Vec::new();
    for wait in waits {
        let since = wait.find_in(recorded).map_or(Time(now), |old| old.since.clone());
        if !wait.is_in(&all) {
            let reason = wait.reason.to_string();
            all.push(WaitStatus { reason, subject: wait.subject.clone(), since });
        }
    }
    all
}
