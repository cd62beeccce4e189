//! Writes an object of unknown size, with one part in memory.

use std::sync::Arc;

use ring::digest::{Context, SHA256};

use super::backend::{Backend, Failure, Parts};
use crate::error::Result;
use crate::layout::Object;

/// S3 requires at least 5 MiB, and some compatible stores require equal parts. With the limit of
/// 10,000 parts, an object can have 78 GiB.
const PART_BYTES: usize = 8 * 1024 * 1024;

/// An object that is being written. It becomes visible in [`Self::finish`].
pub struct Upload {
    backend: Arc<dyn Backend>,
    key: String,
    location: String,
    /// `None` until the first part is full, because a small object needs only one request.
    parts: Option<Box<dyn Parts>>,
    pending: Vec<u8>,
    bytes: u64,
    digest: Context,
}

impl Upload {
    pub(super) fn new(backend: Arc<dyn Backend>, key: String, location: String) -> Self {
        let digest = Context::new(&SHA256);
        Self { backend, key, location, parts: None, pending: Vec::new(), bytes: 0, digest }
    }

    /// Appends `data`.
    ///
    /// # Errors
    /// If the store fails. Call [`Self::abort`] then.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<()> {
        self.bytes += data.len() as u64;
        self.digest.update(data);
        while !data.is_empty() {
            if self.pending.len() == PART_BYTES {
                let sent = self.send_part().await;
                sent.map_err(|failure| failure.into_error("write", self.location.clone()))?;
            }
            let (start, rest) = data.split_at(data.len().min(PART_BYTES - self.pending.len()));
            self.pending.reserve_exact(PART_BYTES - self.pending.len());
            self.pending.extend_from_slice(start);
            data = rest;
        }
        Ok(())
    }

    async fn send_part(&mut self) -> std::result::Result<(), Failure> {
        let part = std::mem::take(&mut self.pending).into();
        match &mut self.parts {
            Some(parts) => parts.append(part).await?,
            None => self.parts = Some(self.backend.start_upload(&self.key, part).await?),
        }
        Ok(())
    }

    /// Makes the object visible and durable.
    ///
    /// # Errors
    /// If the store fails. Call [`Self::abort`] then.
    pub async fn finish(&mut self) -> Result<Object> {
        let rest = std::mem::take(&mut self.pending).into();
        let written = match &mut self.parts {
            Some(parts) => match parts.append(rest).await {
                Ok(()) => parts.complete().await,
                failed => failed,
            },
            None => self.backend.put(&self.key, rest).await,
        };
        written.map_err(|failure| failure.into_error("write", self.location.clone()))?;
        let sha256 = hex::encode(self.digest.clone().finish());
        Ok(Object { key: self.key.clone(), bytes: self.bytes, sha256 })
    }

    /// Asks the store to discard the parts. A failure is ignored: it usually has the same cause as
    /// the failure of the upload.
    pub async fn abort(mut self) {
        if let Some(parts) = &mut self.parts {
            let _ = parts.abort().await;
        }
    }
}
