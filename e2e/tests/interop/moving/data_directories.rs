//! zab-server and Apache ZooKeeper start from each other's data directories, with the same tree,
//! Stats, ACLs, sessions and sequence counters.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Session, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Server, TIMEOUT};
use e2e::local::tree_dump::{self, OWNER, creator_only};
use e2e::scratch::Scratch;
use e2e::wait::poll_for;

/// Apache ZooKeeper can resume only a session whose password is derived from its id.
const DERIVED_PASSWORDS: &str = "zab.sessionPasswords=derived\n";

#[test]
fn directory_created_by_zab_works_with_both_servers() {
    let scratch = Scratch::new("zab-first").unwrap();
    run_in_sequence(&scratch, &[Zab, Java, Zab, Java]).unwrap();
}

#[test]
fn directory_created_by_java_works_with_both_servers() {
    let scratch = Scratch::new("java-first").unwrap();
    run_in_sequence(&scratch, &[Java, Zab, Java]).unwrap();
}

#[test]
fn members_switch_implementation_on_their_own_directories() {
    let mut ensemble = Ensemble::with_lines("kinds", &[Zab, Zab, Zab], DERIVED_PASSWORDS).unwrap();
    switch_implementations(&mut ensemble).unwrap();
}

#[test]
fn gzip_snapshots_work_with_both_servers() {
    exchange_snapshot("-Dzookeeper.snapshot.compression.method=gz\n", ".gz").unwrap();
}

#[test]
fn snappy_snapshots_work_with_both_servers() {
    exchange_snapshot("-Dzookeeper.snapshot.compression.method=snappy\n", ".snappy").unwrap();
}

#[test]
fn snapshot_without_a_digest_is_read() {
    let scratch = Scratch::new("no-digest").unwrap();
    let clients = Clients::new().unwrap();
    // Apache ZooKeeper writes the only snapshot, `snapshot.0`, on its first start.
    let lines = "-Dzookeeper.digest.enabled=false\n";
    let mut java = Server::serve_standalone(Java, scratch.path(), lines).unwrap();
    let state = WrittenState::write(&clients, &java.client_address().to_string(), 0).unwrap();
    java.kill().unwrap();
    let zab = Server::serve_standalone(Zab, scratch.path(), "").unwrap();
    state.verify(&clients, &zab.client_address().to_string()).unwrap();
}

/// Passes a tree from zab-server to Apache ZooKeeper and back, each time in one snapshot file that
/// ends with `extension` and without a log. Both servers take a snapshot when they start.
fn exchange_snapshot(lines: &str, extension: &str) -> Result<()> {
    let (scratch, clients) = (Scratch::new("compressed")?, Clients::new()?);
    let first = format!("{lines}{DERIVED_PASSWORDS}");
    let mut server = Server::serve_standalone(Zab, scratch.path(), &first)?;
    let address = server.client_address().to_string();
    let (client, _events) = clients.connect(&address)?;
    // The value spans several Snappy blocks.
    let value: Vec<u8> = (0..200_000_u32).map(|it| (it.wrapping_mul(it) >> 9) as u8).collect();
    clients.wait(client.create("/large", &value, &[Acl::OPEN], CreateMode::Persistent))?;
    clients.wait(client.close())?;
    let state = WrittenState::write(&clients, &address, 0)?;
    server.kill()?;

    let data = server.data_directory().join("version-2");
    for kind in [Zab, Java] {
        let before = newest_snapshot(&data)?;
        let modified = fs::metadata(data.join(&before))?.modified()?;
        let mut server = Server::serve_standalone(kind, scratch.path(), lines)?;
        let name = poll_for(TIMEOUT, "the snapshot of this start", || {
            let name = newest_snapshot(&data)?;
            Ok((fs::metadata(data.join(&name))?.modified()? > modified).then_some(name))
        })?;
        ensure!(name.ends_with(extension), "{kind:?} wrote {name}");
        server.kill()?;
        let bytes = fs::read(data.join(&name))?;
        fs::remove_dir_all(&data)?;
        fs::create_dir(&data)?;
        fs::write(data.join(name), bytes)?;
    }
    // Every compression is read, whatever the setting is.
    let server = Server::serve_standalone(Zab, scratch.path(), "")?;
    state.verify(&clients, &server.client_address().to_string())
}

/// Returns the name of the snapshot with the highest zxid.
fn newest_snapshot(directory: &Path) -> Result<String> {
    let mut snapshots = Vec::new();
    for file in fs::read_dir(directory)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if let Some(zxid) = name.strip_prefix("snapshot.").and_then(|it| it.split('.').next()) {
            snapshots.push((u64::from_str_radix(zxid, 16)?, name));
        }
    }
    Ok(snapshots.into_iter().max().context("the directory has no snapshot")?.1)
}

/// Runs each of `kinds` in order on one directory. Each server verifies the state of its
/// predecessor, writes more, and is killed.
fn run_in_sequence(scratch: &Scratch, kinds: &[Kind]) -> Result<()> {
    let clients = Clients::new()?;
    let mut state: Option<WrittenState> = None;
    for (step, kind) in (0..).zip(kinds) {
        let context = || format!("step {step} of {kinds:?}");
        let started = Server::serve_standalone(*kind, scratch.path(), DERIVED_PASSWORDS);
        let mut server = started.with_context(context)?;
        let address = server.client_address().to_string();
        if let Some(state) = state {
            state.verify(&clients, &address).with_context(context)?;
        }
        state = Some(WrittenState::write(&clients, &address, step).with_context(context)?);
        server.kill()?;
    }
    Ok(())
}

