//! Runs external commands such as kubectl and helm. Every command has a timeout, and errors include
//! its output.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::Value;

/// Runs a command and returns its standard output.
///
/// # Errors
/// Fails if the command cannot start, exits with a non-zero code, or exceeds `timeout`.
pub fn run(timeout: Duration, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    run_with_input(timeout, program, arguments, "")
}

/// Runs a command with `input` on its standard input, and returns its standard output.
///
/// # Errors
/// As [`run`].
pub fn run_with_input(
    timeout: Duration,
    program: &str,
    arguments: &[&str],
    input: &str,
) -> anyhow::Result<String> {
    let line = || format!("{program} {}", arguments.join(" "));
    let mut child = limited(timeout, program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(line)?;
    let mut stdin = child.stdin.take().context("standard input is not piped")?;
    // A command may write before it has read everything. One that stops reading says why itself.
    let output = std::thread::scope(|threads| {
        threads.spawn(move || stdin.write_all(input.as_bytes()));
        child.wait_with_output().with_context(line)
    })?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let failure = match output.status.code() {
        Some(0) => return Ok(stdout),
        Some(TIMED_OUT) => format!("timed out after {} s", timeout.as_secs()),
        _ => output.status.to_string(),
    };
    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!("{}: {failure}: {stdout}{}", line(), stderr.trim())
}

/// Returns a command that timeout(1) kills. A timeout in this process could only stop waiting for
/// it. macOS has no timeout(1), so the demo relies on the timeouts of kubectl there.
fn limited(timeout: Duration, program: &str) -> Command {
    const KILL_AFTER: &str = "--kill-after=5";
    static HAS_TIMEOUT: LazyLock<bool> = LazyLock::new(|| {
        let trial = Command::new("timeout").args([KILL_AFTER, "60", "true"]).output();
        trial.is_ok_and(|output| output.status.success())
    });
    if !*HAS_TIMEOUT {
        return Command::new(program);
    }
    let mut command = Command::new("timeout");
    command.args([KILL_AFTER, &timeout.as_secs().max(1).to_string(), program]);
    command
}

/// The exit code of timeout(1) when the command times out.
const TIMED_OUT: i32 = 124;

/// Runs `kubectl` in one namespace.
#[derive(Clone, Debug)]
pub struct Kubectl {
    namespace: String,
    kubeconfig: Option<String>,
    context: Option<String>,
}

impl Kubectl {
    /// Creates a runner for `namespace`.
    #[must_use]
    pub fn new(namespace: &str) -> Self {
        Self { namespace: namespace.to_owned(), kubeconfig: None, context: None }
    }

    /// Returns this runner for the cluster of another kubeconfig file.
    #[must_use]
    pub fn with_kubeconfig(self, path: String) -> Self {
        Self { kubeconfig: Some(path), ..self }
    }

    /// Returns this runner for a context other than the current one.
    #[must_use]
    pub fn with_context(self, name: String) -> Self {
        Self { context: Some(name), ..self }
    }

    /// Returns `arguments` after those that select the cluster and the namespace. Helm takes them
    /// too, unless this runner has a context.
    #[must_use]
    pub fn targeted<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        let cluster = self.kubeconfig.iter().flat_map(|path| ["--kubeconfig", path]);
        let context = self.context.iter().flat_map(|name| ["--context", name]);
        let target = cluster.chain(context).chain(["--namespace", &self.namespace]);
        target.chain(arguments.iter().copied()).collect()
    }

    /// Returns the namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Runs kubectl with a timeout of 30 s.
    ///
    /// # Errors
    /// As [`run`].
    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_for(Duration::from_secs(30), arguments)
    }

    /// Runs kubectl with the given timeout.
    ///
    /// # Errors
    /// As [`run`].
    pub fn run_for(&self, timeout: Duration, arguments: &[&str]) -> anyhow::Result<String> {
        run(timeout, "kubectl", &self.targeted(arguments))
    }

    /// Applies a manifest.
    ///
    /// # Errors
    /// As [`run`].
    pub fn apply(&self, manifest: &str) -> anyhow::Result<String> {
        let arguments = self.targeted(&["apply", "--filename", "-"]);
        run_with_input(Duration::from_secs(30), "kubectl", &arguments, manifest)
    }

    /// Runs `kubectl get` and parses its JSON output.
    ///
    /// # Errors
    /// As [`run`], or if the output is not JSON.
    pub fn get(&self, what: &[&str]) -> anyhow::Result<Value> {
        let all: Vec<_> = ["get"].iter().chain(what).chain(&["--output=json"]).copied().collect();
        Ok(serde_json::from_str(&self.run(&all)?)?)
    }
}
