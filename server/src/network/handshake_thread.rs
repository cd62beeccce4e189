//! A thread for TLS handshakes, so that their public-key operations never delay the core.
//!
//! Sockets stay registered with the core's runtime, which wakes this thread when they are ready.

use std::convert::Infallible;
use std::io;
use std::thread;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// A handle to the thread. Dropping it ends the thread.
#[derive(Debug)]
pub struct HandshakeThread {
    runtime: Handle,
    _keep_running: oneshot::Sender<Infallible>,
}

impl HandshakeThread {
    /// Starts the thread, which is called `name`.
    ///
    /// # Errors
    /// If the thread cannot be created.
    pub fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().build()?;
        let (keep_running, stopped) = oneshot::channel();
        let handle = runtime.handle().clone();
        let run = move || drop(runtime.block_on(stopped));
        thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { runtime: handle, _keep_running: keep_running })
    }

    /// Runs `handshake` on the thread. Dropping the returned future cancels it.
    ///
    /// # Errors
    /// The error of `handshake`.
    pub async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        // A set aborts its tasks when it is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(handshake, &self.runtime);
        task.join_next().await.expect("the set has a task")?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn handshake_runs_on_its_own_thread() {
        let name = async { Ok(thread::current().name().map(str::to_owned)) };
        let name = HandshakeThread::start("handshake").unwrap().run(name).await.unwrap();
        assert_eq!(name.as_deref(), Some("handshake"));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn abandoned_handshake_is_dropped() {
        let thread = HandshakeThread::start("handshake").unwrap();
        let (socket, closed) = oneshot::channel::<()>();
        let endless = thread.run(async move {
            let _socket = socket;
            std::future::pending::<io::Result<()>>().await
        });
        assert!(futures::future::poll_immediate(endless).await.is_none());
        closed.await.unwrap_err();
    }
}
