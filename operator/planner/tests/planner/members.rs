//! Tests of the membership: majorities, the leader's zone, lost and older servers, and standbys.

mod leader_zones;
mod lost_servers;
mod older_servers;
mod quorum;
pub(crate) mod standby;
mod standby_spec;
