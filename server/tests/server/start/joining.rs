//! Tests a joiner whose connections do not come from the address that it listens on.
//!
//! Linux gives every loopback connection the source address 127.0.0.1, as a mesh sidecar would.

use std::fmt::Write as _;
use std::path::Path;

use super::harness::{Server, client_address, election_port, quorum_port};

/// Starts server `id` on `127.0.0.<id>`, with `members` in its file.
fn start(home: &Path, id: u64, members: &[u64], init_limit: u64) -> Server {
    let mut lines = format!(
        "tickTime=500\ninitLimit={init_limit}\nsyncLimit=10\nreconfigEnabled=true\n\
         metricsProvider.httpPort=0\n"
    );
    let ports = format!("{}:{}", quorum_port(1), election_port(1));
    for member in members {
        writeln!(lines, "server.{member}=127.0.0.{member}:{ports};{}", client_address(*member))
            .unwrap();
    }
    Server::start(home, &id.to_string(), Some(id), &lines)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs loopback addresses other than 127.0.0.1")]
fn joiner_behind_source_address_translation_finds_the_leader() {
    let (home, ids) = (tempfile::tempdir().unwrap(), [2, 3, 5]);
    let mut voters = ids.map(|id| start(home.path(), id, &ids, 20));
    for (id, voter) in ids.iter().zip(&mut voters) {
        voter.wait_until_serving(&client_address(*id));
    }
    // Server 5 has a higher id than the joiner, so it must dial back.
    start(home.path(), 4, &[2, 3, 4, 5], 20).wait_until_serving(&client_address(4));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs loopback addresses other than 127.0.0.1")]
fn joiner_without_a_leader_logs_unreachable_members_and_its_own_address() {
    let home = tempfile::tempdir().unwrap();
    let joiner = start(home.path(), 4, &[2, 3, 4, 5], 1);
    let own = format!("127.0.0.4:{}", election_port(1));
    joiner.wait_for_line(&["WARN", "no leader for", "servers 2, 3, 5", &own]);
}
