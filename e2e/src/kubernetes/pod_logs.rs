//! Keeps the logs of a test's pods, including those of pods that are deleted meanwhile.
//!
//! A kubelet writes each run of a container to `NAMESPACE_POD_UID/CONTAINER/RESTARTS.log`, which
//! the lab shows on the host. A file that is open stays readable when the kubelet deletes it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// A kubelet keeps the log of a stopped container for longer than this.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// The open logs by inode and path. A rotation puts a new inode at the same path.
type Logs = BTreeMap<(PathBuf, u64), Log>;

struct Log {
    file: File,
    /// Whether the container already ran when the test began. Its earlier lines are left out.
    is_older: bool,
}

/// A thread that opens each new log.
pub(super) struct PodLogs {
    stop: Sender<()>,
    thread: JoinHandle<Logs>,
}

/// A container that has started again in the same pod.
pub(super) struct Restart {
    pub(super) pod: String,
    pub(super) container: String,
    /// The log of the run that ended.
    pub(super) log: String,
}

impl PodLogs {
    pub(super) fn start(namespaces: &[&str]) -> Self {
        let prefixes = Vec::from_iter(namespaces.iter().map(|name| format!("{name}_")));
        let (mut logs, (stop, stopped)) = (Logs::new(), channel());
        open_new(&prefixes, &mut logs, true);
        let thread = std::thread::spawn(move || {
            loop {
                let is_last = stopped.recv_timeout(SCAN_INTERVAL) != Err(RecvTimeoutError::Timeout);
                open_new(&prefixes, &mut logs, false);
                if is_last {
                    return logs;
                }
            }
        });
        Self { stop, thread }
    }

    /// Writes the logs to `directory`, and returns the restarts that they show.
    pub(super) fn finish(self, directory: &Path) -> std::io::Result<Vec<Restart>> {
        drop(self.stop);
        let mut restarts = Vec::new();
        for ((path, _), mut log) in self.thread.join().expect("the scan does not panic") {
            let mut names = path.iter().rev().map(|it| it.to_string_lossy().into_owned());
            let [run, container, pod] = [(); 3].map(|()| names.next().unwrap_or_default());
            let copy = directory.join(format!("{pod}_{container}_{run}"));
            std::io::copy(
                &mut log.file,
                &mut File::options().create(true).append(true).open(copy)?,
            )?;
            if let (Ok(run @ 1..), false) = (run.replace(".log", "").parse::<u32>(), log.is_older) {
                let ended = directory.join(format!("{pod}_{container}_{}.log", run - 1));
                restarts.push((pod, container, ended));
            }
        }
        let with_log = |(pod, container, ended): (_, _, PathBuf)| {
            let log = String::from_utf8_lossy(&fs::read(ended).unwrap_or_default()).into_owned();
            Restart { pod, container, log }
        };
        Ok(restarts.into_iter().map(with_log).collect())
    }
}

fn open_new(prefixes: &[String], logs: &mut Logs, is_older: bool) {
    let state = std::env::var_os("ZAB_LAB_STATE").unwrap_or_else(|| "/var/lib/zab-lab".into());
    let is_wanted = |pod: &PathBuf| {
        let name = pod.file_name().unwrap_or_default().to_string_lossy();
        prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    let machines = children(Path::new(&state).join("machines"));
    let pods = machines.flat_map(|machine| children(machine.join("pod-logs"))).filter(is_wanted);
    for path in pods.flat_map(children).flat_map(children) {
        // The pod may be gone already.
        let Ok(mut file) = File::open(&path) else { continue };
        if path.extension().is_some_and(|it| it == "log")
            && let Ok(metadata) = file.metadata()
            && file.seek(SeekFrom::Start(if is_older { metadata.len() } else { 0 })).is_ok()
        {
            logs.entry((path, metadata.ino())).or_insert(Log { file, is_older });
        }
    }
}

fn children(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
