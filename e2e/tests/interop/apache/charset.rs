//! Mixed ensembles in which Apache ZooKeeper hashes paths in ASCII, as it does without a locale.

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};

#[test]
#[ignore = "starts three JVMs for a rare setup; run with make test-long"]
fn only_an_ascii_follower_of_zab_server_reports_a_mismatch() -> Result<()> {
    for (leader, follower, charset, is_reported) in
        [(Java, Zab, "US-ASCII", false), (Zab, Java, "US-ASCII", true), (Zab, Java, "UTF-8", false)]
    {
        let mut ensemble = Ensemble::new("charset", &[follower, leader])?;
        let java = if leader == Java { 2 } else { 1 };
        ensemble.add_lines(java, &format!("-Dfile.encoding={charset}\n"));
        ensure!(ensemble.serve(&[1, 2])? == 2, "the server with the higher id does not lead");
        let clients = Clients::new()?;
        let (client, _events) = clients.connect(&ensemble.address(1))?;
        for path in ["/münchen", "/münchen/child", "/other"] {
            clients.wait(client.create(path, b"data", &[Acl::OPEN], CreateMode::Persistent))?;
        }
        let metrics = ensemble.running(1)?.four_letter_word("mntr")?;
        let count = metrics.lines().find_map(|it| it.strip_prefix("zk_digest_mismatches_count\t"));
        let count = count.context("mntr has no count of mismatches")?;
        ensure!((count != "0") == is_reported, "{follower:?} with {charset} counts {count}");
    }
    Ok(())
}
