//! Ensembles whose members change while clients write: of our servers, of Apache ZooKeeper's, and
//! of both.

mod stage;

mod answers;
mod connections;
mod files;
mod garbage;
mod growing;
mod leaving;
mod moving;
mod quorums;
mod returning;
mod rights;
mod splits;
mod versions;
