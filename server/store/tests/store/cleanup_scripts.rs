//! Other programs delete the store's files, on a real file system.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use store::offline::{Directories, Repair, Startup, plan_repair, plan_resync, predict_startup};
use store::{EMPTIED_WAIT, Fingerprint, LogFollower, NotRestored, Options, OsDisk, Store};
use tempfile::TempDir;
use testkit::txns;
use tree::DataTree;
use zab::{Epoch, Epochs, Zxid};

pub(crate) const KEEP_THREE: &str =
    "for kind in log snapshot; do ls -t | grep \"^$kind\\.\" | tail -n +4 | xargs rm -f; done";
const GREP_LOG: &str = "ls -t | grep log | tail -n +4 | xargs rm -f";
pub(crate) const EVERYTHING: &str = "find .. -type f -delete";

pub(crate) struct Fixture {
    home: TempDir,
    has_log_dir: bool,
    pub(crate) store: Option<Store>,
    tree: DataTree,
    pub(crate) last: Zxid,
    /// The time of the next check for deleted files.
    now: Instant,
}

impl Fixture {
    /// Returns a running store whose snapshot needs six log files.
    pub(crate) fn new(has_log_dir: bool) -> Self {
        let home = tempfile::tempdir().unwrap();
        let last = Zxid::new(Epoch(1), 0);
        let mut fixture = Self {
            home,
            has_log_dir,
            store: None,
            tree: DataTree::new(0),
            last,
            now: Instant::now(),
        };
        fixture.start().unwrap();
        fixture.store().save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
        fixture.store().save_passwords(&"key".into()).unwrap();
        fs::write(fixture.directories()[0].join("myid"), "1\n").unwrap();
        fixture.write_files(2);
        fixture.snapshot();
        fixture.write_files(6);
        assert_eq!(fixture.restore(), Vec::<PathBuf>::new());
        fixture
    }

    pub(crate) fn directories(&self) -> [PathBuf; 2] {
        ["data", if self.has_log_dir { "wal" } else { "data" }].map(|it| self.home.path().join(it))
    }

    pub(crate) fn in_log(&self, name: &str) -> PathBuf {
        self.directories()[1].join(name)
    }

    pub(crate) fn store(&mut self) -> &mut Store {
        self.store.as_mut().unwrap()
    }

    /// Starts again without closing the store, as after `kill -9`.
    pub(crate) fn start(&mut self) -> store::Result<Zxid> {
        self.store = None;
        let [data, log] = self.directories();
        let options = Options { segment_bytes: 8192, ..Options::default() };
        let (store, found) = Store::open(Arc::new(OsDisk::open(&data, &log)?), options)?;
        store.maintenance().prepare_segment()?;
        (self.store, self.tree) = (Some(store), found.tree);
        Ok(found.last)
    }

    pub(crate) fn assert_complete(&mut self) {
        let digest = self.tree.digest();
        assert_eq!(self.start().unwrap(), self.last);
        assert_eq!(self.tree.digest(), digest);
    }

    pub(crate) fn write(&mut self) {
        self.last = self.last.next();
        let (zxid, payload) = (self.last, txns::create(&mut self.tree, self.last, 20));
        self.store().append(zxid, &payload).unwrap();
        self.store().sync().unwrap();
    }

    pub(crate) fn write_files(&mut self, count: usize) {
        for _ in 0..count {
            // `ls -t` needs different times, and the kernel's clock for files is coarse.
            std::thread::sleep(std::time::Duration::from_millis(12));
            self.store().roll().unwrap();
            self.write();
            self.store().maintenance().prepare_segment().unwrap();
        }
    }

    pub(crate) fn snapshot(&mut self) {
        let tree = self.tree.freeze();
        self.store().begin_snapshot(tree).unwrap().write(&mut |_| {}).unwrap();
    }

    pub(crate) fn run(&self, script: &str) {
        for directory in &self.directories()[..=usize::from(self.has_log_dir)] {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(directory.join("version-2"));
            assert!(command.status().unwrap().success(), "{script}");
        }
    }

    pub(crate) fn check(&mut self) -> Result<Vec<PathBuf>, NotRestored> {
        let now = self.now;
        let found = self.store().maintenance().check_files(now)?;
        assert!(found.failure.is_none(), "{found:?}");
        self.store().maintenance().update_links().unwrap();
        Ok(found.restored)
    }

