//! The `zab-session-key` file, which holds the key of the ensemble's session passwords and their
//! mode. Only its owner can read it. The store treats its one line as opaque.

use secrecy::{ExposeSecret as _, SecretString};

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::checksummed_line;

pub(crate) const NAME: &str = "zab-session-key";

pub(crate) fn read(files: &Files) -> Result<Option<SecretString>> {
    let Some(bytes) = files.read_small(Dir::Data, NAME)? else {
        return Ok(None);
    };
    match checksummed_line::line(NAME, &String::from_utf8_lossy(&bytes)) {
        Some(line) => Ok(Some(line.into())),
        None => Err(Error::Corrupt {
            path: files.path(Dir::Data, NAME),
            offset: 0,
            what: "expected the session key and its checksum. `zab repair zoo.cfg` removes the file. A \
                   member then gets the key from the other members, and a standalone server's \
                   sessions expire"
                .to_owned(),
        }),
    }
}

pub(crate) fn write(files: &Files, line: &SecretString) -> Result<()> {
    let contents = checksummed_line::contents(NAME, line.expose_secret());
    files.replace_private(Dir::Data, NAME, contents.as_bytes())
}
