//! The drivers that execute the core's outputs, without threads, sockets or clocks.
//!
//! Some rules lie between the pure core and real I/O: what waits for which sync, which component
//! gets which output, and when a shard may read. They are implemented once, here. The server wraps
//! each driver in a thread or a task, and the simulator runs the same drivers from an event queue,
//! so it tests the production code.
//!
//! | Driver | Owns | Runs in production on |
//! |---|---|---|
//! | [`CoreDriver`] | the replica | the core thread |
//! | [`ShardDriver`] | a shard and its view of the tree | the core thread or a shard thread |
//! | [`Stream`] | the buffers of a client connection | a task on its shard's thread |
//! | [`LinkQueue`], [`LinkReader`] | a quorum link's output and input | the core thread |
//! | [`ElectionQueue`], [`ElectionPeer`] | an election link's output and input | the core thread |
//! | [`LogWorker`] | the store | the log thread |
//! | [`EnsembleIdCheck`] | the ensemble id | the core thread |
//! | [`Housekeeper`] | snapshots and spare log files | the snapshot and segment threads |
//! | [`IncomingSnapshot`] | the file of a leader's snapshot | the receiver thread |
//!
//! No driver waits for an event, reads a clock or starts a thread. A driver returns any work that
//! it has for another one.

pub mod wire;

mod tree_stream;

mod link_queue;
mod link_reader;

mod ensemble_id_check;

mod election_link;
mod housekeeping;
mod incoming_snapshot;
mod known_members;

mod log_worker;
mod standby;
mod startup_recovery;

mod volume_marker;

mod volume_check;
mod vote_right;

mod core_backpressure;
mod core_driver;

mod shard_driver;

mod stream;

pub use core_driver::{CoreDriver, RoutedOutputs};
pub use election_link::{ElectionLinkError, ElectionPeer, ElectionQueue};
pub use ensemble_id_check::{EnsembleIdCheck, PeerIdentity};
pub use housekeeping::{Housekeeper, SnapshotJob, SnapshotResult, SnapshotStep};
pub use incoming_snapshot::IncomingSnapshot;
pub use known_members::{known_members, missed_change};
pub use link_queue::{LinkQueue, Outgoing, history_bytes_max, proposed_bytes_max};
pub use link_reader::{LinkDecodeError, LinkReader, SnapshotPart};
pub use log_worker::{LogWorker, Step, StepOutcome};
pub use shard_driver::{ShardDriver, shard_timer_interval_ms};
pub use standby::{
    History, StandbyDirective, StandbyStep, StandbyWait, apply_standby_directive, most_advanced,
};
pub use startup_recovery::{open_store, saved_passwords, saved_trust};
pub use stream::{Stream, Wait};
pub use tree_stream::{BlockError, TreeStream};
pub use volume_check::{VolumeAnswer, VolumeCheck, VolumeStart, VolumeState};
pub use volume_marker::{MarkerFile, VolumeMarker};
pub use vote_right::{Autocreate, Files, vote_right};
