//! Runs the quick start's examples of `zab-server --dev` as a fixture of pytest and of JUnit.

use std::fs;
use std::time::Duration;

use e2e::commands::run;
use e2e::local::java;
use e2e::local::python::with_kazoo;
use e2e::local::server::binary;
use e2e::repository;
use e2e::scratch::Scratch;

/// The timeout of one tool, which allows for a JVM on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn pytest_example_passes() {
    let scratch = example("python", "test_example.py");
    let report = run_in(&scratch, &[&with_kazoo().unwrap(), "-m", "pytest", "--quiet"]);
    assert!(report.contains("1 passed"), "{report}");
}

#[test]
fn junit_example_passes() {
    let scratch = example("java", "ExampleTest.java");
    // Curator's tests need the same jars: the Java client and JUnit.
    let jars =
        java::jars_of("curator-5.9.0", include_str!("../../../clients/curator/pom.xml")).unwrap();
    let class_path = format!(".:{}/*", jars.display());
    fs::write(scratch.path().join("logback.xml"), java::LOGBACK).unwrap();
    run_in(&scratch, &["javac", "-cp", &class_path, "ExampleTest.java"]);
    let launcher = "org.junit.platform.console.ConsoleLauncher";
    let report = run_in(&scratch, &["java", "-cp", &class_path, launcher, "-c", "ExampleTest"]);
    assert!(report.contains(" 1 tests successful"), "{report}");
}

/// Returns a directory in which the file `name` has the page's code block in `language`.
fn example(language: &str, name: &str) -> Scratch {
    let page = fs::read_to_string(repository().join("docs/quickstart-server.md")).unwrap();
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    let scratch = Scratch::new("fixture").unwrap();
    fs::write(scratch.path().join(name), rest.split_once("```").unwrap().0).unwrap();
    scratch
}

/// Runs `command` with `zab-server` in its `PATH`, and checks that the server has cleaned up.
fn run_in(scratch: &Scratch, command: &[&str]) -> String {
    let (binary, temporary) = (binary().unwrap(), scratch.path().join("tmp"));
    fs::create_dir_all(&temporary).unwrap();
    let inherited = std::env::var("PATH").unwrap();
    let path = format!("PATH={}:{inherited}", binary.parent().unwrap().display());
    let variable = format!("TMPDIR={}", temporary.display());
    let setup = ["-C", scratch.path().to_str().unwrap(), &path, &variable];
    let output = run(TIMEOUT, "env", &[&setup, command].concat()).unwrap();
    assert_eq!(fs::read_dir(temporary).unwrap().count(), 0);
    output
}
