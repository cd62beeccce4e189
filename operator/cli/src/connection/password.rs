//! Gets passwords from a file, the environment or the terminal. No option takes a password,
//! because other users can read a process's arguments.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex};
use secrecy::{ExposeSecret as _, SecretString};

use crate::escape;
use crate::exit::Code;

/// Ctrl-C, which ends the line at a prompt.
const INTERRUPT: u8 = 3;

static MAY_PROMPT: AtomicBool = AtomicBool::new(true);

/// Makes [`prompt`] act as without a terminal, for a command that reads its files again and again.
pub(crate) fn stop_prompting() {
    MAY_PROMPT.store(false, Ordering::Relaxed);
}

/// Returns the password in an environment variable.
pub(super) fn variable(name: &str) -> Option<SecretString> {
    std::env::var(name).ok().filter(|text| !text.is_empty()).map(Into::into)
}

/// Reads a password file. The byte order mark and the line end that editors add are ignored.
pub(super) fn read(file: &Path) -> Result<SecretString> {
    let text = tls::small_file::read_text(file)
        .with_context(|| format!("cannot read the password file {}", tls::redact::path(file)))?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).into())
}

/// Like [`read`], for a login.
pub(super) fn read_for_login(file: &Path) -> Result<SecretString> {
    check_login(read(file)?, &format!("the password file {}", tls::redact::path(file)))
}

/// Like [`prompt`], for a login.
pub(crate) fn prompt_for_login(user: &str) -> Result<Option<SecretString>> {
    prompt(user)?.map(|password| check_login(password, "the input")).transpose()
}

/// Refuses a password that is probably a mistake. The `digest` scheme accepts any password, and
/// ACLs that are created with a wrong one lock the real user out.
pub(super) fn check_login(password: SecretString, source: &str) -> Result<SecretString> {
    let problem = match password.expose_secret() {
        "" => "is empty",
        text if text.ends_with(['\r', '\n']) => "ends with a line break",
        text if text.contains(['\r', '\n']) => "has more than one line",
        text if text.contains('\0') => "is encoded in UTF-16 or has other zero bytes",
        _ => return Ok(password),
    };
    Err(Code::Usage.error(format!("{source} {problem}. It must have only the password, in UTF-8")))
}

/// Asks for the password of `owner` without showing it. Returns `None` without a terminal.
pub(super) fn prompt(owner: &str) -> Result<Option<SecretString>> {
    let terminal = match io::stdin().is_terminal() {
        _ if !MAY_PROMPT.load(Ordering::Relaxed) => return Ok(None),
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        // Standard input may carry the command's data.
        false if io::stderr().is_terminal() => File::open("/dev/tty"),
        false => return Ok(None),
    };
    let Ok(terminal) = terminal else { return Ok(None) };
    let mut line = read_hidden(&terminal, owner).context("cannot read the password")?;
    if line.pop() != Some(b'\n') {
        return Err(Code::Declined.error("no password was entered"));
    }
    Ok(Some(String::from_utf8_lossy(&line).as_ref().into()))
}

fn read_hidden(mut terminal: &File, owner: &str) -> io::Result<Vec<u8>> {
    let original = termios::tcgetattr(terminal)?;
    let mut hidden = original.clone();
    // A signal would end the process while the terminal shows no input.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    termios::tcsetattr(terminal, OptionalActions::Now, &hidden)?;
    // A terminal returns one whole line for each read, and a line has at most this size.
    let mut line = vec![0; 4096];
    let count = write!(io::stderr(), "Password for {}: ", escape::line(owner))
        .and_then(|()| terminal.read(&mut line));
    termios::tcsetattr(terminal, OptionalActions::Now, &original)?;
    writeln!(io::stderr())?;
    line.truncate(count?);
    Ok(line)
}
