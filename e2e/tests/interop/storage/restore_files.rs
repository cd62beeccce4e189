//! `zab restore --from-files` with the files of real servers that were killed.

use std::path::Path;

use anyhow::{Result, ensure};
use client::{Acl, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Program, Server};
use e2e::local::tree_dump::{self, OWNER, TreeDump, creator_only};
use e2e::local::{java, process};
use e2e::scratch::Scratch;
use testkit::wait::InTime as _;

const IDS: [u8; 3] = [1, 2, 3];

/// Writes enough below `/app` for several snapshots, and returns that subtree.
fn write(address: &str) -> Result<TreeDump> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(address)?;
    clients.wait(client.add_auth("digest", OWNER.as_bytes()))?;
    drop(clients.wait(client.create("/app", b"", &[Acl::OPEN], CreateMode::Persistent)));
    for _ in 0..60 {
        let mode = CreateMode::PersistentSequential;
        let path = clients.wait(client.create("/app/n-", b"new", &[creator_only()], mode))?;
        clients.wait(client.set_data(&path, path.as_bytes(), 0))?;
    }
    tree_dump::read_subtree(&clients, address, "/app")
}

/// Restores the files below `source`, and checks that a server starts with `expected`.
fn restore(source: &Path, options: &[&str], expected: &TreeDump) -> Result<()> {
    let scratch = Scratch::new("restored-files")?;
    let mut zab = process::command(e2e::zab_binary());
    zab.args(["restore", "--from-files", "--data-dir"]).arg(scratch.path().join("data"));
    let output = zab.arg(source).args(options).output_in_time()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let server = Server::serve_standalone(Zab, scratch.path(), "")?;
    let address = server.client_address().to_string();
    let found = tree_dump::read_subtree(&Clients::new()?, &address, "/app")?;
    tree_dump::ensure_same(("source", expected), ("restored", &found))
}

/// Restores a standalone server after its first run, after its second, and after an idle one.
fn restore_standalone(name: &str, program: &Program, lines: &str) -> Result<()> {
    let scratch = Scratch::new(name)?;
    let log_dir = scratch.path().join("datalog");
    let zoo_cfg = &format!("preAllocSize=1024\ndataLogDir={}\n{lines}", log_dir.display());
    let mut expected = TreeDump::new();
    for is_idle in [false, false, true] {
        let mut server = Server::serve(program, scratch.path(), zoo_cfg)?;
        if !is_idle {
            expected = write(&server.client_address().to_string())?;
        }
        server.kill()?;
        restore(scratch.path(), &[], &expected)?;
    }
    let error = restore(&scratch.path().join("data"), &[], &expected).unwrap_err().to_string();
    ensure!(error.contains("no directory with"), "{error}");
    Ok(())
}

/// Checks that each member of three needs the option.
fn restore_members(name: &str, mut ensemble: Ensemble, program: &Program) -> Result<()> {
    IDS.iter().try_for_each(|id| ensemble.start_program(*id, program))?;
    ensemble.wait_until_new_leader(&IDS)?;
    let expected = write(&ensemble.address(1))?;
    for id in IDS {
        // A server has logged what it serves, unless it applies ahead of its own sync.
        tree_dump::read_subtree(&Clients::new()?, &ensemble.address(id), "/app")?;
    }
    IDS.iter().try_for_each(|id| ensemble.kill(*id))?;
    for directory in IDS.map(|id| ensemble.directory_of(id)) {
        let error = restore(directory, &[], &expected).unwrap_err().to_string();
        ensure!(error.contains("one member of an ensemble"), "{name}: {error}");
        restore(directory, &["--accept-ensemble-member"], &expected)?;
    }
    Ok(())
}

#[test]
fn standalone_server_is_restored_after_kill() {
    for kind in [Java, Zab] {
        let program = Program::of(kind).unwrap();
        restore_standalone(kind.name(), &program, "-Dzookeeper.snapCount=50\n").unwrap();
    }
}

#[test]
fn only_a_member_of_a_larger_ensemble_needs_the_option() {
    for kind in [Java, Zab] {
        let ensemble = Ensemble::new("members", &[kind; 3]).unwrap();
        restore_members(kind.name(), ensemble, &Program::of(kind).unwrap()).unwrap();
        // Pravega's operator runs a single server in this way. Only a later snapshot of zab-server
        // shows that it is alone.
        let lines = "standaloneEnabled=false\n-Dzookeeper.snapCount=50\n";
        let mut single = Ensemble::with_lines("single", &[kind], lines).unwrap();
        single.serve(&[1]).unwrap();
        let expected = write(&single.address(1)).unwrap();
        for _ in 0..2 {
            single.kill(1).unwrap();
            restore(single.directory_of(1), &[], &expected).unwrap();
            single.serve(&[1]).unwrap();
        }
    }
}

#[test]
#[ignore = "downloads six releases; run by `make test-long`"]
fn files_of_each_older_release_are_restored() {
    for version in java::OLDER_VERSIONS {
        let name = format!("zookeeper-{version}");
        let program = Program::JavaRelease(java::release_jars(version).unwrap());
        for lines in ["", "-Dzookeeper.snapCount=50\n"] {
            restore_standalone(&name, &program, lines).expect(version);
        }
        let ensemble = Ensemble::new(&name, &[Java; 3]).unwrap();
        restore_members(&name, ensemble, &program).expect(version);
    }
}
