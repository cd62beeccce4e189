//! Tests the archive without a server. The tests of `zab backup` use real servers.

mod model;

mod catalog;
mod format;
mod object_storage;
mod retention;
