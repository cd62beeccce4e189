//! Runs the commands of `docs/moving/trial.md` for one host, against Apache ZooKeeper
//! under Curator's traffic.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode};
use e2e::local::changed_log;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::process::{self, InTime as _, Process};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{self, TIMEOUT};
use e2e::scratch::free_port;
use e2e::wait::poll_for;

use super::junit::Suite;

const MEMBERS: [u8; 3] = [1, 2, 3];

/// The exit code of `zab diff` for trees that differ.
const DIFFERENT: i32 = 12;

#[test]
fn standby_finds_no_difference_until_its_log_is_changed() -> Result<()> {
    // With this charset, as on Bitnami's image, the source hashes other bytes for some names.
    let lines = "-Dfile.encoding=ANSI_X3.4-1968\n";
    let mut source = Ensemble::with_lines("trial", &[Java; 3], lines)?;
    source.serve(&MEMBERS)?;
    let page = Page::new(&source)?;
    page.expect(0, "mkdir data")?;
    page.expect(0, "zab-server zoo.cfg")?;

    let suite = Suite::new(Zab, &["Latches.java"])?;
    let stop = source.directory().join("stop");
    let mut command = suite.java();
    command.arg("Latches").arg(&stop).args([&source.addresses(&MEMBERS), "/latches"]);
    let mut curator = Process::start(command, &source.directory().join("curator"))?;
    curator.wait_for_line(&["ready"])?;
    let clients = Clients::new()?;
    let create = |path| {
        let client = clients.connect(&source.address(1))?.0;
        clients.wait(client.create(path, b"right value", &[Acl::OPEN], CreateMode::Persistent))?;
        clients.wait(client.close())
    };
    create("/größe")?;
    page.wait_for_metrics(|metrics| value(metrics, "zab_digest_comparisons_total") > Some(300.0))?;
    fs::write(&stop, "")?;
    curator.wait_for_exit(TIMEOUT)?;
    page.expect(0, "zab diff zk1")?;
    let metrics = page.expect(0, "grep ^zab_digest")?;
    assert!(value(&metrics, "zab_digest_comparisons_start_time_seconds") > Some(0.0));
    assert_eq!(value(&metrics, "zab_digest_missing_total"), Some(0.0));
    assert!(!metrics.contains("first_mismatch"), "{metrics}");

    page.run(&page.block("rm -r data")?.replace("rm -r data", ""), 0)?;
    changed_log::replace(&page.directory.join("data"), "right value", "wrong value")?;
    page.expect(0, "zab-server zoo.cfg")?;
    create("/later")?;
    let metrics = page.wait_for_metrics(|it| value(it, "zab_digest_differs") == Some(1.0))?;
    assert!(metrics.contains("zab_digest_first_mismatch_info{zxid=\"0x"), "{metrics}");
    let differences = page.expect(DIFFERENT, "zab diff zk1")?;
    assert!(differences.starts_with("data") && differences.contains("/größe"), "{differences}");
    page.expect(0, "rm -r data").map(drop)
}

#[test]
fn standby_shows_that_its_source_sends_no_digests() -> Result<()> {
    let lines = "-Dzookeeper.digest.enabled=false\n";
    let mut source = Ensemble::with_lines("trial-without-digests", &[Java; 3], lines)?;
    source.serve(&MEMBERS[..2])?;
    let page = Page::new(&source)?;
    page.expect(0, "mkdir data")?;
    page.expect(0, "zab-server zoo.cfg")?;
    page.expect(0, "zab diff zk1")?;
    let metrics = page.wait_for_metrics(|it| value(it, "zab_digest_missing_total") > Some(0.0))?;
    assert_eq!(value(&metrics, "zab_digest_comparisons_total"), Some(0.0));
    page.expect(0, "rm -r data").map(drop)
}

fn value(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// The page, and a directory in which its commands run.
struct Page {
    text: String,
    /// The addresses in the page, and those of this test.
    addresses: Vec<(String, String)>,
    directory: PathBuf,
}

impl Page {
    fn new(source: &Ensemble) -> Result<Self> {
        let directory = source.directory().canonicalize()?.join("standby");
        fs::create_dir_all(directory.join("bin"))?;
        symlink(server::binary()?, directory.join("bin/zab-server"))?;
        symlink(e2e::zab_binary(), directory.join("bin/zab"))?;
        let mut addresses = vec![("7001".to_owned(), free_port().to_string())];
        for port in [":4888", ":5888", ":4181"] {
            addresses.push((port.to_owned(), format!(":{}", free_port())));
        }
        for id in MEMBERS {
            let [quorum, election] = source.peer_addresses(id);
            addresses.push((format!("zk{id}:2888:3888"), format!("{quorum}:{}", election.port())));
        }
        addresses.push(("zk1:2181".to_owned(), source.address(1)));
        let text = fs::read_to_string(e2e::repository().join("docs/moving/trial.md"))?;
        Ok(Self { text, addresses, directory })
    }

    /// Returns the block of shell commands that contains `part`.
    fn block(&self, part: &str) -> Result<&str> {
        let mut blocks = self.text.split("```sh\n").skip(1).filter_map(|it| it.split("```").next());
        blocks.find(|block| block.contains(part)).with_context(|| format!("no block has {part:?}"))
    }

    /// Checks the exit code of `script`, and returns its standard output.
    fn run(&self, script: &str, code: i32) -> Result<String> {
        let replace = |script: String, (old, new): &(String, String)| script.replace(old, new);
        let mut command = process::command("sh");
        command.arg("-ec").arg(self.addresses.iter().fold(script.to_owned(), replace));
        let path = format!("{}/bin:{}", self.directory.display(), std::env::var("PATH")?);
        let command = command.env_clear().env("PATH", path).current_dir(&self.directory);
        let output = command.output_in_time()?;
        let stdout = String::from_utf8(output.stdout)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let status = output.status;
        ensure!(status.code() == Some(code), "{script}: {status}: {stdout}{stderr}");
        Ok(stdout)
    }

    fn expect(&self, code: i32, part: &str) -> Result<String> {
        self.run(self.block(part)?, code)
    }

    fn wait_for_metrics(&self, condition: impl Fn(&str) -> bool) -> Result<String> {
        poll_for(TIMEOUT, "the metrics of the standby", || {
            let metrics = self.expect(0, "grep ^zab_digest")?;
            ensure!(condition(&metrics), "{metrics}");
            Ok(Some(metrics))
        })
    }
}

impl Drop for Page {
    /// Stops the server of a failed test. It is no child of this process.
    fn drop(&mut self) {
        if self.directory.join("data").exists() {
            let _already_stopped = self.run("kill -9 \"$(cat server.pid)\"", 0);
        }
    }
}
