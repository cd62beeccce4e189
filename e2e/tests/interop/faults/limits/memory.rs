//! Workloads under which zab-server must stay within the memory limit of its cgroup.

use std::io::Read as _;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use e2e::abuse::abusive_client::{Request, create, request};
use e2e::local::cgroup::Cgroup;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link;
use e2e::local::process::{command, peak_mib};
use e2e::local::server::{ADMIN_SERVER, Kind, Server, TIMEOUT};
use e2e::wait::wait_for;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::{DeleteRequest, SetDataRequest};
use testkit::Random;

use super::connection::{Connection, Options};

/// The superuser `super:secret`, and timeouts that suit a busy machine.
const LINES: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n\
                     tickTime=2000\nsyncLimit=10\ninitLimit=60\npreAllocSize=16384\n";

/// The memory of a znode besides its data.
const ZNODE_BYTES: usize = 100;

fn lines(memory_mib: u64) -> String {
    format!("{LINES}zab.memoryBytes={}\n", memory_mib << 20)
}

/// The memory limit of one server.
struct Limit {
    process_id: u32,
    memory_mib: u64,
    _group: Cgroup,
}

impl Limit {
    fn apply(server: &Server, memory_mib: u64) -> Self {
        let process_id = server.process_id();
        let group = Cgroup::limit_memory(process_id, memory_mib << 20).unwrap();
        Self { process_id, memory_mib, _group: group }
    }

    fn check(&self, after: &str) {
        let peak = peak_mib(self.process_id).expect("the kernel has killed the server");
        println!("peak after {after}: {peak} of {} MiB", self.memory_mib);
        assert!(peak <= self.memory_mib);
    }
}

/// A client that keeps the tree at one size. Each of its writes must succeed.
struct Writer {
    connection: Connection,
    random: Random,
    /// The number and the value size of each znode.
    znodes: Vec<(usize, usize)>,
    created: usize,
    tree_bytes: usize,
}

impl Writer {
    async fn new(server: &Server, tree_mib: usize) -> Self {
        let connection = Connection::open(server.client_address(), Options::default()).await;
        let (random, tree_bytes) = (Random::new(1), tree_mib << 20);
        Self { connection, random, znodes: Vec::new(), created: 0, tree_bytes }
    }

    async fn send(&mut self, requests: impl Iterator<Item = Request>) {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for request in requests {
            bytes += request.1.len() + ZNODE_BYTES;
            batch.push(request);
            if bytes > 2 << 20 {
                self.connection.expect_all(&std::mem::take(&mut batch), 0).await;
                bytes = 0;
            }
        }
        self.connection.expect_all(&batch, 0).await;
    }

    async fn fill(&mut self, value_bytes: usize) {
        let used: usize = self.znodes.iter().map(|(_, bytes)| bytes + ZNODE_BYTES).sum();
        let count = self.tree_bytes.saturating_sub(used) / (value_bytes + ZNODE_BYTES);
        let (numbers, value) = (self.created..self.created + count, vec![7; value_bytes]);
        self.created += count;
        self.znodes.extend(numbers.clone().map(|number| (number, value_bytes)));
        self.send(numbers.map(|it| create(&format!("/{it}"), &value, CreateMode::Persistent)))
            .await;
    }

    /// Removes this percentage of the znodes from the list, and returns them in random order.
    fn take(&mut self, percent: usize) -> Vec<(usize, usize)> {
        let count = self.znodes.len() * percent / 100;
        let take = |_| {
            let index = self.random.below(self.znodes.len() as u64);
            self.znodes.swap_remove(index as usize)
        };
        (0..count).map(take).collect()
    }

    async fn delete(&mut self, percent: usize) {
        let paths = self.take(percent).into_iter().map(|(number, _)| format!("/{number}"));
        let delete = |path: String| {
            request(OpCode::Delete, &DeleteRequest { path: (&path).into(), version: -1 })
        };
        self.send(paths.map(delete)).await;
    }

    async fn overwrite(&mut self, percent: usize, value_bytes: usize) {
        let (taken, value) = (self.take(percent), vec![8; value_bytes]);
        self.znodes.extend(taken.iter().map(|(number, _)| (*number, value_bytes)));
        let set = |(number, _)| {
            let (path, data) = (format!("/{number}"), Some(&value[..]));
            request(OpCode::SetData, &SetDataRequest { path: (&path).into(), data, version: -1 })
        };
        self.send(taken.into_iter().map(set)).await;
    }
}

#[tokio::test]
#[ignore = "writes gigabytes, and needs root"]
async fn refilling_with_larger_values_stays_within_the_limit() {
    let server = Server::temporary("memory-refill", Kind::Zab, &lines(1024)).unwrap();
    let (limit, mut writer) = (Limit::apply(&server, 1024), Writer::new(&server, 460).await);
    for value_bytes in [1000, 2000, 5000, 20_000, 100_000, 400_000] {
        writer.delete(90).await;
        writer.fill(value_bytes).await;
        limit.check(&format!("values of {value_bytes} bytes"));
    }
}

