//! Reads an object in chunks, and verifies its size and its checksum.

use bytes::Bytes;
use futures::TryStreamExt as _;
use ring::digest::{Context, SHA256};

use super::backend::Chunks;
use crate::error::{Error, Result};
use crate::layout::Object;

/// An object that is being read.
pub struct Download {
    chunks: Chunks,
    expected: Object,
    location: String,
    bytes: u64,
    digest: Context,
}

impl Download {
    pub(super) fn new(chunks: Chunks, expected: Object, location: String) -> Self {
        Self { chunks, expected, location, bytes: 0, digest: Context::new(&SHA256) }
    }

    /// Returns the next chunk. The chunks are verified only once this has returned `None`.
    ///
    /// # Errors
    /// If the store fails, or if the object has another size or checksum than it was written with.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let chunk = self.chunks.try_next().await;
        let chunk = chunk.map_err(|failure| failure.into_error("read", self.location.clone()))?;
        let Object { bytes, sha256, .. } = &self.expected;
        let problem = if let Some(chunk) = chunk {
            self.bytes += chunk.len() as u64;
            self.digest.update(&chunk);
            if self.bytes <= *bytes {
                return Ok(Some(chunk));
            }
            format!("it has more than the expected {bytes} bytes")
        } else if self.bytes != *bytes {
            format!("it is truncated to {} bytes, expected {bytes}", self.bytes)
        } else {
            let actual = hex::encode(self.digest.clone().finish());
            if actual == *sha256 {
                return Ok(None);
            }
            format!("its {bytes} bytes have the SHA-256 {actual}, expected {sha256}")
        };
        Err(Error::Damaged { location: self.location.clone(), problem })
    }
}
