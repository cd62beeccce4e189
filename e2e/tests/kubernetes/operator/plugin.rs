//! Runs `kubectl zab` as a user does. Other tests use it for their ensembles.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use serde_json::Value;

/// The exit codes of `docs/cli.md`.
pub(crate) const FAILED: i32 = 1;
pub(crate) const NOT_FOUND: i32 = 3;
pub(crate) const CONFLICT: i32 = 4;
pub(crate) const DENIED: i32 = 5;
pub(crate) const UNHEALTHY: i32 = 8;
pub(crate) const DECLINED: i32 = 9;

/// The plugin, installed in a directory of its own, for one namespace.
pub(crate) struct Plugin {
    namespace: String,
    scratch: Scratch,
}

impl Plugin {
    pub(crate) fn install(kubectl: &Kubectl) -> Result<Self> {
        let scratch = Scratch::new("plugin")?;
        symlink(e2e::zab_binary(), scratch.path().join("kubectl-zab"))?;
        Ok(Self { namespace: kubectl.namespace().to_owned(), scratch })
    }

    /// Returns the working directory of the commands.
    pub(crate) fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// Returns the command for `line`, whose words are separated by spaces.
    pub(crate) fn command(&self, line: &str) -> Result<Command> {
        let path = format!("{}:{}", self.directory().display(), std::env::var("PATH")?);
        let mut command = Command::new("timeout");
        command.args([&TIMEOUT.as_secs().to_string(), "kubectl", "zab", "-n", &self.namespace]);
        command.args(line.split(' ')).env("PATH", path).current_dir(self.directory());
        command.stdin(Stdio::null());
        Ok(command)
    }

    /// Runs `line` in a shell in which kubectl finds the plugin.
    pub(crate) fn shell(&self, line: &str) -> Result<()> {
        let directory = self.directory().to_string_lossy();
        let path = format!("PATH={directory}:{}", std::env::var("PATH")?);
        e2e::commands::run(TIMEOUT, "env", &["-C", &directory, &path, "sh", "-ec", line]).map(drop)
    }

    /// Checks the exit code, and returns standard output and standard error.
    pub(crate) fn expect(&self, code: i32, line: &str) -> Result<(String, String)> {
        let output = self.command(line)?.output()?;
        let (stdout, stderr) =
            (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        let status = output.status;
        ensure!(status.code() == Some(code), "kubectl zab {line}: {status}: {stdout}{stderr}");
        Ok((stdout, stderr))
    }

    pub(crate) fn run(&self, line: &str) -> Result<String> {
        Ok(self.expect(0, line)?.0)
    }

    /// Waits until the ensemble passes the command's checks. On a busy machine, the operator may
    /// briefly see a server as down.
    pub(crate) fn run_when_allowed(&self, line: &str) -> Result<()> {
        let output = wait_for(TIMEOUT, "the command to be allowed", || {
            let output = self.command(line)?.output()?;
            ensure!(output.status.code() != Some(CONFLICT), "{output:?}");
            Ok(Some(output))
        })?;
        ensure!(output.status.success(), "kubectl zab {line}: {output:?}");
        Ok(())
    }

    pub(crate) fn json(&self, code: i32, line: &str) -> Result<Value> {
        let (stdout, _) = self.expect(code, &format!("{line} --json"))?;
        serde_json::from_str(&stdout).context(stdout)
    }
}
