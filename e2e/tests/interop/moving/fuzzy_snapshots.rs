//! Loads snapshots that Apache ZooKeeper's own classes write while random transactions change the
//! tree. `FUZZY_CASES` sets the number of cases for each release, and `FUZZY_FROM` the first seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::{Kind, Server, binary};
use e2e::local::{java, process};
use e2e::repository;
use e2e::scratch::Scratch;
use store::formats::SnapshotChunks;
use testkit::fuzzy_snapshots::{Case, Outcome, RELEASES};
use testkit::wait::InTime as _;

/// The cases of one run of the JVM, whose output must fit in memory.
const BATCH: u64 = 5_000;

fn variable(name: &str, default: u64) -> Result<u64> {
    std::env::var(name).map_or(Ok(default), |text| text.parse().context(name.to_owned()))
}

#[test]
fn random_cases_give_the_live_tree() -> Result<()> {
    // The earlier seeds are recorded.
    let first = variable("FUZZY_FROM", 50)?;
    let end = first + variable("FUZZY_CASES", 1_000)?;
    for release in RELEASES {
        let class_path = format!("{}/*", java::release_jars(release)?.display());
        let mut outcomes = BTreeMap::<Outcome, u64>::new();
        let mut exact_in_java = 0;
        for from in (first..end).step_by(BATCH as usize) {
            let mut command = Command::new("java");
            command
                .args(["-cp", &class_path])
                .arg(repository().join("e2e/clients/java/FuzzySnapshots.java"));
            let output =
                command.args([from, BATCH.min(end - from)].map(|it| it.to_string())).output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            for case in Case::decode_all(&output.stdout)? {
                let outcome =
                    case.check().with_context(|| format!("{release}, seed {}", case.seed));
                *outcomes.entry(outcome?).or_default() += 1;
                exact_in_java += u64::from(case.is_loaded_exactly_by_java());
            }
        }
        println!(
            "{release}: {outcomes:?}; ZooKeeper itself loads the live tree in {exact_in_java}"
        );
        assert_eq!(outcomes.values().sum::<u64>(), end - first);
    }
    Ok(())
}

fn succeed(command: &mut Command) -> Result<Output> {
    let output = command.output_in_time()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(output)
}

fn ensure_equal(left: impl AsRef<Path>, right: impl AsRef<Path>, options: &[&str]) -> Result<()> {
    let mut diff = process::command(e2e::zab_binary());
    succeed(diff.arg("diff").args([left.as_ref(), right.as_ref()]).args(options)).map(drop)
}

/// The expected tree is the one that [`Case::check`] has accepted, in a snapshot of its own.
fn load_in_every_way(case: &Case) -> Result<()> {
    let scratch = Scratch::new("fuzzy-snapshot")?;
    let [source, expected, restored] =
        ["source", "expected", "restored"].map(|name| scratch.path().join(name));
    case.check()?;
    case.write(&source.join("data"))?;
    case.write(&expected)?;
    let tree = case.load()?;
    let zxid = zab::Zxid(tree.last_zxid());
    let snapshot = Vec::from_iter(SnapshotChunks::new(tree.freeze(), zxid).flatten());
    std::fs::write(expected.join(format!("version-2/snapshot.{:x}", zxid.0)), snapshot)?;

    let everything = ["--stats", "--ephemerals"];
    ensure_equal(source.join("data"), &expected, &everything)?;
    let mut restore = process::command(e2e::zab_binary());
    restore.args(["restore", "--from-files", "--data-dir"]).args([&restored, &source]);
    succeed(&mut restore)?;
    ensure_equal(&restored, &expected, &[])?;
    let config = scratch.path().join("check.cfg");
    std::fs::write(
        &config,
        format!("clientPort=2181\ndataDir={}\n", source.join("data").display()),
    )?;
    succeed(process::command(binary()?).arg("--check").arg(config))?;
    let server = Server::serve_standalone(Kind::Zab, &source, "")?;
    ensure_equal(server.client_address().to_string(), &expected, &everything)
}

#[test]
fn start_check_restore_and_diff_load_the_same_tree() -> Result<()> {
    for release in RELEASES {
        for case in &Case::recorded(release)?[..3] {
            load_in_every_way(case).with_context(|| format!("{release}, seed {}", case.seed))?;
        }
    }
    Ok(())
}
