//! Runs the demo's commands, and reads its report.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::commands::run;
use e2e::repository;

/// Runs a command as root that cannot create namespaces, as in a default container. An ordinary
/// user lacks those capabilities anyway.
pub(crate) fn without_capabilities() -> &'static str {
    if rustix::process::geteuid().is_root() {
        "setpriv --bounding-set -sys_admin,-net_admin --inh-caps -all"
    } else {
        ""
    }
}

/// Runs `script` in the repository, and stops at the first command that fails.
pub(crate) fn bash(script: &str) -> Result<String> {
    // Build scripts watch the variables that `cargo test` sets, and would be run again.
    let script = format!(
        "unset ${{!CARGO_PKG_@}} ${{!CARGO_MANIFEST_@}}\ncd '{}'\n{script}",
        repository().display()
    );
    run(Duration::from_secs(5400), "bash", &["-euo", "pipefail", "-c", &script])
}

/// Checks that `script` fails, and that its output contains `expected`.
#[track_caller]
pub(crate) fn assert_fails(script: &str, expected: &str) {
    let printed = bash(&format!("if ({script}\n) 2>&1; then exit 1; fi")).unwrap();
    assert!(printed.contains(expected), "{script}: {printed}");
}

/// Writes a shell script named `name` into `directory`.
pub(crate) fn write_program(directory: &Path, name: &str, script: &str) {
    let path = directory.join(name);
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Returns the number in a row of the demo's report.
pub(crate) fn row(printed: &str, name: &str) -> u64 {
    let rest = printed.lines().find_map(|line| line.strip_prefix(&format!("  {name}  ")));
    let rest = rest.unwrap_or_else(|| panic!("the report lacks {name:?}: {printed}"));
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

/// Checks that the report shows writes and restarts, and no loss.
pub(crate) fn check_report(printed: &str) {
    eprintln!("{printed}");
    assert!(row(printed, "Acknowledged writes") > 100);
    assert_eq!(row(printed, "Acknowledged writes lost"), 0);
    assert_eq!(row(printed, "Expired sessions"), 0);
    // Each of the eight sessions was on a server that restarted.
    assert!(row(printed, "Disconnects") >= 8);
    assert!(row(printed, "Leader elections") >= 1);
}
