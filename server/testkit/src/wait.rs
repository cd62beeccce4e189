//! Waits that have a limit, and that say what they waited for.

use std::io::{self, Write as _};
use std::net::{TcpListener, TcpStream};
use std::panic::Location;
use std::process::{Command, Output};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The timeout for any wait on a server. It is far above the normal duration, to allow for a JVM on
/// a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of [`limit`]. It ends other tests too, so only a wait that hangs may reach it.
/// It is below nextest's five minutes, whose message would not say what the test waited for.
const HANG_TIMEOUT: Duration = Duration::from_secs(240);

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

/// Fails the whole process unless the result is dropped within four minutes. It is for waits that
/// cannot be polled, such as a read from a pipe, and also works while Tokio's clock is paused.
#[must_use]
#[track_caller]
pub fn limit(what: &str) -> Sender<()> {
    let (test, place) = (thread::current(), Location::caller());
    let message = format!("{:?} timed out at {place} waiting for {what}", test.name());
    let (guard, dropped) = channel();
    thread::spawn(move || {
        if dropped.recv_timeout(HANG_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            // The test harness would capture `eprintln!`, and never show it.
            let _ = writeln!(io::stderr(), "{message}");
            std::process::exit(101);
        }
    });
    guard
}

/// Runs `future` on a new single-threaded runtime, under a [`limit`].
#[track_caller]
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _limit = limit("an async block");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime starts").block_on(future)
}

/// Runs a command under a [`limit`].
pub trait InTime {
    /// Like [`Command::output`].
    fn output_in_time(&mut self) -> io::Result<Output>;
}

impl InTime for Command {
    fn output_in_time(&mut self) -> io::Result<Output> {
        let _limit = limit(&format!("{self:?}"));
        self.output()
    }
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
