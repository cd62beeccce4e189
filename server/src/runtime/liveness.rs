//! Tracks whether the server's threads make progress, for `/livez`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Measures how long a thread has been working on a task that should be short. Another thread reads
/// it.
#[derive(Debug, Default)]
pub struct TaskTimer(Mutex<Option<Instant>>);

impl TaskTimer {
    /// Starts the timer unless it is already running.
    pub fn begin(&self) {
        self.0.lock().get_or_insert_with(Instant::now);
    }

    /// Stops the timer, because the thread has made progress.
    pub fn end(&self) {
        *self.0.lock() = None;
    }

    /// Returns the duration of the current task, or zero if there is none.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A lack of progress in one component.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stall {
    /// A description that can be followed by a duration, such as "for 3 s".
    pub what: String,
    /// The time without progress.
    pub duration: Duration,
}

/// The time at which the core's event loop last showed progress, for `/livez`.
#[derive(Clone, Debug)]
pub struct Heartbeat(Rc<Cell<Instant>>);

impl Heartbeat {
    /// Creates a heartbeat whose last beat is now.
    #[must_use]
    pub fn new() -> Self {
        Self(Rc::new(Cell::new(Instant::now())))
    }

    /// Records that the event loop is running.
    pub fn beat(&self) {
        self.0.set(Instant::now());
    }

    /// Returns the time since the last beat.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.0.get().elapsed()
    }
}

impl Default for Heartbeat {
    fn default() -> Self {
        Self::new()
    }
}
