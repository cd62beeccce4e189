//! `spec.leaderTransfer`: a one-time transfer of leadership.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to make one voter the leader.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeaderTransferRequest {
    /// Pod name of the voter that becomes the leader.
    #[schemars(length(min = 1, max = 63))]
    pub to: String,
    /// The current `status.membership.epoch`. The request applies only in this epoch, so it ends
    /// with the transfer or with any other election.
    pub epoch: i64,
}
