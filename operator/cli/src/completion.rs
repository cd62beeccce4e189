//! Completion of the command line, for shells and for kubectl.

use std::ffi::OsString;

use anyhow::Result;
use clap_complete::env::{Bash, EnvCompleter, Fish, Zsh};
use serde_json::json;

use crate::console::Console;
use crate::escape;

/// The variable by which a shell's script asks for candidates.
pub(crate) const VARIABLE: &str = "ZABCLI_COMPLETE";

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Prints a script that calls the `zab` in `PATH`, so it stays valid after an upgrade.
pub(crate) fn print_script(shell: Shell, console: &Console) -> Result<()> {
    let completer: &dyn EnvCompleter = match shell {
        Shell::Bash => &Bash,
        Shell::Zsh => &Zsh,
        Shell::Fish => &Fish,
    };
    let mut script = Vec::new();
    completer.write_registration(VARIABLE, "zab", "zab", "zab", &mut script)?;
    let script = String::from_utf8_lossy(&script);
    console.show(&json!({"script": script}), || script.to_string())
}

/// Answers kubectl, which passes the words so far. The last one is the word to complete.
pub(crate) fn answer_kubectl(
    mut command: clap::Command,
    mut words: Vec<OsString>,
    console: &Console,
) -> Result<()> {
    /// Cobra's directive that stops the shell from adding file names.
    const NO_FILES: u8 = 4;
    const NO_SPACE: u8 = 2;
    if words.len() < 2 {
        words.push(OsString::new());
    }
    let (index, directory) = (words.len() - 1, std::env::current_dir().ok());
    let candidates =
        clap_complete::engine::complete(&mut command, words, index, directory.as_deref());
    let mut directive = NO_FILES;
    for candidate in candidates.unwrap_or_default() {
        let value = escape::line(&candidate.get_value().to_string_lossy());
        if value.ends_with('/') {
            directive |= NO_SPACE;
        }
        let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
        console.text(format!("{value}\t{}", help.lines().next().unwrap_or_default()).trim_end())?;
    }
    console.line(format_args!(":{directive}"))
}
