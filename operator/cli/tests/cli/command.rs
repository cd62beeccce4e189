//! Starts the binary and collects its output.

use std::io::Write;
use std::process::{Command, Stdio};

/// Returns a command for the binary, with an empty environment so that no setting of the developer
/// applies.
pub(crate) fn zab(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zab"));
    command.env_clear().args(arguments);
    command
}

/// What a finished command printed.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: Option<i32>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Outcome {
    /// Checks that the command succeeded, and returns its standard output.
    #[track_caller]
    pub(crate) fn success(self) -> String {
        assert_eq!(self.code, Some(0), "{}{}", self.stdout, self.stderr);
        self.stdout
    }

    /// Checks the exit code, and returns standard error.
    #[track_caller]
    pub(crate) fn failure(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{}{}", self.stdout, self.stderr);
        self.stderr
    }

    /// Parses each line of standard output as JSON.
    #[track_caller]
    pub(crate) fn json(&self) -> Vec<serde_json::Value> {
        self.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    }
}

/// Runs `command` to its end, with `input` on standard input.
pub(crate) fn run(command: &mut Command, input: &[u8]) -> Outcome {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let mut stdin = child.stdin.take().expect("standard input is a pipe");
    let _limit = testkit::wait::limit(&format!("{command:?}"));
    let output = std::thread::scope(|scope| {
        // A command may end without reading its input.
        scope.spawn(move || stdin.write_all(input));
        child.wait_with_output().expect("the binary ends")
    });
    Outcome {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        bytes: output.stdout,
    }
}

/// Returns the word that follows `words` in `message`, such as the option that it recommends.
#[track_caller]
pub(crate) fn word_after<'a>(message: &'a str, words: &str) -> &'a str {
    let rest = message.split_once(words).expect(message).1;
    rest.split_whitespace().next().expect(message).trim_end_matches(['.', ',', ';', '`'])
}

/// Returns the arguments of the first `zab` command that `message` quotes.
#[track_caller]
pub(crate) fn quoted_command(message: &str) -> Vec<&str> {
    let rest = message.split_once("`zab ").expect(message).1;
    rest.split_once('`').expect(message).0.split(' ').collect()
}
