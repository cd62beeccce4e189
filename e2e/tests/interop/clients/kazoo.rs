//! Runs the Python client kazoo against zab-server: a smoke test (`e2e/clients/kazoo/smoke.py`) and
//! kazoo's published test suite (`e2e/clients/kazoo/suite.py`).

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::run;
use e2e::kdc::Kdc;
use e2e::local::ensemble::Ensemble;
use e2e::local::python::with_kazoo;
use e2e::local::server::Kind::Zab;
use e2e::local::server::{Server, binary};
use e2e::repository;
use e2e::scratch::Scratch;

/// The number of tests in `TestReconfig` of the installed version.
const RECONFIGURATION_TESTS: usize = 3;

/// The timeout of the smoke test.
const SMOKE_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout of kazoo's test suite.
const SUITE_TIMEOUT: Duration = Duration::from_secs(2400);

/// The number of tests in `TestSSLClient` and `test_sasl.py`.
const SECURITY_TESTS: usize = 7;

/// The number of kazoo's tests that use a server.
const TESTS: usize = 400;

#[test]
fn smoke_test_passes_on_a_standalone_server() {
    let python = with_kazoo().unwrap();
    let server = Server::temporary("kazoo-one", Zab, "").unwrap();
    smoke_test(&python, &server.client_address().to_string(), &[]).unwrap();
}

#[test]
fn smoke_test_passes_on_an_ensemble_that_loses_its_leader() {
    let python = with_kazoo().unwrap();
    let mut ensemble = Ensemble::new("kazoo-three", &[Zab, Zab, Zab]).unwrap();
    let leader = ensemble.serve(&[1, 2, 3]).unwrap();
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
fn upstream_tls_and_sasl_tests_pass() {
    assert_passed(&suite("TestSSLClient or test_sasl.py").unwrap(), SECURITY_TESTS);
}

#[test]
#[ignore = "takes five minutes; run by `make test-long`"]
fn upstream_tests_pass() {
    assert_passed(&suite("").unwrap(), TESTS);
}

/// Checks the count in a report, because pytest also succeeds if tests are skipped.
fn assert_passed(report: &str, count: usize) {
    let passed = format!("{count} passed");
    let summary = report.lines().find(|line| line.starts_with(&passed));
    println!("kazoo: {}", summary.unwrap_or_else(|| panic!("expected {passed}: {report}")));
}

/// Runs the kazoo tests that match the pytest expression `filter`, and returns the report.
fn suite(filter: &str) -> Result<String> {
    let python = with_kazoo()?;
    let scratch = Scratch::new("kazoo-suite")?;
    let text = |path: &Path| path.to_str().map(str::to_owned).context("the path is not UTF-8");
    let (script, server) =
        (text(&repository().join("e2e/clients/kazoo/suite.py"))?, text(&binary()?)?);
    // kazoo's tests expect this realm, and these keytabs in the directory `KRB5_TEST_ENV`.
    let kdc = Kdc::start(scratch.path(), "KAZOOTEST.ORG")?;
    kdc.add_principal("zookeeper/127.0.0.1", "server.keytab")?;
    kdc.add_principal("client", "client.keytab")?;
    let directory = text(scratch.path())?;
    let keytabs = format!("KRB5_TEST_ENV={directory}");
    let mut arguments = Vec::from_iter(kdc.environment().iter().map(String::as_str));
    arguments.extend([&keytabs, &python, &script, &server, &directory, "-q", "-k", filter]);
    run(SUITE_TIMEOUT, "env", &arguments)
}

fn smoke_test(python: &str, hosts: &str, kill: &[&str]) -> Result<()> {
    let script = repository().join("e2e/clients/kazoo/smoke.py");
    let arguments = [&[script.to_str().context("the path is not UTF-8")?, hosts], kill].concat();
    let output = run(SMOKE_TIMEOUT, python, &arguments)?;
    ensure!(output.ends_with("kazoo: all steps passed\n"), "{output}");
    Ok(())
}
