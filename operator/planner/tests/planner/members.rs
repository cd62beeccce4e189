//! Tests of the membership: majorities and zones, lost servers, and standbys.

mod lost_servers;
mod quorum;
pub(crate) mod standby;
mod standby_spec;
