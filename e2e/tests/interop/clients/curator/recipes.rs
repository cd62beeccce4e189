//! The tests of `curator-recipes`: locks, leader election, caches, queues, barriers and counters.
//!
//! These environment variables change a run:
//!
//! - `CURATOR_CLASSES=TestTreeCache,TestNodeCache` runs only these classes.
//! - `CURATOR_JVMS=2` sets the number of classes that run at once.
//! - `CURATOR_SERVER=zookeeper` runs the tests against Apache ZooKeeper, to check a failure.

use std::env;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::Result;
use e2e::local::server::Kind;

use super::junit::{Report, Suite, log_directory};

const JAR: &str = "curator-recipes-5.9.0-tests.jar";

/// The classes that cannot run against a separate process, and the reason.
const EXCLUDED: [(&str, &str); 1] = [(
    "TestLeaderSelectorEdges",
    "its three tests replace the connection factory inside the Java server",
)];

/// The tests that get one retry, because they have a race that does not depend on the server.
/// A test is retried only if its failure contains the text beside its name.
const FLAKY_UPSTREAM: [(&str, &str); 6] = [
    // `CuratorCache` reports no change if a znode is deleted and created again while its client is
    // disconnected, because both have the same version. The test kills servers while it does that.
    ("TestCuratorCacheConsistency#testConsistencyAfterSimulation", ""),
    // These read a counter that another thread increments after it has woken the test.
    ("TestLeaderLatch#testCallbackNotifyLeader", ""),
    ("TestLeaderLatch#testNoServerAtStart", ""),
    ("TestInterProcessSemaphoreCluster#testKilledServerWithEnsembleProvider", "Cluster.java:142)"),
    // This test counts the callbacks of background reads that it does not wait for. One read can
    // finish before the first check, and another after the second.
    ("TestSharedCount#testDisconnectReconnectEventDoesNotFireValueWatcher", "Count.java:375)"),
    ("TestSharedCount#testDisconnectReconnectEventDoesNotFireValueWatcher", "Count.java:395)"),
];

/// The class and name of a test that needs a slow server, and its failures on a fast one.
///
/// It deletes a znode and then starts a thread, which must run before the watch event arrives.
/// zab-server wins that race in about half of the runs. The test is never counted.
/// A late thread makes the new leader resign, and either of the next two checks can notice that.
const NEEDS_SLOW_SERVER: (&str, &str, [&str; 2]) = (
    "TestLeaderLatch",
    "testResettingOfLeadershipAfterConcurrentLeadershipChange",
    ["(TestLeaderLatch.java:388)", "but was: <TestEvent{eventType=LOST_LEADERSHIP, id='id1'}>"],
);

/// The classes that are named like tests, but are base classes or helpers.
const NOT_TESTS: [&str; 3] = ["TestEventOrdering", "TestInterProcessMutexBase", "TestQueueItem"];

/// The number of tests that must pass. The classes have 290, of which Curator disables four and one
/// is [`NEEDS_SLOW_SERVER`].
const TESTS: usize = 285;

/// The default number of classes that run at once. The tests mostly sleep.
const JVMS: usize = 4;

#[test]
#[ignore = "takes ten minutes; run by `make test-long`"]
fn upstream_recipes_tests_pass() {
    let kind = match env::var("CURATOR_SERVER").as_deref() {
        Ok("zookeeper") => Kind::Java,
        Ok(other) => panic!("CURATOR_SERVER is {other:?}, expected `zookeeper` or no value"),
        Err(_) => Kind::Zab,
    };
    let jvms = env::var("CURATOR_JVMS").map_or(JVMS, |it| it.parse().expect("CURATOR_JVMS"));
    let wanted = env::var("CURATOR_CLASSES").ok();
    let suite = Suite::new(kind, &["ZooKeeperTestable.java"]).expect("failed to prepare the suite");
    let classes = select(suite.classes_in(JAR).unwrap(), wanted.as_deref());

    let (waiting, total) = (Mutex::new(classes.iter()), Mutex::new(Report::default()));
    let next = || waiting.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..jvms {
            scope.spawn(|| {
                while let Some(class) = next() {
                    run_class(&suite, kind, class, &total);
                }
            });
        }
    });

    let Report { passed, failed, .. } = total.into_inner().unwrap();
    println!(
        "{}: {} classes, {passed} tests passed, {} failed",
        kind.name(),
        classes.len(),
        failed.len()
    );
    assert!(failed.is_empty(), "{failed:#?}\nthe logs are in {}", log_directory("").display());
    assert!(passed > 0, "no test passed");
    assert!(wanted.is_some() || passed == TESTS, "{passed} tests passed, expected {TESTS}");
}

