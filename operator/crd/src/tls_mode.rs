//! The TLS modes, which the spec requests and the status reports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which connections the client port accepts.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientTlsMode {
    /// Only plaintext.
    Disabled,
    /// TLS and plaintext.
    Permissive,
    /// Only TLS.
    #[default]
    Required,
}

/// Whether servers use TLS among themselves.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumTlsMode {
    /// Servers use plaintext.
    Disabled,
    /// Servers use TLS, and check each other's certificates.
    #[default]
    Required,
}
