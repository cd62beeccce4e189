//! Tests a server that has reconfiguration enabled and cannot write its configuration files.

use std::fs;
use std::path::Path;

use super::harness::{Server, block_on, client_of, http_port, member_line};

/// Starts the only voter of an ensemble. `last_line` ends its member list.
fn start(home: &Path, id: u64, last_line: &str) -> Server {
    let members = home.join(format!("members-{id}.cfg"));
    fs::write(&members, member_line(id) + last_line).unwrap();
    // Root can write to any directory, but cannot replace a directory with a file.
    for version in ["0", "100000000"] {
        fs::create_dir(home.join(format!("{id}.cfg.dynamic.{version}"))).unwrap();
    }
    let lines = format!(
        "initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nreconfigEnabled=true\n\
         metricsProvider.httpPort={}\ndynamicConfigFile={}\n",
        http_port(id),
        members.display()
    );
    Server::start(home, &id.to_string(), Some(id), &lines)
}

#[test]
fn unwritable_configuration_is_reported_unless_an_operator_manages_it() {
    let home = tempfile::tempdir().unwrap();
    let managed = start(home.path(), 1, "# operator:\n");
    managed.wait_for_line(&["the ensemble membership changed"]);
    block_on(async { drop(client_of(1).await) });
    start(home.path(), 2, "").wait_for_line(&["WARN", "failed to write the new membership"]);
    assert!(!managed.log().contains("failed to write"), "{}", managed.log());
}
