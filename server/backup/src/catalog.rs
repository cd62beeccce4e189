//! What an archive holds, and which states it can restore. Only `load` does I/O.
//!
//! A *timeline* is one history of an ensemble. Its log segments form *chains*, in which each
//! segment starts at the exact position where the one before it ends. A *range* is a backup
//! with the rest of the chain that contains it.

mod order;

mod contents;

mod chains;

mod ranges;

mod load;

pub use chains::Missing;
pub use contents::{Catalog, Unreadable};
pub(crate) use load::reload;
pub use load::{ensembles, load, load_one};
pub(crate) use ranges::ARCHIVER_SILENCE_MS;
pub use ranges::{Gap, Point, Range};
