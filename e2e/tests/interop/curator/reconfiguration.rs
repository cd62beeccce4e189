//! Curator's `TestReconfiguration`.

use e2e::local::server::Kind;

use super::junit::Suite;

/// The tests that get one retry, because they have a race that does not depend on the server.
///
/// Each asserts on the connection string that Curator's `EnsembleTracker` updates on another
/// thread. <https://github.com/apache/curator/pull/1271> reports the first three as flaky with
/// Apache ZooKeeper. Its fix waits only for the first update, which need not be the last. The other
/// three make the same assertion and do not wait for the update at all.
const FLAKY_UPSTREAM: [&str; 6] = [
    "testAdd",
    "testAddAsync",
    "testAddAndRemove",
    "testAddAndRemoveWithEmptyList",
    "testBasicGetConfig",
    "testNewMembersWithEmptyList",
];

const CLASS: &str = "org.apache.curator.framework.imps.TestReconfiguration";

/// The number of enabled tests. The class has 23, and Curator disables `testApiPermutations` and
/// `testNewMembers`.
const TESTS: usize = 21;

#[test]
fn upstream_reconfiguration_tests_pass() {
    let suite = Suite::new(Kind::Zab).expect("failed to prepare the suite");
    let run = |name, selected: &[String]| suite.run(name, selected).expect("failed to run JUnit");
    let mut report = run("TestReconfiguration", &[format!("--select-class={CLASS}")]);
    let mut passed = report.passed;
    let failed = &report.failed;
    if !failed.is_empty() && failed.iter().all(|name| FLAKY_UPSTREAM.contains(&name.as_str())) {
        eprintln!("retrying {failed:?}");
        let select = |name: &String| format!("--select-method={CLASS}#{name}");
        report = run("TestReconfiguration-retry", &failed.iter().map(select).collect::<Vec<_>>());
        passed += report.passed;
    }
    assert!(report.failed.is_empty(), "{:?} failed: {}", report.failed, report.summary());
    assert_eq!(passed, TESTS, "wrong number of passed tests: {}", report.summary());
}
