//! The two epoch files, `acceptedEpoch` and `currentEpoch`.
//!
//! Apache ZooKeeper writes only a decimal number. A corrupted digit then reads as another valid
//! epoch, so the server forgets a promise or believes in one that it never made. zab-server adds a
//! checksum line to detect this.

use zab::{Epoch, Epochs};

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::checksummed_line;

pub(crate) const ACCEPTED: &str = "acceptedEpoch";
pub(crate) const CURRENT: &str = "currentEpoch";

/// Reads and validates both files without changing them. A missing file counts as `default`, the
/// epoch of the last zxid. This matches Apache ZooKeeper, where a standalone server never writes
/// these files.
pub(crate) fn read(files: &Files, default: Epoch) -> Result<Epochs> {
    let accepted = read_one(files, ACCEPTED)?;
    let current = read_one(files, CURRENT)?;
    if let (None, Some(current)) = (accepted, current)
        && current > Epoch(0)
    {
        return Err(Error::NeedsRepair {
            path: files.path(Dir::Data, ACCEPTED),
            what: format!(
                "the file is missing, but {CURRENT} is {current}. This server may have accepted a \
                 later epoch, and could break that promise by following an older leader"
            ),
        });
    }
    let epochs =
        Epochs { accepted: accepted.unwrap_or(default), current: current.unwrap_or(default) };
    if epochs.accepted < epochs.current {
        return Err(Error::NeedsRepair {
            path: files.path(Dir::Data, ACCEPTED),
            what: format!(
                "the accepted epoch is {} but the current epoch {} (from {}) is later, although a \
                 server always accepts an epoch before it adopts it",
                epochs.accepted,
                epochs.current,
                if current.is_some() { CURRENT } else { "the log" },
            ),
        });
    }
    if default > epochs.accepted {
        return Err(Error::NeedsRepair {
            path: files.path(Dir::Data, ACCEPTED),
            what: format!(
                "the accepted epoch is {} but the log ends in epoch {default}, although a server \
                 always accepts an epoch before it logs transactions in it",
                epochs.accepted,
            ),
        });
    }
    Ok(epochs)
}

/// Refuses an accepted epoch that every leader would reject. Two such servers would elect each
/// other and use up the remaining epochs.
pub(crate) fn check_promise(files: &Files, epochs: Epochs) -> Result<()> {
    if !epochs.is_promise_implausible() {
        return Ok(());
    }
    let Epochs { accepted, current } = epochs;
    Err(Error::NeedsRepair {
        path: files.path(Dir::Data, ACCEPTED),
        what: format!("accepted epoch {accepted} is implausibly far ahead of {CURRENT} {current}"),
    })
}

/// Whether both files exist and have valid checksums. If so, Apache ZooKeeper has not entered an
/// epoch in this directory since zab-server wrote them.
pub(crate) fn have_checksums(files: &Files) -> Result<bool> {
    for name in [ACCEPTED, CURRENT] {
        let bytes = files.read_small(Dir::Data, name)?.unwrap_or_default();
        if checksummed_line::line(name, &String::from_utf8_lossy(&bytes)).is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Rewrites both files with `epochs` if either is missing or has no checksum. The history that
/// `epochs` was derived from must be durable.
pub(crate) fn add_checksums(files: &Files, epochs: Epochs) -> Result<()> {
    if !have_checksums(files)? {
        write(files, ACCEPTED, epochs.accepted)?;
        write(files, CURRENT, epochs.current)?;
    }
    Ok(())
}

/// Writes the epochs that changed. `accepted` is written first, so that accepted ≥ current always
/// holds on disk.
pub(crate) fn save(files: &Files, old: Epochs, new: Epochs) -> Result<()> {
    assert!(
        new.accepted >= new.current && new.accepted >= old.accepted && new.current >= old.current,
        "epochs must not decrease, and current must not exceed accepted: {old:?} to {new:?}"
    );
    if new.accepted != old.accepted {
        write(files, ACCEPTED, new.accepted)?;
    }
    if new.current != old.current {
        write(files, CURRENT, new.current)?;
    }
    Ok(())
}

fn write(files: &Files, name: &str, epoch: Epoch) -> Result<()> {
    files.replace(Dir::Data, name, checksummed_line::contents(name, &epoch.to_string()).as_bytes())
}

/// Reads one epoch file. Returns `None` if it is missing.
pub(crate) fn read_one(files: &Files, name: &str) -> Result<Option<Epoch>> {
    let Some(bytes) = files.read_small(Dir::Data, name)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let corrupt = |what| Error::Corrupt { path: files.path(Dir::Data, name), offset: 0, what };
    let line = text.lines().next().unwrap_or_default();
    let Ok(epoch) = line.parse().map(Epoch) else {
        return Err(corrupt(format!(
            "the file contains {text:?}, expected an epoch as a decimal number"
        )));
    };
    // A file from Apache ZooKeeper has only the number, with an optional newline.
    let expected = checksummed_line::contents(name, &epoch.to_string());
    if text.trim_end() != line && text != expected {
        return Err(corrupt(format!(
            "the file contains {text:?}, expected {expected:?} for epoch {epoch}"
        )));
    }
    Ok(Some(epoch))
}
