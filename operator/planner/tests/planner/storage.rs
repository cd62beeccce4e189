//! Tests of volumes that are lost, bound to a node or restored, and of the recovery from a
//! disaster.

mod copies;
mod disasters;
mod nodes;
