//! The SASL credentials of the peer ports.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use sasl::{Login, Passwords};
use secrecy::zeroize::Zeroizing;

use crate::security::authentication::Authentication;

/// Where the user names and passwords come from.
#[derive(Debug)]
pub(super) enum Logins {
    /// The quorum sections of the JAAS file.
    Jaas(Arc<Authentication>),
    /// The files `username` and `password`, which a standby uses with its source. They are read for
    /// each connection, so a new password needs no restart.
    Directory(PathBuf),
}

impl Logins {
    /// Returns the login with which this server connects.
    pub(super) fn login(&self) -> io::Result<Login> {
        match self {
            Self::Jaas(authentication) => authentication.quorum_login().ok_or_else(|| {
                let reason = "the JAAS file has no login for the quorum";
                io::Error::new(io::ErrorKind::PermissionDenied, reason)
            }),
            Self::Directory(directory) => {
                Ok(Login::new(&read(directory, "username")?, &read(directory, "password")?))
            }
        }
    }

    /// Returns the users as which peers may connect.
    pub(super) fn passwords(&self) -> io::Result<Passwords> {
        match self {
            Self::Jaas(authentication) => Ok(authentication.quorum_passwords()),
            Self::Directory(directory) => {
                let mut passwords = Passwords::default();
                passwords.insert(&read(directory, "username")?, &read(directory, "password")?);
                Ok(passwords)
            }
        }
    }
}

/// Reads a file without the line ending that an editor or `echo` adds.
fn read(directory: &Path, name: &str) -> io::Result<Zeroizing<String>> {
    let path = directory.join(name);
    let text = fs::read_to_string(&path).map(Zeroizing::new).map_err(|error| {
        let reason = format!("source-sasl: failed to read {}: {error}", path.display());
        io::Error::new(io::ErrorKind::PermissionDenied, reason)
    })?;
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}
