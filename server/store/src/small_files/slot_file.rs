//! A file that stores one line and is updated in place. An update needs no free space, so it works
//! on a full volume, and it costs no more than a log sync.
//!
//! The file has two slots, which are written alternately with a sequence number. A crash during a
//! write therefore leaves the previous line intact.

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::checksummed_line;

const SLOT_BYTES: usize = 64;

/// Returns the newest line, or `None` if the file is missing or empty.
///
/// # Errors
/// `Corrupt` if neither slot holds a valid line.
pub(crate) fn read(files: &Files, dir: Dir, name: &str) -> Result<Option<String>> {
    Ok(newest(files, dir, name)?.map(|(_, line)| line))
}

/// Durably replaces the line.
pub(crate) fn write(files: &Files, dir: Dir, name: &str, line: &str) -> Result<()> {
    let count = newest(files, dir, name)?.map_or(0, |(count, _)| count + 1);
    let mut bytes = checksummed_line::contents(name, &format!("{count} {line}")).into_bytes();
    assert!(bytes.len() <= SLOT_BYTES, "the line must fit in a slot: {line:?}");
    bytes.resize(SLOT_BYTES, b'\n');
    if count == 0 {
        bytes.resize(2 * SLOT_BYTES, b'\n');
        return files.replace(dir, name, &bytes);
    }
    match files.update(dir, name, (count % 2) as usize * SLOT_BYTES, &bytes) {
        // A cleanup script has deleted the file since it was read.
        Err(error) if error.is_not_found() => write(files, dir, name, line),
        updated => updated,
    }
}

/// Rewrites and syncs the file's current contents. After a failed sync, the kernel may serve
/// unwritten pages and consider them clean.
pub(crate) fn rewrite(files: &Files, dir: Dir, name: &str) -> Result<()> {
    files.read_small(dir, name)?.map_or(Ok(()), |bytes| files.update(dir, name, 0, &bytes))
}

fn newest(files: &Files, dir: Dir, name: &str) -> Result<Option<(u64, String)>> {
    let bytes = files.read_small(dir, name)?.unwrap_or_default();
    if bytes.is_empty() {
        return Ok(None);
    }
    let parse = |slot: &[u8]| {
        let text = format!("{}\n", str::from_utf8(slot).ok()?.trim_end_matches('\n'));
        let (count, line) = checksummed_line::line(name, &text)?.split_once(' ')?;
        Some((count.parse().ok()?, line.to_owned()))
    };
    let newest = bytes.chunks(SLOT_BYTES).filter_map(parse).max();
    newest.map(Some).ok_or_else(|| Error::Corrupt {
        path: files.path(dir, name),
        offset: 0,
        what: format!(
            "the file contains {:?}, expected a line and its checksum",
            String::from_utf8_lossy(&bytes)
        ),
    })
}
