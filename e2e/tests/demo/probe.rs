//! `lab probe`, and how `make demo` chooses a demo.

use e2e::scratch::Scratch;

use crate::common::{assert_fails, bash, without_capabilities, write_program};

/// Runs `lab probe` after `prefix`, checks that it prints one line and exits with 1, and returns
/// that line.
fn refusal(prefix: &str) -> String {
    let printed = bash(&format!("{prefix} e2e/lab/lab probe 2>&1 || echo \"exit $?\"")).unwrap();
    let reason = printed.strip_suffix("\nexit 1\n").unwrap_or_else(|| panic!("{printed}"));
    assert!(!reason.contains('\n'), "{reason}");
    reason.to_owned()
}

#[test]
fn host_without_capabilities_is_refused_before_anything_is_installed() {
    let reason = refusal(without_capabilities());
    assert!(reason.starts_with("the lab needs "), "{reason}");
    for command in ["up", "up --demo"] {
        assert_fails(&format!("{} e2e/lab/lab {command}", without_capabilities()), &reason);
    }
}

#[test]
fn other_system_is_refused_by_name() {
    let programs = Scratch::new("probe").unwrap();
    write_program(programs.path(), "uname", "echo Darwin");
    let path = format!("PATH='{}':$PATH", programs.path().display());
    assert_eq!(refusal(&path), "the lab needs Linux, and this is Darwin");
    assert_fails(&format!("{path} make lab-up"), "the lab needs Linux");
}

#[test]
fn only_the_command_line_of_make_names_a_cluster() {
    for (command, expected) in [
        ("CONTEXT=production make -sn demo", "e2e/demo/run"),
        ("CONTEXT=production make -sne demo", "e2e/demo/run"),
        ("CONTEXT=production make -sn demo-down", "e2e/demo/cluster down ''"),
        ("REGISTRY=example.com make -sn demo CONTEXT=a:b/c", "e2e/demo/cluster up 'a:b/c' '' ''"),
    ] {
        assert_eq!(bash(command).unwrap().trim(), expected, "{command}");
    }
    assert_fails("CONTEXT=production make demo-down", "no cluster was named");
}
