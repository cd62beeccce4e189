//! The memory that holds responses until they are sent, and how it is freed.

pub(crate) mod deferred_drop;

pub(crate) mod output_buffer;
