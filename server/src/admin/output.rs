//! A response that is sent in chunks while it is being formatted.
//!
//! A list of watches can be larger than the free memory, and formatting it can take longer than
//! peers wait for the core. A producer therefore pauses often. It then waits for a slow reader, and
//! lets the event loop run.

use std::fmt::{self, Write as _};

use bytes::Bytes;
use tokio::sync::mpsc;

/// The size at which a chunk is sent. Formatting it takes well under a millisecond.
const CHUNK_BYTES: usize = 32 * 1024;

/// The reader of a response has disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Disconnected;

/// The writing end of a response.
pub(crate) struct Output {
    text: String,
    chunks: mpsc::Sender<Bytes>,
}

impl Output {
    /// Returns an empty response and the receiver of its chunks.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Bytes>) {
        let (chunks, receiver) = mpsc::channel(1);
        (Self { text: String::new(), chunks }, receiver)
    }

    pub(crate) fn push(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Lets `write!` append text without a result to check.
    pub(crate) fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        self.text.write_fmt(text).expect("writing to a String cannot fail");
    }

    /// Sends the text so far if it fills a chunk.
    pub(crate) async fn pause(&mut self) -> Result<(), Disconnected> {
        if self.text.len() >= CHUNK_BYTES {
            self.flush().await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Sends the text so far.
    pub(crate) async fn flush(&mut self) -> Result<(), Disconnected> {
        let chunk = std::mem::take(&mut self.text);
        self.chunks.send(chunk.into()).await.map_err(|_| Disconnected)
    }

    /// Returns a future that completes when the reader has disconnected.
    pub(crate) fn disconnected(&self) -> impl Future<Output = ()> + use<> {
        let chunks = self.chunks.clone();
        async move { chunks.closed().await }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn producer_waits_for_a_reader_that_does_not_read() {
        let (mut output, mut chunks) = Output::new();
        let chunk = "x".repeat(CHUNK_BYTES);
        output.push(&chunk);
        output.pause().await.unwrap();
        output.push(&chunk);
        assert_eq!(output.flush().now_or_never(), None);
        assert_eq!(chunks.recv().await.unwrap(), chunk);
        drop(chunks);
        output.push(&chunk);
        assert_eq!(output.pause().await, Err(Disconnected));
    }
}
