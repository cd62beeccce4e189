//! The SASL credentials of the peer ports.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sasl::{Login, Progress};
use secrecy::zeroize::Zeroizing;

use crate::peers::refusal::Refusal;
use crate::security::authentication::{Authentication, QuorumCredentials};

/// Where the credentials come from.
#[derive(Debug)]
pub(super) enum Logins {
    /// The quorum sections of the JAAS file.
    Jaas(Arc<Authentication>),
    /// The files `username` and `password`, which a standby uses with its source. They are read for
    /// each connection, so a new password needs no restart.
    Directory(PathBuf),
}

impl Logins {
    /// Returns the current credentials.
    pub(super) fn credentials(&self) -> io::Result<Arc<QuorumCredentials>> {
        let directory = match self {
            Self::Jaas(authentication) => return Ok(authentication.quorum()),
            Self::Directory(directory) => directory,
        };
        let (user, password) = (read(directory, "username")?, read(directory, "password")?);
        let login = Some(Login::new(&user, &password));
        let mut credentials = QuorumCredentials { login, ..QuorumCredentials::default() };
        credentials.passwords.insert(&user, &password);
        Ok(Arc::new(credentials))
    }

    /// Checks the first token of a peer's Kerberos login.
    pub(super) fn accept_kerberos(&self, token: &[u8]) -> Result<Progress, Refusal> {
        let reason = "the peer uses Kerberos, but this server has no Kerberos login for peers";
        let missing = || Refusal(reason.to_owned());
        let Self::Jaas(authentication) = self else { return Err(missing()) };
        let credentials = authentication.quorum();
        let acceptor = credentials.acceptor.as_ref().ok_or_else(missing)?;
        let progress = authentication.clients().accept_kerberos(acceptor, token);
        progress.map_err(|it| Refusal(it.to_string()))
    }
}

/// Reads a file without the line ending that an editor or `echo` adds.
fn read(directory: &Path, name: &str) -> io::Result<Zeroizing<String>> {
    let path = directory.join(name);
    let text = tls::small_file::read_text(&path).map(Zeroizing::new).map_err(|error| {
        let reason = format!("source-sasl: failed to read {}: {error}", path.display());
        io::Error::new(io::ErrorKind::PermissionDenied, reason)
    })?;
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}