    /// Checks twice, with enough time in between to restore an emptied directory.
    pub(crate) fn restore(&mut self) -> Vec<PathBuf> {
        assert!(self.check().ok().is_none_or(|restored| restored.is_empty()));
        self.now += EMPTIED_WAIT;
        self.check().unwrap()
    }
}

pub(crate) fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut names =
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

#[test]
fn stopped_server_survives_scripts_that_keep_the_newest_three() {
    for script in [KEEP_THREE, GREP_LOG] {
        for has_log_dir in [false, true] {
            let mut fixture = Fixture::new(has_log_dir);
            // The second run meets the markers that a start without writes has renewed.
            for _ in 0..3 {
                fixture.store = None;
                fixture.run(script);
                assert!(!fixture.in_log("version-2/log.100000003").exists());
                fixture.assert_complete();
            }
        }
    }
}

#[test]
fn deleted_marker_returns_unless_the_newest_log_is_gone_too() {
    let mut fixture = Fixture::new(true);
    fixture.run("rm -f zab-log");
    fixture.assert_complete();
    fixture.run("rm -f zab-log log.100000008");
    assert!(fixture.start().is_err());
    assert!(!fixture.in_log("version-2/zab-log").exists());
}

#[test]
fn running_server_restores_its_files_and_continues() {
    for script in [KEEP_THREE, GREP_LOG, "rm -f log.*", "rm -f snapshot.*", EVERYTHING] {
        for has_log_dir in [false, true] {
            let mut fixture = Fixture::new(has_log_dir);
            fixture.run(script);
            // This write may go to a file without a name.
            fixture.write();
            assert_ne!(fixture.restore(), Vec::<PathBuf>::new(), "{script}");
            assert_eq!(fixture.restore(), Vec::<PathBuf>::new(), "{script}");
            fixture.write();
            let [data, log] = fixture.directories();
            assert!(OsDisk::open(&data, &log).is_err(), "{script} has removed the lock");
            assert_eq!(fs::read_to_string(data.join("myid")).unwrap(), "1\n");
            let key = data.join("version-2/zab-session-key").metadata().unwrap();
            assert_eq!(key.permissions().mode() & 0o777, 0o600);
            // The restored files are protected like the originals.
            fixture.store = None;
            fixture.run("rm -f log.100000003 log.100000004");
            fixture.assert_complete();
            assert_eq!(fixture.store().epochs(), Epochs { accepted: Epoch(1), current: Epoch(1) });
        }
    }
}

#[test]
fn burst_of_small_log_files_is_restored() {
    let mut fixture = Fixture::new(false);
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    // The fixture has six files already.
    fixture.write_files(store::open_logs_max(limit).min(50) as usize - 6);
    fixture.run(EVERYTHING);
    fixture.restore();
    fixture.assert_complete();
}

#[test]
fn restored_epochs_are_the_last_saved_ones() {
    let mut fixture = Fixture::new(false);
    let epochs = Epochs { accepted: Epoch(7), current: Epoch(1) };
    fixture.store().save_epochs(epochs).unwrap();
    fixture.store().forget_identity().unwrap();
    fixture.run(EVERYTHING);
    fixture.restore();
    assert!(!fixture.in_log("version-2/zab-session-key").exists());
    fixture.assert_complete();
    assert_eq!(fixture.store().epochs(), epochs);
}

#[test]
fn backup_stream_has_no_gap_after_everything_was_deleted() {
    let mut fixture = Fixture::new(false);
    let (files, from) = (fixture.store().maintenance(), Zxid::new(Epoch(1), 3));
    let fingerprint: Fingerprint = LogFollower::fingerprint(&files, from).unwrap().unwrap();
    let mut follower = LogFollower::open(&files, from, fingerprint, (fixture.last, 0)).unwrap();
    fixture.run(EVERYTHING);
    fixture.write();
    fixture.restore();
    fixture.write();
    follower.read(fixture.last, usize::MAX).unwrap();
    assert_eq!(follower.last(), fixture.last);
}

