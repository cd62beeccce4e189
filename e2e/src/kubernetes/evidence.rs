//! Fails a lab test for a crash that its own checks would miss, and keeps the evidence of a failed
//! test in one directory.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::{Context as _, Result, anyhow};

use crate::commands::Kubectl;
use crate::kubernetes::pod_logs::{PodLogs, Restart};
use crate::scratch::last_lines;

/// The namespace of the operator that Helm installs.
pub(super) const OPERATOR_NAMESPACE: &str = "zab-system";

/// What the harness writes to the log of an operator process that has exited by itself.
pub(super) const UNEXPECTED_EXIT: &str = "the operator exited, and the test did not cause that";

/// A part of the message for the reason `UnsafeStep`. The log has its event, without that reason.
const UNSAFE_STEP: &str = "a bug in the operator";

/// The error of an operator whose API server was too slow, as it can be beside the other tests.
/// That exit is by design, and fails no test.
pub(super) const LEASE_EXPIRED: &str = "the lease was not renewed in time";

/// A line with any of these fails the test, in whichever log it is.
const FAILURES: [&str; 3] = ["panicked at", UNSAFE_STEP, UNEXPECTED_EXIT];

/// The error of a server whose pod has replaced a force-deleted one, which has not stopped yet.
const DIRECTORY_LOCKED: &str = "the directory is locked by another process";

/// The containers in which tests run other programs. Those may exit until their servers are up.
const OTHER_PROGRAMS: [&str; 3] = ["application", "main", "zookeeper"];

/// The faults of the lab so far that can cost an operator its lease. It then exits.
static FAULTS: AtomicUsize = AtomicUsize::new(0);
/// Those of them that stop or start the containers of a machine.
static POWER_FAULTS: AtomicUsize = AtomicUsize::new(0);

/// Records a call of `lab fault`.
pub(super) fn on_fault(arguments: &[&str]) {
    let is_power = matches!(arguments, ["power-off" | "power-on" | "replace-node", ..]);
    FAULTS.fetch_add((is_power || matches!(arguments, ["cut" | "block", ..])).into(), Relaxed);
    POWER_FAULTS.fetch_add(is_power.into(), Relaxed);
}

/// Returns the directory of the test that runs in the namespace of `kubectl`.
#[must_use]
pub fn directory(kubectl: &Kubectl) -> PathBuf {
    let cluster =
        if kubectl.targeted(&[]).contains(&"--kubeconfig") { ".other-cluster" } else { "" };
    crate::repository().join(format!("target/check/lab/{}{cluster}", kubectl.namespace()))
}

/// Returns the file with the text that the log of `container` must have, if it exits.
fn expected_exit(kubectl: &Kubectl, container: &str) -> PathBuf {
    directory(kubectl).join(format!("{container}.restarts-expected"))
}

/// Lets the containers of this name restart, because the test kills them or breaks them.
///
/// # Errors
/// Fails outside [`checked`].
pub fn expect_restarts(kubectl: &Kubectl, container: &str) -> Result<()> {
    Ok(fs::write(expected_exit(kubectl, container), "")?)
}

/// Force-deletes the pod of a server. The next pod may start while the old one still stops. Its
/// server then exits, because the data directory is locked, and that fails no test.
///
/// # Errors
/// Fails outside [`checked`], or if kubectl fails.
pub fn force_delete(kubectl: &Kubectl, pod: &str) -> Result<()> {
    fs::write(expected_exit(kubectl, "server"), DIRECTORY_LOCKED)?;
    kubectl.run(&["delete", "pod", pod, "--grace-period=0", "--force"]).map(drop)
}

