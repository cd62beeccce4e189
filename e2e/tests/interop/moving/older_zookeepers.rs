//! A rolling swap from each older release of Apache ZooKeeper, and back, loses no write or session.

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::migration::{Method, Report};
use e2e::local::server::{Kind, Program, binary};
use e2e::local::writers::Writers;
use e2e::local::{java, process, tree_dump};
use testkit::wait::InTime as _;

const IDS: [u8; 3] = [1, 2, 3];

#[test]
#[ignore = "downloads six releases; run by `make test-long`"]
fn rolling_swap_and_the_way_back_lose_nothing() {
    for version in java::OLDER_VERSIONS {
        println!("{version} {}", swap(version).expect(version));
    }
}

fn swap(version: &str) -> Result<Report> {
    let name = format!("zookeeper-{version}");
    let old = Program::JavaRelease(java::release_jars(version)?);
    let lines = if version.starts_with("3.4.") { "snapshot.trust.empty=true\n" } else { "" };
    let mut ensemble = Ensemble::with_lines(&name, &[Kind::Java; 3], lines)?;
    IDS.iter().try_for_each(|id| ensemble.start_program(*id, &old))?;
    ensemble.wait_until_new_leader(&IDS)?;
    ensure!(
        ensemble.running(1)?.four_letter_word("srvr")?.contains(version),
        "another release runs"
    );
    let (clients, writers) = (Clients::new()?, Writers::start(ensemble.addresses(&IDS))?);
    for (kind, program) in [(Kind::Zab, Program::of(Kind::Zab)?), (Kind::Java, old)] {
        let (leader, mut order) = (ensemble.wait_until_new_leader(&IDS)?, IDS);
        order.sort_by_key(|id| *id == leader);
        for id in order {
            // The check reads the data while the running server writes it.
            let file = ensemble.directory_of(id).join("zoo.cfg");
            let check = process::command(binary()?).arg("--check").arg(file).output_in_time()?;
            let finds_damage = String::from_utf8_lossy(&check.stderr).contains("no vote");
            ensure!(check.status.success() && !finds_damage, "{check:?}");
            ensemble.terminate(id)?;
            ensemble.set_kind(id, kind);
            ensemble.start_program(id, &program)?;
            ensemble.wait_until_new_leader(&IDS)?;
        }
    }
    let report = Report { method: Method::InPlace, outcome: writers.finish()? };
    report.ensure_nothing_lost()?;
    // Release 3.4 has `/zookeeper/config` only if it has loaded a snapshot of zab-server.
    let read = |id| tree_dump::read_subtree(&clients, &ensemble.address(id), "/written");
    let first = read(1)?;
    for id in [2, 3] {
        tree_dump::ensure_same(("member 1", &first), (&format!("member {id}"), &read(id)?))?;
    }
    Ok(report)
}
