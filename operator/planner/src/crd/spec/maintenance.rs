//! What a person asks for who works on an ensemble by hand.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Ways to keep the operator or servers still. Each is taken back by leaving it away.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Maintenance {
    /// While true the operator reports and carries nothing out, not the other two fields here
    /// either.
    #[serde(default)]
    pub paused: bool,
    /// While true no server runs, nor any observer. Volumes stay, and the ensemble goes on with
    /// them afterwards.
    #[serde(default)]
    pub stopped: bool,
    /// Pod of a server that is to take no part and to leave its data alone, as soon as the others
    /// can do without it. Pod and volume stay, to be looked at. Meanwhile no other server is
    /// restarted, and the members stay as they are.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub fenced: String,
}

/// What `paused` and `stopped` come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The spec is carried out.
    Running,
    /// Nothing is.
    Paused,
    /// No server is to run.
    Stopped,
}

impl Maintenance {
    /// See [`Mode`].
    pub fn mode(&self) -> Mode {
        match (self.paused, self.stopped) {
            (true, _) => Mode::Paused,
            (false, true) => Mode::Stopped,
            (false, false) => Mode::Running,
        }
    }
}
