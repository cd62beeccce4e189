//! Rate-limits the log, so that clients and peers cannot flood it.
//!
//! A remote party can trigger the same line repeatedly, for example with connections that are
//! refused. Each call site may therefore log a fixed number of lines per window. Further lines are
//! counted, and the count is logged after the window ends. The limit applies to every call site
//! automatically, except to the audit log and at the debug and trace levels.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The `tracing` target of the audit log, which must be complete.
pub(crate) const AUDIT_TARGET: &str = "audit";

/// The length of a rate-limit window.
const WINDOW: Duration = Duration::from_secs(10);
/// The maximum number of lines per call site and window. This is enough to identify the problem and
/// its source.
const LINES_MAX: u64 = 100;

/// The line count of one call site in its current window.
#[derive(Debug)]
struct CallSite {
    file: &'static str,
    line: u32,
    since: Instant,
    lines: u64,
}

/// A `tracing` layer that suppresses lines beyond the limit. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct LogLimit(Arc<Mutex<HashMap<Identifier, CallSite>>>);

impl LogLimit {
    /// Starts a thread that periodically logs how many lines were suppressed.
    pub fn start_reporting(&self) {
        let limit = self.clone();
        let report = move || loop {
            thread::sleep(WINDOW);
            limit.report_suppressed(Instant::now());
        };
        thread::Builder::new()
            .name("log-limit".to_owned())
            .spawn(report)
            .expect("failed to spawn a thread");
    }

    /// Logs the suppressed counts of the windows that have ended by `now`, and resets those
    /// windows.
    fn report_suppressed(&self, now: Instant) {
        let mut over = Vec::new();
        self.0.lock().retain(|_, site| {
            let is_over = now.saturating_duration_since(site.since) >= WINDOW;
            if is_over && site.lines > LINES_MAX {
                over.push((site.file, site.line, site.lines - LINES_MAX));
            }
            !is_over
        });
        over.sort_unstable();
        for (file, line, left_out) in over {
            tracing::warn!(
                left_out,
                file,
                line,
                "suppressed repeated log lines from this source location"
            );
        }
    }

    fn admit(&self, metadata: &'static Metadata<'static>, now: Instant) -> bool {
        let mut sites = self.0.lock();
        let site = sites.entry(metadata.callsite()).or_insert_with(|| CallSite {
            file: metadata.file().unwrap_or("unknown"),
            line: metadata.line().unwrap_or(0),
            since: now,
            lines: 0,
        });
        site.lines += 1;
        site.lines <= LINES_MAX
    }
}

impl<S: Subscriber> Layer<S> for LogLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        *metadata.level() > Level::INFO
            || metadata.target() == AUDIT_TARGET
            || self.admit(metadata, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Lines {
        fn take(&self) -> Vec<String> {
            let bytes = std::mem::take(&mut *self.0.lock());
            String::from_utf8(bytes).unwrap().lines().map(str::to_owned).collect()
        }
    }

    fn refuse(count: usize) {
        for number in 0..count {
            tracing::warn!(number, "client connection refused");
        }
    }

    #[test]
    fn audit_lines_are_never_suppressed() {
        let lines = Lines::default();
        let writer = lines.clone();
        let layer = tracing_subscriber::fmt::layer().with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(LogLimit::default()).with(layer);
        tracing::subscriber::with_default(subscriber, || {
            (0..500).for_each(|_| tracing::info!(target: AUDIT_TARGET, "a=b\tc=d"));
        });
        assert_eq!(lines.take().iter().filter(|line| line.ends_with("a=b\tc=d")).count(), 500);
    }

    #[test]
    fn excess_log_lines_are_suppressed_and_counted() {
        let (lines, limit) = (Lines::default(), LogLimit::default());
        let writer = lines.clone();
        let layer = tracing_subscriber::fmt::layer().with_ansi(false);
        let layer = layer.with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(limit.clone()).with(layer);
        tracing::subscriber::with_default(subscriber, || {
            refuse(10_000);
            tracing::info!("something else");
            let logged = lines.take();
            assert_eq!(logged.len(), 101, "expected 100 repeated lines and one other line");
            assert!(logged[100].contains("something else"));

            limit.report_suppressed(Instant::now());
            assert!(lines.take().is_empty(), "the window has not ended");
            limit.report_suppressed(Instant::now() + WINDOW);
            let reported = lines.take();
            assert_eq!(reported.len(), 1, "{reported:?}");
            assert!(
                reported[0].contains("left_out=9900") && reported[0].contains("log_limit.rs"),
                "{reported:?}"
            );

            refuse(1);
            assert_eq!(lines.take().len(), 1, "a new window has started");
        });
    }
}