/// The state that one server wrote and the next server must recover.
struct WrittenState {
    root: String,
    tree: tree_dump::TreeDump,
    session: Session,
}

impl WrittenState {
    /// Performs several kinds of writes with a session that stays open.
    fn write(clients: &Clients, address: &str, step: u32) -> Result<Self> {
        let root = format!("/turn-{step}");
        let (client, _events) = clients.connect(address)?;
        let session = client.session().context("connected")?;
        let open = [Acl::OPEN];
        let path = |name: &str| format!("{root}/{name}");
        let create = |name: &str, mode| {
            clients.wait(client.create(&path(name), name.as_bytes(), &open, mode))
        };
        clients.wait(client.create(&root, b"", &open, CreateMode::Persistent))?;
        clients.wait(client.add_auth("digest", OWNER.as_bytes()))?;
        clients.wait(client.create(
            &path("guarded"),
            "grüße 𝄞".as_bytes(),
            &[creator_only()],
            CreateMode::Persistent,
        ))?;
        create("queue", CreateMode::Persistent)?;
        for _ in 0..3 {
            create("queue/n-", CreateMode::PersistentSequential)?;
        }
        clients.wait(client.delete(&path("queue/n-0000000002"), -1))?;
        create("ephemeral", CreateMode::Ephemeral)?;
        create("ephemeral-", CreateMode::EphemeralSequential)?;
        create("changed", CreateMode::Persistent)?;
        for _ in 0..4 {
            clients.wait(client.set_data(&path("changed"), &[7; 3000], -1))?;
        }
        clients.wait(client.set_acl(&path("changed"), &[creator_only(), read_only()], 0))?;
        create("name with ü and 日本", CreateMode::Persistent)?;
        // A rejected write is logged too, as an error transaction.
        ensure!(create("changed", CreateMode::Persistent).is_err());
        let tree = tree_dump::read(clients, address)?;
        // Drop the client without closing the session. A live client would reconnect to the next
        // server and take the session away from `verify`.
        drop(client);
        Ok(Self { root, tree, session })
    }

    /// Checks that the server at `address` has recovered this state.
    fn verify(&self, clients: &Clients, address: &str) -> Result<()> {
        let found = tree_dump::read(clients, address)?;
        tree_dump::ensure_same(("before", &self.tree), ("after", &found))?;
        let (client, _events) = clients.resume(address, self.session)?;
        let next = format!("{}/queue/n-", self.root);
        let mode = CreateMode::PersistentSequential;
        let next = clients.wait(client.create(&next, b"", &[Acl::OPEN], mode))?;
        ensure!(
            next.ends_with("n-0000000003"),
            "the sequence counter was not preserved: created {next}"
        );
        let ephemeral = format!("{}/ephemeral", self.root);
        let stat = clients
            .wait(client.exists(&ephemeral, Watch::No))?
            .context("the ephemeral znode is missing")?;
        ensure!(stat.ephemeral_owner == self.session.id, "{stat:?}");
        clients.wait(client.close())?;
        let (other, _events) = clients.connect(address)?;
        let gone = clients.wait(other.exists(&ephemeral, Watch::No))?.is_none();
        ensure!(gone, "the ephemeral znode still exists after its session closed");
        clients.wait(other.close())
    }
}

fn read_only() -> Acl<'static> {
    Acl { perms: client::permission::READ, ..Acl::OPEN }
}

/// Restarts three members with a different mix of implementations in each step. They keep their
/// directories, including the epoch files.
fn switch_implementations(ensemble: &mut Ensemble) -> Result<()> {
    let clients = Clients::new()?;
    let all = [1, 2, 3];
    let mut state: Option<WrittenState> = None;
    for (step, kinds) in (0..).zip([[Zab; 3], [Java, Java, Zab], [Zab, Zab, Java]]) {
        let context = || format!("step {step}, {kinds:?}");
        for (id, kind) in all.into_iter().zip(kinds) {
            ensemble.start_as(id, kind)?;
        }
        ensemble.wait_until_serving(&all).with_context(context)?;
        ensemble.wait_until_new_leader(&all).with_context(context)?;
        let address = ensemble.address(step + 1);
        if let Some(state) = state {
            state.verify(&clients, &address).with_context(context)?;
        }
        ensemble.ensure_same_tree(&clients, &all).with_context(context)?;
        state = Some(WrittenState::write(&clients, &address, step.into()).with_context(context)?);
        ensemble.ensure_same_tree(&clients, &all).with_context(context)?;
        for id in all {
            ensemble.kill(id)?;
            let epoch = |name: &str| -> Result<u64> {
                let file = ensemble.directory().join(format!("{id}/data/version-2/{name}"));
                // zab-server adds a second line, which Apache ZooKeeper ignores.
                let text = fs::read_to_string(file)?;
                Ok(text.lines().next().unwrap_or_default().parse()?)
            };
            let (current, accepted) = (epoch("currentEpoch")?, epoch("acceptedEpoch")?);
            ensure!(
                current == accepted,
                "member {id} has currentEpoch {current} but acceptedEpoch {accepted}"
            );
            ensure!(
                current > u64::from(step),
                "expected a new epoch in every step, found epoch {current}"
            );
        }
    }
    Ok(())
}
