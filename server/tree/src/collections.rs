//! The compact collections that the tree is built from. A frozen tree shares their memory.

pub(crate) mod name_block;
pub(crate) mod path_set;
pub(crate) mod table;

pub(crate) mod buffers;
pub(crate) mod name_set;

pub(crate) mod pages;

pub(crate) mod path_index;