/// Runs `test`, and watches the pods in the namespace of `kubectl` and the operator.
///
/// # Errors
/// Returns the error of `test`. Also fails if a log has a panic or the reason `UnsafeStep`, or if a
/// container or an operator has restarted unasked. The error then names the [`directory`].
pub fn checked<T>(kubectl: &Kubectl, test: impl FnOnce() -> Result<T>) -> Result<T> {
    let directory = directory(kubectl);
    // Only a failed run leaves it.
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory)?;
    let faults = || [&FAULTS, &POWER_FAULTS].map(|count| count.load(Relaxed));
    let (before, logs) = (faults(), PodLogs::start(&[kubectl.namespace(), OPERATOR_NAMESPACE]));
    let result = catch_unwind(AssertUnwindSafe(test));
    let is_unasked = |Restart { pod, container, log }: &Restart| match container.as_str() {
        "operator" => faults()[0] == before[0] && !log.contains(LEASE_EXPIRED),
        // The Job of a restore retries by restarting, and the status reports each failure.
        "backup" if pod.contains("-restore-") => false,
        name => {
            let expected = fs::read_to_string(expected_exit(kubectl, name));
            let is_expected = expected.is_ok_and(|it| log.contains(&it));
            faults()[1] == before[1] && !is_expected && !OTHER_PROGRAMS.contains(&name)
        }
    };
    let restarts = logs.finish(&directory)?.into_iter().filter(is_unasked);
    let mut crashes = Vec::from_iter(restarts.map(|Restart { pod, container, log }| {
        format!("{pod}/{container} restarted unasked\n{}", last_lines(&log, 3))
    }));
    crashes.extend(failures_in_logs(&directory)?);
    let result = match result {
        Ok(Ok(value)) if crashes.is_empty() => {
            fs::remove_dir_all(&directory)?;
            return Ok(value);
        }
        failed => failed,
    };
    save_state(kubectl, &directory)?;
    crashes.push(format!("the logs, resources and events are in {}", directory.display()));
    let summary = crashes.join("\n");
    match result {
        Ok(Ok(_)) => Err(anyhow!(summary)),
        Ok(Err(error)) => Err(error).context(summary),
        Err(panic) => {
            eprintln!("Error: {summary}");
            resume_unwind(panic)
        }
    }
}

/// Returns the first line of each log that shows a failure, with the line after it.
fn failures_in_logs(directory: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let log = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
        let mut lines = log.lines().skip_while(|line| !FAILURES.iter().any(|it| line.contains(it)));
        if let Some(line) = lines.next() {
            let (name, next) = (entry.file_name(), lines.next().unwrap_or_default());
            found.push(format!("{}: {line}\n{next}", name.display()));
        }
    }
    Ok(found)
}

/// Saves the resources, the events and the servers' metrics. It prints the part that usually
/// explains a failure, because CI shows only the output.
fn save_state(kubectl: &Kubectl, directory: &Path) -> Result<()> {
    let run = |arguments: &[&str]| kubectl.run(arguments).unwrap_or_else(|it| format!("{it:#}\n"));
    let kinds = "zab,zabobserverpool,zabuser,zabbackup,zabbackupschedule,statefulset,deployment,\
                 job,pod,pvc,pdb,service,configmap";
    let overview = run(&["get", kinds, "--output=wide"]) + &run(&["describe", "zab"]);
    eprintln!("{overview}");
    fs::write(directory.join("overview.txt"), overview)?;
    fs::write(directory.join("resources.yaml"), run(&["get", kinds, "--output=yaml"]))?;
    fs::write(directory.join("events.txt"), run(&["get", "events", "--sort-by=.lastTimestamp"]))?;
    let operator = ["describe", "pods", "--namespace", OPERATOR_NAMESPACE];
    fs::write(directory.join("operator-pods.txt"), run(&operator))?;
    let columns = "--output=custom-columns=:.metadata.name,:.status.podIP";
    for line in run(&["get", "pods", "--selector=zab.dev/ensemble", columns]).lines() {
        if let [pod, address] = Vec::from_iter(line.split_whitespace())[..]
            && let Ok(address) = format!("{address}:7000").parse()
            && let Ok((_, metrics)) = crate::http::get(address, "/metrics")
        {
            fs::write(directory.join(format!("{pod}.metrics")), metrics)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn operator_has_the_messages_that_the_logs_are_searched_for() {
        for (file, part) in [
            ("operator/planner/src/plan/final_check.rs", super::UNSAFE_STEP),
            ("operator/src/lease.rs", super::LEASE_EXPIRED),
            ("server/store/src/error.rs", super::DIRECTORY_LOCKED),
        ] {
            let source = std::fs::read_to_string(crate::repository().join(file)).unwrap();
            assert!(source.contains(part), "{file} lacks {part:?}");
        }
    }
}
