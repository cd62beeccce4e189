//! Serializes a tree. The stream is the body of a snapshot file, and of SNAP in the quorum
//! protocol.
//!
//! ```text
//! int count, { long session, int timeout }*         sessions
//! int count, { long number, vector<ACL> }*          ACL lists
//! { string path, buffer data, long acl, Stat }*     znodes, parents first; the root's path is ""
//! string "/"                                        end marker
//! ```
//!
//! The file header and the checksums are handled by the `store` crate. A frozen tree is written in
//! chunks, so that the writer can be throttled. A tree is read from chunks of any size, as a socket
//! delivers them. Entries are written in sorted order, so equal trees produce equal bytes.

mod entries;

mod builder;

mod reader;
mod writer;

pub use entries::{EntryError, EntryReader, FeedStatus, SnapshotEntry, SnapshotError};
pub use reader::TreeReader;
pub use writer::{Progress, TreeWriter};
