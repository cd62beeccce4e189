//! An archive in a real S3 server, and the `zab` command with its credentials.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};
use e2e::local::process::{self, InTime as _, Process};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use testkit::s3::{BUCKET, S3Server};

/// Makes `super` with the password `test` the superuser.
pub(super) const SUPERUSER: &str =
    "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

pub(super) struct Archive {
    pub(super) s3: S3Server,
    url: String,
}

impl Archive {
    pub(super) fn new() -> Self {
        Self { s3: S3Server::start(), url: format!("s3://{BUCKET}/zk") }
    }

    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = process::command(e2e::zab_binary());
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.envs(self.s3.environment()).args(words).arg(&self.url);
        command
    }

    /// Starts an archiver, and waits for its first backup.
    pub(super) fn start_archiver(&self, servers: &str, scratch: &Path) -> Result<Process> {
        let mut command = self.command(&["backup", "run"]);
        command.args(["--interval", "200ms", "--server", servers, "--user", "super", "--digest"]);
        command.env("ZABCLI_PASSWORD", "test");
        let archiver = Process::start(command, &scratch.join("archiver.log"))?;
        self.wait_for("latest", scratch)?;
        Ok(archiver)
    }

    pub(super) fn wait_for(&self, point: &str, scratch: &Path) -> Result<()> {
        poll_for(TIMEOUT, &format!("{point} to be archived"), || {
            let mut command = self.restore_command(point, scratch);
            expect_code(&command.arg("--dry-run").output_in_time()?, 0).map(Some)
        })
        .map(|_| ())
    }

    /// Restores into the data directory of the server in `directory`. Returns the output.
    pub(super) fn restore(&self, point: &str, directory: &Path, code: i32) -> Result<String> {
        expect_code(&self.restore_command(point, directory).output_in_time()?, code)
    }

    fn restore_command(&self, point: &str, directory: &Path) -> Command {
        let mut command = self.command(&["restore"]);
        command.args(["--to", point, "--data-dir"]).arg(directory.join("data"));
        command
    }
}

/// Checks the exit code, and returns standard output followed by standard error.
pub(super) fn expect_code(output: &Output, code: i32) -> Result<String> {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    ensure!(output.status.code() == Some(code), "expected {code}, got {}: {text}", output.status);
    Ok(text)
}
