//! Curator's `TestReconfiguration`.

use std::collections::BTreeSet;

use e2e::local::server::Kind;

use super::junit::{Report, Suite};

const CLASS: &str = "org.apache.curator.framework.imps.TestReconfiguration";

/// The number of tests that must pass. The class has 23. Curator disables `testApiPermutations` and
/// `testNewMembers`, and `testBasicGetConfig` is never counted because of its race.
const TESTS: usize = 20;

#[test]
fn upstream_reconfiguration_tests_pass() {
    let suite = Suite::new(Kind::Zab, &["Timing2.java"]).expect("failed to prepare the suite");
    let selected = [format!("--select-class={CLASS}")];
    let report = suite.run("TestReconfiguration", &selected).expect("failed to run JUnit");
    let (failed, summary) = (&report.failed, report.summary());
    assert!(failed.is_empty() || differs_only_in_order(&report), "{failed:?} failed: {summary}");
    let has_won_race = failed.is_empty();
    assert_eq!(report.passed, TESTS + usize::from(has_won_race), "wrong number of passed tests");
}

/// Whether the only failure is a race in `testBasicGetConfig` that does not depend on the server.
///
/// Its last assertion reads a connection string that Curator reorders on another thread. The test
/// waits for nothing, so `e2e/clients/curator/Timing2.java` cannot remove the race as in the other
/// tests.
fn differs_only_in_order(report: &Report) -> bool {
    let servers = |label: &str| {
        let (list, _) = report.summary().split_once(label)?.1.split_once('>')?;
        Some(list.split(',').collect::<BTreeSet<_>>())
    };
    let expected = servers("expected: <");
    report.failed == ["testBasicGetConfig"]
        && expected.is_some()
        && expected == servers("but was: <")
}