#[test]
fn removed_or_replaced_directory_is_left_alone() {
    let mut fixture = Fixture::new(false);
    let directory = fixture.in_log("version-2");
    fs::rename(&directory, fixture.in_log("old")).unwrap();
    assert!(fixture.check() == Err(NotRestored::DirectoryLost) && !directory.exists());
    fs::create_dir(&directory).unwrap();
    assert!(fixture.check() == Err(NotRestored::DirectoryLost) && names(&directory).is_empty());
    assert_eq!(fixture.start().unwrap(), Zxid::ZERO);
    assert!(!fixture.in_log("zab-links").exists());
}

#[test]
fn link_never_brings_back_the_end_of_the_log() {
    for script in ["rm log.100000008", "rm log.*"] {
        let mut fixture = Fixture::new(false);
        fixture.store = None;
        fixture.run(script);
        assert!(fixture.start().is_err(), "{script}");
        assert!(!fixture.in_log("version-2/log.100000008").exists());
    }
}

#[test]
fn links_of_another_history_are_not_used() {
    let (mut fixture, mut other) = (Fixture::new(false), Fixture::new(false));
    other.store().truncate(Zxid::new(Epoch(1), 7)).unwrap();
    let payload = txns::create(&mut DataTree::new(0), other.last, 99);
    other.store().append(Zxid::new(Epoch(1), 8), &payload).unwrap();
    other.store().sync().unwrap();
    fixture.run("rm -f log.*");
    let newest = "version-2/log.100000008";
    fs::copy(other.in_log(newest), fixture.in_log(newest)).unwrap();
    assert!(fixture.start().is_err());
    assert!(!fixture.in_log("version-2/log.100000007").exists());
}

#[test]
fn links_are_not_mixed_into_the_files_of_a_peer() {
    let mut fixture = Fixture::new(false);
    let (mut peer, newest) = (Fixture::new(false), fixture.last);
    // The peer has the same transactions and the same newest file, but cut its log elsewhere.
    peer.store().truncate(Zxid::new(Epoch(1), 2)).unwrap();
    for (zxid, payload) in fixture.store().read_after(Zxid::new(Epoch(1), 2), usize::MAX).unwrap() {
        if zxid == newest {
            peer.store().roll().unwrap();
        }
        peer.store().append(zxid, &payload).unwrap();
    }
    peer.store().sync().unwrap();
    fixture.run(&format!("rm -f ./* && cp {}/* .", peer.in_log("version-2").display()));
    fixture.assert_complete();
    assert!(!fixture.in_log("version-2/log.100000004").exists());
}

#[test]
fn copy_without_hard_links_has_the_deleted_files() {
    let mut fixture = Fixture::new(false);
    fixture.store = None;
    fixture.run(KEEP_THREE);
    fixture.run("cd ../.. && cp -r data copy && rm -r data && mv copy data");
    fixture.assert_complete();
}

#[test]
fn links_are_released_when_the_log_moves() {
    let mut fixture = Fixture::new(false);
    fixture.store = None;
    fixture.run("mkdir -p ../../wal/version-2 && mv log.* zab-log ../../wal/version-2");
    fixture.has_log_dir = true;
    fixture.assert_complete();
    for name in ["zab-links", "version-2/zab-marker"] {
        assert!(!fixture.home.path().join("data").join(name).exists());
    }
}

#[test]
fn links_end_with_their_snapshot_or_history() {
    let mut fixture = Fixture::new(false);
    let links = fixture.in_log("zab-links");
    fixture.store().truncate(Zxid::new(Epoch(1), 4)).unwrap();
    assert_eq!(names(&links), ["100000003", "100000004"]);
    (fixture.tree, fixture.last) = (fixture.store().reload().unwrap(), Zxid::new(Epoch(1), 4));
    fixture.snapshot();
    assert!(!links.exists());
    // The older files are not needed, so their deletion is no error.
    fixture.run("rm -f log.10000000[123] snapshot.0 snapshot.100000002");
    assert!(fixture.restore().is_empty());
    let tree = fixture.tree.freeze();
    fixture.store().install_snapshot(Zxid::new(Epoch(1), 9), &tree).unwrap();
    assert!(!links.exists());
    assert!(fixture.restore().is_empty());
}

