//! The `zab-ensemble` file, which holds the id of the ensemble that the data belongs to. An
//! ensemble generates its id once all of its voters have connected.
//!
//! A server without an id is admitted by any ensemble and gets the id from its leader. Losing the
//! file is therefore harmless, and an administrator removes it to move data to another ensemble on
//! purpose.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::checksummed_line;

pub(crate) const NAME: &str = "zab-ensemble";

/// The globally unique id of an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnsembleId(pub u128);

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for EnsembleId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> std::result::Result<Self, ParseIntError> {
        u128::from_str_radix(text, 16).map(Self)
    }
}

pub(crate) fn read(files: &Files) -> Result<Option<EnsembleId>> {
    let Some(bytes) = files.read_small(Dir::Data, NAME)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let id = text.lines().next().and_then(|line| line.parse().ok());
    match id.filter(|id| text == contents(*id)) {
        Some(id) => Ok(Some(id)),
        None => Err(Error::Corrupt {
            path: files.path(Dir::Data, NAME),
            offset: 0,
            what: format!(
                "the file contains {text:?}, expected an ensemble id and its checksum. \
                 `zab repair zoo.cfg` removes the file, and the server gets the id from its leader"
            ),
        }),
    }
}

pub(crate) fn write(files: &Files, id: EnsembleId) -> Result<()> {
    files.replace(Dir::Data, NAME, contents(id).as_bytes())
}

/// Returns the file's contents: the id, and a checksum line as in the epoch files.
fn contents(id: EnsembleId) -> String {
    checksummed_line::contents(NAME, &id.to_string())
}
