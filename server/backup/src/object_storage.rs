//! The store that holds archives: a directory, or a bucket of S3, Google Cloud Storage or Azure.
//!
//! An object appears whole or not at all, and is durable when its upload returns. Nothing depends
//! on conditional writes, which some S3-compatible stores ignore.

mod backend;
mod options;

mod directory;

mod credentials;

mod bucket;
mod private_ca;

mod client;

mod download;
mod upload;

mod handle;

pub use backend::ListedObject;
pub use download::Download;
pub use handle::Store;
pub use options::StoreOptions;
pub use upload::Upload;
