//! Runs the Python client kazoo against zab-server: a smoke test (`e2e/kazoo/smoke.py`) and kazoo's
//! published test suite (`e2e/kazoo/suite.py`).

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::run;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::{Server, binary};
use e2e::repository;
use e2e::scratch::{Scratch, free_port, lock_cache_entry};

/// The kazoo version that is installed from PyPI.
const VERSION: &str = "2.11.0";

/// The number of tests in `TestReconfig` of that version.
const RECONFIGURATION_TESTS: usize = 3;

/// The timeout of the smoke test.
const SMOKE_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout of kazoo's test suite.
const SUITE_TIMEOUT: Duration = Duration::from_secs(2400);

/// The additional packages that kazoo's test suite needs.
const TEST_DEPENDENCIES: [&str; 6] = [
    "gevent==26.9.0",
    "eventlet==0.41.4",
    "pytest==9.2.0",
    "pyopenssl==26.5.1",
    "pyjks==20.0.0",
    "objgraph==3.7.0",
];

/// A pytest filter that excludes the tests that need TLS or SASL.
const SUPPORTED_TESTS: &str = "not TestSSLClient and not test_sasl.py";

/// The number of those tests that use a server.
const TESTS: usize = 393;

#[test]
fn smoke_test_passes_on_a_standalone_server() {
    let python = python().unwrap();
    let scratch = Scratch::new("kazoo-one").unwrap();
    let port = free_port();
    let mut server = Server::start_standalone(Zab, scratch.path(), port).unwrap();
    server.wait_until_serving().unwrap();
    smoke_test(&python, &server.client_address().to_string(), &[]).unwrap();
}

#[test]
fn smoke_test_passes_on_an_ensemble_that_loses_its_leader() {
    let python = python().unwrap();
    let mut ensemble = Ensemble::new("kazoo-three", &[Zab, Zab, Zab]).unwrap();
    for id in ensemble.ids() {
        ensemble.start(id).unwrap();
    }
    ensemble.wait_until_serving(&[1, 2, 3]).unwrap();
    let leader = ensemble.wait_until_new_leader(&[1, 2, 3]).unwrap();
    // The script kills the first server in the list. Put the leader first, which is the hardest
    // case.
    let mut order = vec![leader];
    order.extend(ensemble.ids().filter(|id| *id != leader));
    let kill = format!("kill -9 {}", ensemble.running(leader).unwrap().process_id());
    smoke_test(&python, &ensemble.addresses(&order), &["sh", "-c", &kill]).unwrap();
}

#[test]
fn upstream_reconfiguration_tests_pass() {
    assert_passed(&suite("TestReconfig").unwrap(), RECONFIGURATION_TESTS);
}

#[test]
#[ignore = "takes five minutes; run by `make test-long`"]
fn upstream_tests_pass() {
    assert_passed(&suite(SUPPORTED_TESTS).unwrap(), TESTS);
}

/// Checks the count in a report, because pytest also succeeds if tests are skipped.
fn assert_passed(report: &str, count: usize) {
    let passed = format!("{count} passed");
    let summary = report.lines().find(|line| line.starts_with(&passed));
    println!("kazoo: {}", summary.unwrap_or_else(|| panic!("expected {passed}: {report}")));
}

/// Runs the kazoo tests that match the pytest expression `filter`, and returns the report.
fn suite(filter: &str) -> Result<String> {
    let python = python()?;
    let scratch = Scratch::new("kazoo-suite")?;
    let text = |path: &Path| path.to_str().map(str::to_owned).context("the path is not UTF-8");
    let (script, server) = (text(&repository().join("e2e/kazoo/suite.py"))?, text(&binary()?)?);
    let arguments = [&script, &server, &text(scratch.path())?, "-q", "-k", filter];
    run(SUITE_TIMEOUT, &python, &arguments)
}

fn smoke_test(python: &str, hosts: &str, kill: &[&str]) -> Result<()> {
    let script = repository().join("e2e/kazoo/smoke.py");
    let arguments = [&[script.to_str().context("the path is not UTF-8")?, hosts], kill].concat();
    let output = run(SMOKE_TIMEOUT, python, &arguments)?;
    ensure!(output.ends_with("kazoo: all steps passed\n"), "{output}");
    Ok(())
}

/// Returns a Python interpreter with kazoo, creating its virtual environment in the cache directory
/// on first use.
fn python() -> Result<String> {
    let (directory, _lock) = lock_cache_entry(&format!("kazoo-{VERSION}"))?;
    let python = directory.join("bin/python");
    let text = |path: &PathBuf| path.to_str().map(str::to_owned).context("the path is not UTF-8");
    let has_kazoo = ["-c", "import kazoo.client, pytest, jks, objgraph, OpenSSL, gevent, eventlet"];
    if run(Duration::from_secs(60), &text(&python)?, &has_kazoo).is_err() {
        let timeout = Duration::from_secs(300);
        run(timeout, "python3", &["-m", "venv", "--clear", &text(&directory)?]).context(
            "failed to create a virtual environment: apt-get install python3 python3-venv",
        )?;
        let package = format!("kazoo=={VERSION}");
        let install = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", &package];
        run(timeout, &text(&python)?, &[&install[..], &TEST_DEPENDENCIES].concat())
            .context("failed to install kazoo from PyPI")?;
    }
    text(&python)
}
