//! Waits for the signals that request a shutdown.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Listens for SIGTERM and SIGINT. Before this is created, either signal kills the process
/// immediately.
#[derive(Debug)]
pub struct Shutdown {
    terminate: Signal,
    interrupt: Signal,
}

impl Shutdown {
    /// Installs handlers for both signals. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// If a handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal and returns its name. Callers treat a second signal as a request
    /// to skip the graceful shutdown.
    pub async fn requested(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn signal_is_reported_and_does_not_kill_the_process() {
        let mut shutdown = Shutdown::listen().unwrap();
        let own = std::process::id().to_string();
        for (name, option) in [("SIGTERM", "-TERM"), ("SIGINT", "-INT")] {
            assert!(Command::new("kill").args([option, &own]).status().unwrap().success());
            assert_eq!(shutdown.requested().await, name);
        }
    }
}