/// Returns the classes whose short names are in the comma-separated list `wanted`, or else all
/// test classes that are not excluded.
fn select(mut classes: Vec<String>, wanted: Option<&str>) -> Vec<String> {
    if let Some(wanted) = wanted {
        let find = |name| classes.iter().find(|class| short_name(class) == name).cloned();
        let find = |name| find(name).unwrap_or_else(|| panic!("{JAR} has no class {name:?}"));
        return wanted.split(',').map(find).collect();
    }
    for (name, reason) in EXCLUDED {
        println!("{name} is excluded: {reason}");
    }
    classes.retain(|class| {
        let name = short_name(class);
        let is_excluded = EXCLUDED.iter().any(|(excluded, _)| *excluded == name);
        name.starts_with("Test") && !NOT_TESTS.contains(&name) && !is_excluded
    });
    classes
}

/// Runs one class, prints its result, and adds the result to `total`.
fn run_class(suite: &Suite, kind: Kind, class: &str, total: &Mutex<Report>) {
    let (name, start) = (short_name(class), Instant::now());
    let report = run_with_retry(suite, kind, class);
    let mut total = total.lock().unwrap();
    match report {
        Ok(Report { passed, failed, .. }) => {
            let seconds = start.elapsed().as_secs();
            let failures = if failed.is_empty() { String::new() } else { format!("{failed:?}") };
            println!(
                "{name:<40} {seconds:>4} s {passed:>3} passed {:>2} failed {failures}",
                failed.len()
            );
            total.passed += passed;
            total.failed.extend(failed.iter().map(|method| format!("{name}#{method}")));
        }
        Err(error) => {
            println!("{name:<40} did not finish: {error:#}");
            total.failed.push(name.to_owned());
        }
    }
}

/// Runs one class. If its only failure is in [`FLAKY_UPSTREAM`], that test runs once more.
fn run_with_retry(suite: &Suite, kind: Kind, class: &str) -> Result<Report> {
    let name = short_name(class);
    let mut report =
        suite.run(&format!("{kind:?}/{name}"), &[format!("--select-class={class}")])?;
    let (racing_class, racing, messages) = NEEDS_SLOW_SERVER;
    let has_failed = report.failed.iter().any(|it| it == racing);
    if has_failed && messages.iter().any(|it| report.summary().contains(it)) {
        println!("{name}#{racing} lost its race with the server");
        report.failed.retain(|it| it != racing);
    } else if name == racing_class && !has_failed {
        report.passed = report.passed.saturating_sub(1);
    }
    if let [method] = &report.failed[..]
        && FLAKY_UPSTREAM.iter().any(|(test, failure)| {
            *test == format!("{name}#{method}") && report.summary().contains(failure)
        })
    {
        println!("retrying {name}#{method}");
        let selected = [format!("--select-method={class}#{method}")];
        let retry = suite.run(&format!("{kind:?}/{name}-retry"), &selected)?;
        report.passed += retry.passed;
        report.failed = retry.failed;
    }
    Ok(report)
}

fn short_name(class: &str) -> &str {
    class.rsplit_once('.').map_or(class, |(_, name)| name)
}
