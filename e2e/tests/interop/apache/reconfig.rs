//! Dynamic reconfiguration of zab-server, Apache ZooKeeper and mixed ensembles.

mod fixture;

mod connections;
mod errors;
mod files;
mod grow_and_shrink;
mod leader_change;
mod malformed;
mod mixed_voters;
mod permissions;
mod quorums;
mod rejoin;
mod roles_and_ports;
mod unlisted_observers;
mod versions;
