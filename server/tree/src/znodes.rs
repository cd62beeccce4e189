//! How znodes are stored and found, and the totals that are maintained as they change.

pub(crate) mod descendants;
pub(crate) mod digest;
pub(crate) mod large_znodes;
pub(crate) mod sequence;

pub(crate) mod directory;
pub(crate) mod record;

pub(crate) mod node_map;

pub(crate) mod node;

pub(crate) mod node_store;
