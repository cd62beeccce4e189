//! The `zab-standby` file, which records that the data was copied from a source ensemble, and how
//! far its promotion has come.

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::checksummed_line;

pub(crate) const NAME: &str = "zab-standby";

/// The state of data that comes from a source ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandbyState {
    /// The server may follow the source.
    Following,
    /// The server has reported its final history for this attempt to promote the standby.
    Detached(u32),
    /// The data belongs to the promoted ensemble.
    Promoted,
}

pub(crate) fn read(files: &Files) -> Result<Option<StandbyState>> {
    let Some(bytes) = files.read_small(Dir::Data, NAME)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    parse(&text).map(Some).ok_or_else(|| Error::Corrupt {
        path: files.path(Dir::Data, NAME),
        offset: 0,
        what: format!(
            "the file contains {text:?}, expected the state of a standby and its checksum. After a \
             promotion, remove the file. Before it, empty the data directories, so that the \
             server copies the source again"
        ),
    })
}

pub(crate) fn write(files: &Files, state: StandbyState) -> Result<()> {
    files.replace(Dir::Data, NAME, contents(state).as_bytes())
}

fn contents(state: StandbyState) -> String {
    let line = match state {
        StandbyState::Following => "following".to_owned(),
        StandbyState::Detached(attempt) => format!("detached attempt={attempt}"),
        StandbyState::Promoted => "promoted".to_owned(),
    };
    checksummed_line::contents(NAME, &line)
}

fn parse(text: &str) -> Option<StandbyState> {
    match checksummed_line::line(NAME, text)? {
        "following" => Some(StandbyState::Following),
        "promoted" => Some(StandbyState::Promoted),
        line => line.strip_prefix("detached attempt=")?.parse().ok().map(StandbyState::Detached),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_states_keep_their_format() {
        for (state, stored) in [
            (StandbyState::Following, "following\nadler32 59df0851\n"),
            (StandbyState::Detached(12), "detached attempt=12\nadler32 bce20b71\n"),
            (StandbyState::Promoted, "promoted\nadler32 51ef07ea\n"),
        ] {
            assert_eq!(contents(state), stored);
            assert_eq!(parse(stored), Some(state));
            assert_eq!(parse(&stored.replacen('o', "0", 1).replace("=12", "=13")), None);
        }
    }
}
