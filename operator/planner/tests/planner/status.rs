//! Tests the conditions in the status.

mod conditions;
pub(crate) mod stalls;
