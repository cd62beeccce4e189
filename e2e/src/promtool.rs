//! Validates metrics with Prometheus's `promtool`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Runs `promtool check metrics` on a `/metrics` response body.
///
/// # Errors
/// Fails if promtool is missing or reports any problem.
pub fn check(metrics: &str) -> Result<()> {
    let findings = findings(metrics)?;
    ensure!(findings.is_empty(), "promtool: {findings:#?}");
    Ok(())
}

/// Returns the style problems that `promtool check metrics` finds. Each starts with the name of a
/// metric.
///
/// # Errors
/// Fails if promtool is missing or cannot parse the metrics.
pub fn findings(metrics: &str) -> Result<BTreeSet<String>> {
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("failed to run promtool: apt-get install prometheus")?;
    promtool.stdin.take().context("standard input is not piped")?.write_all(metrics.as_bytes())?;
    let output = promtool.wait_with_output()?;
    let problems =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    // Style problems have an exit code of their own.
    ensure!(matches!(output.status.code(), Some(0 | 3)), "promtool: {}", problems.concat());
    Ok(problems.concat().lines().map(str::to_owned).collect())
}
