//! Sends the same AdminServer commands and four-letter words to zab-server and Apache ZooKeeper,
//! and tests the commands that need credentials.

pub(crate) mod fixture;

mod access;
mod backup;
mod https;
mod responses;
