//! Tests servers whose pods are recreated while no operator answers.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use tempfile::TempDir;
use testkit::raw_client::RawClient;

use super::harness::{Server, enter_network_namespace, status, wait_for};

/// The longest time from the start of the servers to their quorum.
const QUORUM_MAX: Duration = Duration::from_secs(10);
/// Several times the duration of an election.
const ELECTIONS: Duration = Duration::from_secs(1);

struct Pods {
    running: BTreeMap<u64, Server>,
    voters: u64,
    created: u32,
    home: TempDir,
}

impl Pods {
    /// Starts an ensemble. Its member list also has one observer, which does not run.
    fn serving(voters: u64) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut pods = Self { running: BTreeMap::new(), voters, created: 0, home };
        pods.write_members("");
        let all = Vec::from_iter(1..=voters);
        pods.create(&all);
        pods.assert_quorum();
        pods
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn write_members(&self, directive: &str) {
        let mut text = format!("# operator: check-volumes=true {directive}\n");
        for id in 1..=self.voters + 1 {
            let role = if id > self.voters { "observer" } else { "participant" };
            writeln!(text, "server.{id}=127.0.0.1:228{id}:238{id}:{role};218{id}").unwrap();
        }
        fs::write(self.path("members"), text).unwrap();
    }

    /// Starts servers with a new pod UID, which they find in a mount like that of a kubelet.
    fn create(&mut self, ids: &[u64]) {
        self.run("! grep -q /etc-hosts /proc/self/mountinfo || umount -c /etc/hosts");
        self.created += 1;
        let pod = format!("pods/{}", self.created);
        self.run(&format!(
            "mkdir -p {pod}; cp /etc/hosts {pod}/etc-hosts; mount --bind {pod}/etc-hosts /etc/hosts"
        ));
        for id in ids {
            let zoo_cfg = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\nreconfigEnabled=true\n\
                 standaloneEnabled=false\nmetricsProvider.httpPort=700{id}\ndynamicConfigFile={}\n",
                self.path("members").display()
            );
            let server = Server::start(self.home.path(), &id.to_string(), Some(*id), &zoo_cfg);
            self.running.insert(*id, server);
        }
        ids.iter().for_each(|id| self.running[id].wait_for_line(&["started", "clients"]));
    }

    fn run(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&self.home).status();
        assert!(status.unwrap().success(), "{script}");
    }

    fn stop(&mut self, ids: &[u64]) {
        std::thread::scope(|threads| {
            for id in ids {
                let mut server = self.running.remove(id).unwrap();
                threads.spawn(move || assert!(server.process.terminate().unwrap().success()));
            }
        });
    }

    fn kill(&mut self, ids: &[u64]) {
        self.running.retain(|id, _| !ids.contains(id));
    }

    #[track_caller]
    fn assert_quorum(&self) {
        let start = Instant::now();
        for id in self.running.keys() {
            let is_done =
                |it: &serde_json::Value| it["clients"]["serving"] == true && it["volume"].is_null();
            wait_for("a quorum", || status(*id).filter(is_done));
        }
        println!("servers {:?} serve after {:?}", self.running.keys(), start.elapsed());
        assert!(start.elapsed() < QUORUM_MAX);
    }

    #[track_caller]
    fn assert_no_quorum(&self) {
        std::thread::sleep(ELECTIONS);
        for id in self.running.keys() {
            assert_eq!(status(*id).unwrap()["clients"]["serving"], false);
        }
    }
}

#[test]
#[ignore = "needs namespaces for a pod's mounts; the stage namespaces runs it"]
fn recreated_pods_form_a_quorum_if_all_voters_are_present() {
    if !enter_network_namespace("") {
        return;
    }
    for voters in [1, 3, 5] {
        let mut pods = Pods::serving(voters);
        for count in [voters / 2 + 1, voters] {
            let ids = Vec::from_iter(1..=count);
            pods.kill(&ids);
            pods.create(&ids);
            pods.assert_quorum();
        }
        pods.create(&[voters + 1]);
        pods.assert_quorum();
    }
}

#[test]
#[ignore = "needs namespaces for a pod's mounts; the stage namespaces runs it"]
fn stopped_pods_form_a_quorum_while_another_voter_is_down() {
    if !enter_network_namespace("") {
        return;
    }
    let mut pods = Pods::serving(3);
    pods.stop(&[1]);
    pods.kill(&[3]);
    pods.create(&[1]);
    pods.assert_quorum();

    pods.stop(&[1, 2]);
    for end in [Pods::stop, Pods::kill] {
        pods.create(&[1]);
        end(&mut pods, &[1]);
    }
    pods.create(&[1, 2]);
    pods.assert_quorum();
}

#[test]
#[ignore = "needs namespaces for a pod's mounts; the stage namespaces runs it"]
fn operator_overrules_a_clean_stop() {
    if !enter_network_namespace("") {
        return;
    }
    let mut pods = Pods::serving(3);
    pods.stop(&[1, 2, 3]);
    pods.create(&[1]);
    pods.write_members(&format!("volume.1=copy:{}", pods.created));
    wait_for("the answer", || status(1).filter(|it| it["volume"]["state"] == "copy"));
    pods.create(&[2]);
    pods.assert_no_quorum();
}

#[test]
#[ignore = "needs namespaces for a pod's mounts; the stage namespaces runs it"]
fn disk_snapshot_waits_for_the_voter_with_the_latest_write() {
    if !enter_network_namespace("") {
        return;
    }
    let mut pods = Pods::serving(3);
    pods.kill(&[2, 3]);
    pods.run("cp -a 3 snapshot");
    pods.create(&[2, 3]);
    pods.assert_quorum();
    pods.stop(&[2]);
    pods.assert_quorum();
    // The creation of a session is a write.
    let address = "127.0.0.1:2183".parse().unwrap();
    let session = *wait_for("a session", || RawClient::connect(address, 40_000).ok()).session();
    pods.kill(&[1, 3]);
    pods.run("rm -r 3; mv snapshot 3");
    // In a snapshot of the disk, the marker has the creation time that it records.
    let marker = pods.path("3/version-2/zab-checked");
    let created = fs::metadata(&marker).unwrap().created().unwrap_or(UNIX_EPOCH);
    let created_ns = created.duration_since(UNIX_EPOCH).unwrap().as_nanos();
    let text = fs::read_to_string(&marker).unwrap();
    fs::write(&marker, format!("{} {created_ns}", text.split_once(' ').unwrap().0)).unwrap();

    pods.create(&[2, 3]);
    pods.stop(&[3]);
    pods.create(&[3]);
    pods.assert_no_quorum();
    assert_eq!(
        status(3).unwrap()["volume"]["waits_for"],
        "a leader, all other voters, or the operator"
    );
    pods.create(&[1]);
    pods.assert_quorum();
    RawClient::resume(address, &session).unwrap().close().unwrap();
}
