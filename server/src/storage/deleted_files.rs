//! Checks regularly that no other program has deleted a file that the server needs, and reports
//! what the store has restored.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use replica::Input;
use store::{DeletedFiles, Maintenance};
use tokio::sync::mpsc::UnboundedSender;

/// A crash within this time after a deletion finds the files missing. A check lists three
/// directories.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The pause after a file could not be restored. Each failure costs a snapshot.
const RETRY_AFTER: Duration = Duration::from_secs(60);

const ADVICE: &str = "Remove the cleanup job that deletes them. The server purges its old files \
    itself, and autopurge.snapRetainCount sets how many it keeps";

/// The regular check of one store.
#[derive(Debug)]
pub(super) struct FileCheck {
    files: Maintenance,
    core: UnboundedSender<Input>,
    next: Instant,
    has_links: bool,
}

impl FileCheck {
    pub(super) fn new(files: Maintenance, core: UnboundedSender<Input>) -> Self {
        Self { files, core, next: Instant::now(), has_links: true }
    }

    pub(super) fn run_if_due(&mut self) {
        if Instant::now() < self.next {
            return;
        }
        let is_complete = restore(&self.files);
        self.next = Instant::now() + if is_complete { CHECK_EVERY } else { RETRY_AFTER };
        if !is_complete {
            // A snapshot makes the older files unnecessary. The send fails only during shutdown.
            let _ = self.core.send(Input::TakeSnapshot);
        }
        if self.has_links
            && let Err(error) = self.files.add_missing_links()
        {
            self.has_links = false;
            tracing::warn!(
                %error,
                "failed to create hard links to the log files, so a script that deletes old log \
                 files while the server is stopped can destroy data. Run no such script: the \
                 server purges its files itself, as autopurge.snapRetainCount says"
            );
        }
    }
}

/// Restores the missing files, and logs them. Returns whether none is missing now.
pub(super) fn restore(files: &Maintenance) -> bool {
    let DeletedFiles { restored, failure } = files.restore_deleted();
    log_restored(&restored);
    if let Some(error) = &failure {
        tracing::error!(
            %error,
            "failed to check or restore the files that the next start needs. Keep the server \
             running until it has written a snapshot. If they were deleted: {ADVICE}"
        );
    }
    failure.is_none()
}

/// Logs the files that were deleted and are back, if there are any.
pub(crate) fn log_restored(files: &[PathBuf]) {
    if !files.is_empty() {
        tracing::error!(
            ?files,
            "another program has deleted files that the server needs. The server has restored \
             them. {ADVICE}"
        );
    }
}
