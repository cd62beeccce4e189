//! zab-server responds as Apache ZooKeeper does, and forms ensembles with it.

mod apache_learners;
mod catching_up;
mod charset;
mod differential;
pub(crate) mod features;
mod java_ensemble;
mod protocol_conformance;
mod reconfig;

mod sequence_end;
