//! Waits for the signals that request a shutdown, and ignores SIGHUP in a service.

use std::io::{self, IsTerminal as _};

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

/// Makes a server without a terminal survive SIGHUP. Must be called within a Tokio runtime.
///
/// Administrators and log rotation send it to request a reload, and systemd does not restart a
/// service that it has killed. With a terminal, it keeps its meaning: the terminal is closed.
///
/// # Errors
/// If the handler cannot be installed.
pub fn ignore_hangups() -> io::Result<()> {
    if io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal() {
        return Ok(());
    }
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!("ignoring SIGHUP; restart the server to apply a changed configuration");
        }
    });
    Ok(())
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
