//! Polls for a condition with a timeout. The timeout error includes the last failure.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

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
