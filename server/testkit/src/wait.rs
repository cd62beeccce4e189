//! Polls for a condition with a timeout. The timeout error includes the last failure.

use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The timeout for any wait on a server. It is far above the normal duration, to allow for a JVM on
/// a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The interval for checks that run a command, such as kubectl.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval for cheap checks.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Calls `check` once per second until it returns a value. An error from `check` is retried too.
///
/// # Errors
/// Fails after `timeout`, with `what` and the last error of `check`.
pub fn wait_for<T>(
    timeout: Duration,
    what: &str,
    check: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll(timeout, POLL_INTERVAL, what, check)
}

/// Like [`wait_for`], but calls `check` every 30 ms. Use it for cheap checks.
///
/// # Errors
/// As [`wait_for`].
pub fn poll_for<T>(
    timeout: Duration,
    what: &str,
    check: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll(timeout, FAST_POLL_INTERVAL, what, check)
}

/// Waits for a connection, whose reads then wait for at most [`TIMEOUT`]. It leaves `listener`
/// nonblocking.
///
/// # Errors
/// Fails after [`TIMEOUT`].
pub fn accept(listener: &TcpListener) -> Result<TcpStream> {
    listener.set_nonblocking(true)?;
    let what = format!("a connection to {}", listener.local_addr()?);
    let stream = poll_for(TIMEOUT, &what, || Ok(Some(listener.accept()?.0)))?;
    // On macOS, a connection inherits the mode of its listener.
    stream.set_nonblocking(false).and(stream.set_read_timeout(Some(TIMEOUT)))?;
    Ok(stream)
}

fn poll<T>(
    timeout: Duration,
    interval: Duration,
    what: &str,
    mut check: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = Instant::now();
    let mut last = String::from("the condition was never met");
    while start.elapsed() < timeout {
        match check() {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => {}
            Err(error) => last = format!("{error:#}"),
        }
        thread::sleep(interval);
    }
    bail!("timed out after {} s waiting for {what}: {last}", timeout.as_secs())
}
