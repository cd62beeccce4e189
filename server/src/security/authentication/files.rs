//! Reads files and detects later changes to them.

use std::io;
use std::path::{Path, PathBuf};

use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret as _, SecretSlice};
use tls::small_file;

/// The files that have been read, each with its contents unless it was unreadable.
///
/// Contents are compared, because Kubernetes updates a mounted Secret by swapping a symbolic link.
#[derive(Debug, Default)]
pub(super) struct Files(Vec<(PathBuf, Option<SecretSlice<u8>>)>);

impl Files {
    pub(super) fn read(&mut self, path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
        let contents = small_file::read_credentials(path).map(Zeroizing::new);
        self.0.push((path.to_owned(), contents.as_ref().ok().map(|it| it.to_vec().into())));
        contents
    }

    pub(super) fn have_changed(&self) -> bool {
        self.0.iter().any(|(path, known)| {
            let current = small_file::read_credentials(path).ok().map(Zeroizing::new);
            current.as_ref().map(|it| it.as_slice()) != known.as_ref().map(|it| it.expose_secret())
        })
    }
}