#[test]
fn links_are_inside_if_they_cannot_be_beside() {
    let mut fixture = Fixture::new(false);
    fixture.run("rm -r ../zab-links && touch ../zab-links");
    fixture.assert_complete();
    fixture.run("rm -f log.100000003");
    fixture.assert_complete();
    let [data, log] = fixture.directories();
    assert_eq!(store::unknown_files(&data, &log), Vec::<PathBuf>::new());
}

#[test]
fn offline_commands_see_what_a_start_would_restore() {
    let mut fixture = Fixture::new(true);
    fixture.store = None;
    fixture.run(KEEP_THREE);
    let [data, log] = fixture.directories();
    let (directories, before) =
        (Directories::configured(&data, Some(&log)), names(&log.join("version-2")));
    let startup = predict_startup(&directories).unwrap();
    assert!(matches!(&startup, Startup::Loads(it) if it.last == fixture.last), "{startup:?}");
    assert_eq!(names(&log.join("version-2")), before);
    let plan = plan_resync(&directories).unwrap();
    let mut repair = Repair::start(&directories, &plan, "").unwrap();
    while repair.advance().unwrap() {}
    drop(repair);
    assert_eq!(fixture.start().unwrap(), Zxid::ZERO);
    assert!(log.join("version-2/damaged-1.log.100000003").exists());
}

#[test]
fn only_closed_and_needed_log_files_have_a_second_name() {
    let mut fixture = Fixture::new(false);
    let directory = fixture.in_log("version-2");
    let linked = || {
        let is_linked = |name: &String| directory.join(name).metadata().unwrap().nlink() > 1;
        Vec::from_iter(names(&directory).into_iter().filter(is_linked))
    };
    assert_eq!(linked(), [3, 4, 5, 6, 7].map(|number| format!("log.10000000{number}")));
    assert!(fixture.store().maintenance().needs_snapshot_for_links());
    fixture.snapshot();
    // The snapshot has all of the previous file, so a restart and a new file need no link either.
    fixture.assert_complete();
    fixture.write();
    assert!(linked().is_empty() && !fixture.in_log("zab-links").exists());
    assert!(!fixture.store().maintenance().needs_snapshot_for_links());
}

#[test]
fn emptied_directory_is_restored_only_after_the_wait() {
    for script in ["rm -rf ./*", "rm -f log.100000008", "rm -f zab.lock snapshot.*"] {
        for has_log_dir in [false, true] {
            let mut fixture = Fixture::new(has_log_dir);
            fixture.run(script);
            for pause in [Duration::ZERO, Duration::ZERO, EMPTIED_WAIT / 2] {
                fixture.now += pause;
                assert_eq!(fixture.check(), Err(NotRestored::Emptied), "{script}");
            }
            let now = fixture.now;
            let at_exit = fixture.store().maintenance().restore_deleted(now);
            assert_eq!(at_exit.unwrap_err(), NotRestored::Emptied);
            fixture.now += EMPTIED_WAIT / 2;
            assert!(!fixture.check().unwrap().is_empty());
            fixture.assert_complete();
        }
    }
}

#[test]
fn election_writes_nothing_into_an_emptied_directory_until_it_is_restored() {
    let mut fixture = Fixture::new(false);
    fixture.run("rm -rf ./*");
    let epochs = Epochs { accepted: Epoch(2), current: Epoch(2) };
    fixture.store().save_epochs(epochs).unwrap();
    fixture.snapshot();
    assert_eq!(names(&fixture.in_log("version-2")), [""; 0]);
    fixture.now = Instant::now();
    fixture.restore();
    fixture.assert_complete();
    assert_eq!(fixture.store().epochs(), epochs);
    // With a part of the history left, a restart could still use the promise.
    for (accepted, script) in [(3, "rm zab.lock"), (4, "rm snapshot.*")] {
        fixture.run(script);
        fixture.store().save_epochs(Epochs { accepted: Epoch(accepted), ..epochs }).unwrap();
        let saved = fs::read_to_string(fixture.in_log("version-2/acceptedEpoch")).unwrap();
        assert!(saved.starts_with(&format!("{accepted}\n")), "{script}");
    }
}

