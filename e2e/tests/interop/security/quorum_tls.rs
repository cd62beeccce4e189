//! TLS on the quorum and election ports, between zab-servers and with Apache ZooKeeper.

pub(crate) mod scenarios;

mod identity;
mod operations;
