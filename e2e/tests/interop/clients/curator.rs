//! Runs Apache Curator's published tests against zab-server. The adapter in `e2e/clients/curator`
//! starts zab-server wherever the tests would start Apache ZooKeeper.

mod junit;

mod elections;
mod recipes;
mod reconfiguration;
mod restarts;
mod trial;
