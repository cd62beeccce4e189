//! What a shard does for `zab proxy`: it moves sessions, and sends reports.

mod moves;
mod reports;
