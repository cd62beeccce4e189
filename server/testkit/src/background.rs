//! A Tokio runtime on its own thread, so that its tasks keep running while a test blocks.

use anyhow::Result;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The runtime and its thread. Dropping it cancels all tasks.
#[derive(Debug)]
pub struct Background {
    runtime: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Background {
    /// Starts the thread.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub fn new() -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            // Returns when the sender is dropped.
            let _ = runtime.block_on(stopped);
        });
        Ok(Self { runtime: handle, stop: Some(stop), thread: Some(thread) })
    }

    /// Returns the handle for spawning tasks.
    #[must_use]
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // The thread only drives the runtime, so it does not panic.
            let _ = thread.join();
        }
    }
}
