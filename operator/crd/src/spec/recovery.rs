//! `spec.recovery`: disaster recovery after the permanent loss of a majority.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to rebuild the ensemble from one surviving server.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// Set a new arbitrary value to request a recovery. If the majority is lost, the operator
    /// rebuilds the ensemble from one surviving server. Writes that existed only on the lost
    /// servers are lost. A value that is set while the ensemble has a quorum has no effect, then or
    /// later.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub nonce: String,
    /// Pod name of the server to recover from. Defaults to the server with the highest epoch and
    /// zxid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub survivor: Option<String>,
    /// Recover even if another server has newer data, or may have newer data because it is
    /// unreachable. That data is discarded.
    #[serde(default)]
    pub force: bool,
}