#[test]
fn other_deletions_are_restored_by_the_second_check() {
    for script in [KEEP_THREE, "rm snapshot.100000002", "rm log.100000007", "rm currentEpoch"] {
        let mut fixture = Fixture::new(false);
        fixture.run(script);
        assert_eq!(fixture.check(), Err(NotRestored::Unconfirmed), "{script}");
        assert!(!fixture.check().unwrap().is_empty());
        fixture.assert_complete();
    }
}

#[test]
fn backup_beside_a_running_server_is_never_mixed_with_its_files() {
    for has_log_dir in [false, true] {
        let mut fixture = Fixture::new(has_log_dir);
        fixture.run("tar -cf ../backup.tar .");
        let in_backup = fixture.last;
        fixture.write_files(3);
        fixture.run("rm -rf ./* && tar -xf ../backup.tar");
        for _ in 0..3 {
            assert!(matches!(fixture.check(), Err(NotRestored::ForeignFile(_))));
            fixture.now += EMPTIED_WAIT;
        }
        assert_eq!(fixture.start().unwrap(), in_backup);
    }
}

#[test]
fn old_snapshot_from_elsewhere_does_not_stop_the_restoring() {
    let mut fixture = Fixture::new(false);
    fixture.run("cp snapshot.0 snapshot.1 && rm log.100000004");
    assert!(!fixture.restore().is_empty());
    fixture.assert_complete();
}

#[test]
fn empty_marker_needs_the_second_one_or_a_repair() {
    let mut fixture = Fixture::new(false);
    fixture.store = None;
    fixture.run(": > zab-log");
    fixture.assert_complete();
    fixture.store = None;
    fixture.run(": > zab-log && rm zab-marker");
    assert!(fixture.start().unwrap_err().to_string().contains("zab-log: the file is empty"));
    let directories = Directories::configured(&fixture.directories()[0], None);
    assert!(matches!(predict_startup(&directories).unwrap(), Startup::Refuses(_)));
    let plan = plan_repair(&directories, None).unwrap();
    assert!(plan.loss.is_some_and(|loss| loss.may_be_more));
    let mut repair = Repair::start(&directories, &plan, "").unwrap();
    while repair.advance().unwrap() {}
    drop(repair);
    // The repair of an earlier release leaves an empty marker.
    fixture.run("test -s zab-log && : > zab-log");
    fixture.assert_complete();
}

#[test]
fn outdated_second_marker_does_not_vouch_for_empty_log_files() {
    let mut fixture = Fixture::new(false);
    fixture.run("cp zab-marker ../old-marker");
    fixture.snapshot();
    fixture.write_files(1);
    fixture.store = None;
    // An earlier release has written the last file, and `kubectl cp` has lost all linked files.
    fixture.run("mv ../old-marker zab-marker && : > zab-log && : > log.100000009");
    assert!(fixture.start().unwrap_err().to_string().contains("zab-log: the file is empty"));
}

#[test]
fn link_that_cannot_be_removed_stops_nothing_and_is_never_used() {
    let mut fixture = Fixture::new(false);
    // Not even root can unlink a directory, as other users cannot in a directory of root's.
    fixture.run("rm ../zab-links/100000003 && mkdir ../zab-links/100000003");
    for _ in 0..3 {
        fixture.write_files(1);
        fixture.snapshot();
    }
    assert!(fixture.store().maintenance().remove_old(3, None).unwrap().logs > 0);
    let error = fixture.store().maintenance().update_links().unwrap_err().to_string();
    assert!(error.contains("zab-links"), "{error}");
    fixture.write();
    fixture.write_files(5);
    fixture.store = None;
    fixture.run(KEEP_THREE);
    fixture.assert_complete();
    assert!(!fixture.in_log("version-2/log.100000003").exists());
    fixture.run("rm -r ../zab-links");
    fixture.snapshot();
    assert!(!fixture.in_log("version-2/.zab-links").exists());
}

#[test]
fn purge_of_the_file_that_ends_with_the_snapshot_is_no_deletion() {
    let mut fixture = Fixture::new(false);
    fixture.snapshot();
    fixture.write_files(1);
    // A full volume leaves only the newest snapshot, and the purge then takes this file too.
    fixture.run("rm snapshot.0 snapshot.100000002 log.10000000[1-8]");
    assert_eq!(fixture.check(), Ok(Vec::new()));
}
