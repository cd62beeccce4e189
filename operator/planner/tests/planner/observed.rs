//! Tests how the planner reads Kubernetes objects, responses of servers and stored records.

pub(crate) mod inventory;
mod parsing;
mod reports;
mod stored;
