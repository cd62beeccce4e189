//! Client connections: the listener, the shard tasks and the per-connection task.

pub mod inspector;
pub mod local_notify;

pub mod shard_loop;

pub mod stream;

pub mod listener;

pub mod shard_thread;
