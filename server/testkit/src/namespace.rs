//! Runs a test in network and mount namespaces of its own.

use std::env;
use std::process::Command;

/// The environment variable that is set when a test runs inside its namespace.
const INSIDE: &str = "ZAB_TEST_INSIDE";

/// Reruns the current test in new network and mount namespaces, where all ports are free and
/// loopback is the only interface. `prepare` is a shell script that runs there first.
///
/// Returns true inside the namespace, where the caller runs the test body. Returns false outside,
/// after the inner run has passed.
///
/// Many hosts forbid namespaces, so the test must be ignored, with the reason. The stage
/// `namespaces` runs it where the host allows.
///
/// # Panics
/// If the inner run fails, or the test is not ignored.
#[must_use]
pub fn enter_network_namespace(prepare: &str) -> bool {
    if is_in_namespace() {
        return true;
    }
    assert!(
        env::args().any(|argument| argument == "--ignored" || argument == "--include-ignored"),
        "mark this test with #[ignore = \"needs namespaces for ...; the stage namespaces runs it\"]"
    );
    let test = std::thread::current();
    let name = test.name().expect("the thread has the name of its test");
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    let script = format!(
        "set -e\nip link set lo up\n{prepare}\nexec \"$0\" --exact {name} --include-ignored --nocapture"
    );
    command.args(["--net", "--mount", "sh", "-c", &script]);
    command.arg(env::current_exe().expect("the test has a binary"));
    let output = command.env(INSIDE, "yes").output().expect("unshare (util-linux) runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    assert!(text(&output.stdout).contains(" 1 passed"), "there is no test {name}");
    false
}

/// Returns whether this process is the inner run of [`enter_network_namespace`].
#[must_use]
pub fn is_in_namespace() -> bool {
    env::var_os(INSIDE).is_some()
}