#[tokio::test]
#[ignore = "writes gigabytes, and needs root"]
async fn values_that_change_their_size_keep_all_voters_within_the_limit() {
    let mut ensemble = Ensemble::configured("memory-sizes", &[Kind::Zab; 3], &lines(256)).unwrap();
    (1..=3).for_each(|id| ensemble.start(id).unwrap());
    let leader = ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
    let limits = [1, 2, 3].map(|id| Limit::apply(ensemble.running(id).unwrap(), 256));
    let mut writer = Writer::new(ensemble.running(leader).unwrap(), 115).await;
    for value_bytes in [300_000, 9000, 1200, 50, 600, 3000, 60_000] {
        writer.delete(80).await;
        writer.overwrite(50, 20).await;
        writer.fill(value_bytes).await;
        ensemble.wait_until_in_sync(&[1, 2, 3]).unwrap();
        limits.iter().for_each(|it| it.check(&format!("values of {value_bytes} bytes")));
    }
}

/// A download that reads 1 MiB per second until [`finish`](Self::finish) is called.
struct Download {
    curl: Child,
    is_slow: Arc<AtomicBool>,
    reader: JoinHandle<Vec<u8>>,
}

impl Download {
    /// Returns once the server has frozen its tree.
    fn start(arguments: &[&str]) -> Self {
        let mut curl = command("curl");
        curl.args(["--fail", "--silent", "--show-error", "--noproxy", "*"]).args(arguments);
        let mut curl = curl.stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, mut bytes) = (curl.stdout.take().unwrap(), vec![0]);
        output.read_exact(&mut bytes).unwrap();
        let is_slow = Arc::new(AtomicBool::new(true));
        let is_still_slow = is_slow.clone();
        let reader = std::thread::spawn(move || {
            while (&mut output).take(128 << 10).read_to_end(&mut bytes).unwrap() > 0 {
                if is_still_slow.load(Ordering::Relaxed) {
                    std::thread::sleep(Duration::from_millis(125));
                }
            }
            bytes
        });
        Self { curl, is_slow, reader }
    }

    fn finish(mut self) -> Vec<u8> {
        self.is_slow.store(false, Ordering::Relaxed);
        assert!(self.curl.wait().unwrap().success());
        self.reader.join().unwrap()
    }
}

#[tokio::test]
#[ignore = "writes gigabytes, and needs root"]
async fn slow_downloads_of_a_changing_tree_succeed_within_the_limit() {
    for value_bytes in [10_000, 300] {
        let lines = lines(256) + ADMIN_SERVER;
        let server = Server::temporary("memory-backup", Kind::Zab, &lines).unwrap();
        let (limit, mut writer) = (Limit::apply(&server, 256), Writer::new(&server, 122).await);
        writer.fill(value_bytes).await;
        let url = format!("http://{}/backup/v1/snapshot", server.client_address());
        let backup = || Download::start(&["--user", "super:secret", &url]);
        let expected = backup().finish();
        let url = format!("http://{}/commands/snapshot", server.admin_address().unwrap());
        let admin = Download::start(&["--header", "Authorization: digest super:secret", &url]);
        let first = backup();
        writer.overwrite(100, value_bytes).await;
        let second = backup();
        writer.overwrite(100, value_bytes).await;
        assert!(first.finish() == expected && admin.finish() == expected);
        assert!(second.finish().len() == expected.len());
        limit.check(&format!("downloads with values of {value_bytes} bytes"));
    }
}

#[tokio::test]
#[ignore = "writes gigabytes, and needs root"]
async fn slow_learner_gets_a_changing_tree_within_the_limit() {
    let mut ensemble = Ensemble::with_links("memory-learner", &[Kind::Zab; 3]).unwrap();
    (1..=3).for_each(|id| ensemble.add_lines(id, &lines(256)));
    (2..=3).for_each(|id| ensemble.start(id).unwrap());
    let leader = ensemble.wait_until_healthy(&[2, 3], TIMEOUT).unwrap();
    let limit = Limit::apply(ensemble.running(leader).unwrap(), 256);
    let mut writer = Writer::new(ensemble.running(leader).unwrap(), 122).await;
    writer.fill(10_000).await;
    let snapshots_sent = |ensemble: &Ensemble| {
        let metrics = ensemble.running(leader)?.http_get("/metrics")?.1;
        let count = metrics.lines().find_map(|line| line.strip_prefix("snap_count "));
        anyhow::Ok(count.unwrap_or_default().parse::<u32>()?)
    };
    let before = snapshots_sent(&ensemble).unwrap();
    ensemble.links().set(leader, 1, Link::Limited(8));
    ensemble.start(1).unwrap();
    let has_started = || Ok((snapshots_sent(&ensemble)? > before).then_some(()));
    wait_for(TIMEOUT, "the leader sends a snapshot", has_started).unwrap();
    writer.overwrite(100, 10_000).await;
    ensemble.links().heal();
    ensemble.wait_until_in_sync(&[1, 2, 3]).unwrap();
    assert_eq!(snapshots_sent(&ensemble).unwrap(), before + 1);
    limit.check("a slow learner");
}
