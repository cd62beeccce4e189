//! The exit code and the remedy for a storage error.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::process::{getegid, geteuid};
use store::placement::VERSION_DIR;

/// The exit code for failed or damaged storage. The systemd unit does not restart after it.
const EXIT_STORAGE: u8 = 3;

/// The exit code under systemd for an error that a restart may overcome: `EX_TEMPFAIL`.
const EXIT_TEMPORARY: u8 = 75;

/// Returns the exit code for an error that has prevented the start.
#[must_use]
pub fn exit_code_at_start(error: &store::Error) -> u8 {
    if error.is_temporary() { temporary_exit_code() } else { EXIT_STORAGE }
}

/// Logs the error of a running server, and exits. After a failed write, the server cannot know that
/// anything it acknowledges is durable.
pub(super) fn exit(error: &store::Error) -> ! {
    let remedy = remedy(error);
    let code = if remedy.is_some() { EXIT_STORAGE } else { temporary_exit_code() };
    // Even damage is worth a restart, because a member of an ensemble then resyncs.
    tracing::error!(%error, remedy, "failed to write to the data or log directory; exiting");
    std::process::exit(code.into());
}

/// Only systemd gets a code of its own, because scripts expect 3 for every storage error.
fn temporary_exit_code() -> u8 {
    if std::env::var_os("NOTIFY_SOCKET").is_some() { EXIT_TEMPORARY } else { EXIT_STORAGE }
}

/// Returns what an administrator must do if the server lacks a permission. The usual cause is an
/// earlier start as root.
#[must_use]
pub fn remedy(error: &store::Error) -> Option<String> {
    let store::Error::Io { path, source, .. } = error else { return None };
    if source.kind() != ErrorKind::PermissionDenied {
        return None;
    }
    let path = std::path::absolute(path).ok()?;
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    // Only `dataDir` or `dataLogDir` is safe to change with all its contents.
    let home = path.ancestors().find(|it| it.ends_with(VERSION_DIR)).and_then(Path::parent);
    let action = match home.map(|home| (home.display(), home.metadata())) {
        Some((home, Ok(_))) if is_owned_by(&path, user) => format!("Run `chmod -R u+rwX {home}`"),
        Some((home, Ok(_))) => format!("As root, run `chown -R {user}:{group} {home}`"),
        Some((home, Err(error))) if error.kind() == ErrorKind::NotFound => {
            format!("As root, run `mkdir -p {home} && chown {user}:{group} {home}`")
        }
        _ => "Let that user enter and own dataDir and dataLogDir, with chmod and chown".to_owned(),
    };
    Some(format!("The server runs as user {user}. {action}"))
}

/// Whether `user` owns `path`, or else the nearest directory above it that exists.
fn is_owned_by(path: &Path, user: u32) -> bool {
    path.ancestors().find_map(|it| it.metadata().ok()).is_some_and(|it| it.uid() == user)
}
