//! Serves the requests of a session: responses, watches, and large requests and reads.

mod large_reads;
mod large_requests;
pub(super) mod prefetch;
pub(super) mod responses;
mod watches;
