//! `zab status` with Apache ZooKeeper members.

use anyhow::{Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::process;
use e2e::local::server::Kind::{Java, Zab};
use serde_json::Value;
use testkit::wait::InTime as _;

#[test]
fn status_shows_apache_members_and_needs_a_leader_that_reports_who_is_in_sync() -> Result<()> {
    let mut ensemble = Ensemble::new("status-mixed", &[Zab, Zab, Java])?;
    // The highest id of two wins, and the third joins.
    for (first, leader) in [([1, 2], 2), ([1, 3], 3)] {
        // The members share a host, so only the client ports in their lines tell them apart.
        first.iter().try_for_each(|id| ensemble.start_among(*id, &[1, 2, 3]))?;
        ensemble.wait_until_new_leader(&first)?;
        ensemble.start_among(5 - leader, &[1, 2, 3])?;
        ensure!(ensemble.wait_until_new_leader(&[1, 2, 3])? == leader);
        let status = |option: &str| {
            let servers = ensemble.addresses(&[3, 1, 2]);
            let mut command = process::command(e2e::zab_binary());
            command.args(["status", "--server", &servers, option]).output_in_time()
        };
        let shown: Value = serde_json::from_slice(&status("--json")?.stdout)?;
        let apache = &shown["members"][2];
        ensure!(shown["healthy"] == true && apache["id"] == 3, "{shown}");
        ensure!(apache["release"].as_str().is_some_and(|it| it.starts_with("ZooKeeper 3.")));
        ensure!(apache["role"] == if leader == 3 { "leader" } else { "follower" }, "{shown}");
        let waited = status("--wait-until-safe-to-stop=1")?;
        let error = String::from_utf8(waited.stderr)?;
        ensure!(waited.status.success() == (leader == 2), "{error}");
        ensure!(leader == 2 || error.contains("because it runs Apache ZooKeeper"), "{error}");
        (1..=3).try_for_each(|id| ensemble.kill(id).and_then(|()| ensemble.wipe(id)))?;
    }
    Ok(())
}
