//! `spec.rollout`: rolling restarts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Controls rolling restarts, which restart one server at a time and the leader last.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// An arbitrary value. Changing it triggers a rolling restart.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub restart_nonce: String,
    /// While true, the operator restarts no server.
    #[serde(default)]
    pub paused: bool,
    /// Seconds that a restarted server must stay ready before the next server is restarted.
    #[serde(default = "default_min_ready")]
    #[schemars(range(min = 0, max = 3600))]
    pub min_ready_seconds: i64,
    /// Seconds that a restarted server gets to become ready. After that, the rollout halts until
    /// the server becomes ready or the spec changes. A server that is still loading its data gets
    /// ten times as long.
    #[serde(default = "default_member_timeout")]
    #[schemars(range(min = 10, max = 86400))]
    pub member_timeout_seconds: i64,
    /// Maintenance windows. If there are any, the operator starts a planned restart, a transfer to
    /// a preferred zone or a change of the storage class only while one is open. Scaling, a new
    /// password and repairs never wait.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub windows: Vec<Window>,
    /// An arbitrary value. Changing it lets the pending change start at once, outside the windows.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub skip_window_nonce: String,
}

/// A recurring time in which the operator may start planned disruptions.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// When the window opens. A cron expression with five fields, as in a CronJob: minute, hour,
    /// day of month, month and day of week.
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// IANA name of the schedule's time zone, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// Minutes for which the window stays open.
    #[schemars(range(min = 1, max = 44640))]
    pub duration_minutes: i32,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            restart_nonce: String::new(),
            paused: false,
            min_ready_seconds: default_min_ready(),
            member_timeout_seconds: default_member_timeout(),
            windows: Vec::new(),
            skip_window_nonce: String::new(),
        }
    }
}

fn default_min_ready() -> i64 {
    10
}

fn default_member_timeout() -> i64 {
    600
}
