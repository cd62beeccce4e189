//! The `zab-members` file, which holds the last known membership: the current configuration and the
//! proposed one, if any.
//!
//! A server that has lost this file recovers both from its log. That is only possible until a
//! snapshot replaces those log records.

use bytes::Bytes;

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;

pub(crate) const NAME: &str = "zab-members";

/// The persisted configurations. The store treats their text as opaque.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedMembers {
    /// The current configuration.
    pub current: Bytes,
    /// The configuration that has been proposed but not committed.
    pub next: Option<Bytes>,
}

pub(crate) fn read(files: &Files) -> Result<Option<SavedMembers>> {
    let Some(bytes) = files.read_small(Dir::Data, NAME)? else {
        return Ok(None);
    };
    match parse(&bytes) {
        Some(members) => Ok(Some(members)),
        None => Err(Error::Corrupt {
            path: files.path(Dir::Data, NAME),
            offset: 0,
            what:
                "expected the ensemble configurations and their checksum. `zab repair zoo.cfg` removes the \
                 file, and the server takes the membership from its configuration and its log"
                    .to_owned(),
        }),
    }
}

pub(crate) fn write(files: &Files, members: &SavedMembers) -> Result<()> {
    files.replace(Dir::Data, NAME, &contents(members))
}

/// Returns the file's contents: a line with the lengths of both texts, the texts, and a checksum
/// over all of that.
fn contents(members: &SavedMembers) -> Vec<u8> {
    let next = members.next.as_ref();
    let next_len = next.map_or_else(|| "-".to_owned(), |next| next.len().to_string());
    let mut all = format!("{} {next_len}\n", members.current.len()).into_bytes();
    all.extend_from_slice(&members.current);
    all.extend(next.into_iter().flatten());
    let checksum = simd_adler32::adler32(&all.as_slice());
    all.extend_from_slice(format!("\nadler32 {checksum:08x}\n").as_bytes());
    all
}

pub(crate) fn parse(bytes: &[u8]) -> Option<SavedMembers> {
    let line_end = bytes.iter().position(|byte| *byte == b'\n')?;
    let line = std::str::from_utf8(&bytes[..line_end]).ok()?;
    let (current_len, next_len) = line.split_once(' ')?;
    let texts = &bytes[line_end + 1..];
    let (current, rest) = texts.split_at_checked(current_len.parse().ok()?)?;
    let next = match next_len {
        "-" => None,
        length => Some(Bytes::copy_from_slice(rest.get(..length.parse().ok()?)?)),
    };
    let members = SavedMembers { current: Bytes::copy_from_slice(current), next };
    (contents(&members) == bytes).then_some(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_file_round_trips_and_detects_any_corruption() {
        let current = Bytes::from_static(b"server.1=a:1:2\nversion=0");
        for next in [None, Some(Bytes::new()), Some(Bytes::from_static(b"server.2=b:1:2"))] {
            let members = SavedMembers { current: current.clone(), next };
            let written = contents(&members);
            assert_eq!(parse(&written).as_ref(), Some(&members));
            for at in 0..written.len() {
                let mut damaged = written.clone();
                damaged[at] ^= 1;
                assert_eq!(parse(&damaged), None, "byte {at}");
                assert_eq!(parse(&written[..at]), None, "truncated at {at}");
            }
        }
    }
}
