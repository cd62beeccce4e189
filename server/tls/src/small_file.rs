//! Reads the files that hold settings and credentials. A path that names the wrong file, such as a
//! log or `/dev/zero`, must not exhaust the memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for settings and passwords. Real files have a few kilobytes.
pub const BYTES_MAX: u64 = 1 << 20;

/// The limit for files that grow with the number of users or CAs.
const CREDENTIALS_BYTES_MAX: u64 = 16 << 20;

/// Most secrets fit, so that no growing buffer leaves a copy of them behind.
const INITIAL_BYTES: usize = 16 << 10;

/// Reads a file with settings or a password. It may be a pipe.
///
/// # Errors
/// If the file is unreadable or too large.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(File::open(path)?, BYTES_MAX)
}

/// Like [`read`], for UTF-8.
///
/// # Errors
/// If the file is unreadable, too large or not UTF-8.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8"))
}

/// Like [`read`], with the higher limit for a key store, a CA bundle, a JAAS file or a keytab.
///
/// # Errors
/// If the file is unreadable or too large.
pub fn read_credentials(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(File::open(path)?, CREDENTIALS_BYTES_MAX)
}

/// Reads `input` to its end.
///
/// # Errors
/// Those of `input`, and `FileTooLarge` as soon as it has more than `bytes_max`.
pub fn read_at_most(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(INITIAL_BYTES);
    if input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)? as u64 > bytes_max {
        let problem = format!("it is larger than the limit of {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}
