//! Keeps a server from voting on a volume that may be an old copy.
//!
//! A copy lacks the writes that its original acknowledged later, so a majority that includes it
//! could elect a leader without them. A server sees that its files were copied, but not that its
//! whole disk was. In a new pod it therefore votes only after it has synchronized with a leader, or
//! after the operator has recognized the PVC.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{fs, io};

use store::placement::{CHECKED, VERSION_DIR};
use tokio::time::sleep;
use zab::{MemberStatus, ServerId};

use super::members_file;
use crate::admin::monitor::Monitor;
use crate::admin::sources::blocking;
use crate::admin::staged_restore::restart_process;
use crate::config::Config;
use crate::core_loop::CoreHandle;
use crate::monitoring::status::{VolumeState, VolumeStatus};
use crate::peers::security::PeerSecurity;

/// How long a server in a new pod waits for the operator before it votes. An ensemble must be able
/// to start without one. The time covers an operator that moves to another node, and a kubelet's
/// periodic refresh. A later answer still applies until the server has a leader.
const OPERATOR_WAIT: Duration = Duration::from_mins(2);
/// How often the server looks for a leader and for the operator's answer.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The pod UID of a server whose container runtime does not show it.
const UNKNOWN_POD: &str = "unknown";
/// The content of the marker file on a volume that the operator has recognized as a copy.
const COPY: &str = "copy";

/// The check of one server's volume, from its start until it has a leader.
pub(crate) struct VolumeCheck {
    id: ServerId,
    pod_uid: String,
    /// The file that names the last pod in which the volume passed the check.
    marker: PathBuf,
    /// `None` if nothing is in doubt.
    state: Option<VolumeState>,
    /// Whether the marker proves that the files were not copied.
    has_own_files: bool,
    /// Whether the server must not name itself to its peers until one of them has reached it.
    awaits_contact: bool,
}

impl VolumeCheck {
    /// Begins the check for the loaded data. Returns `None` without an operator that answers it.
    pub(crate) fn begin(config: &Config, id: ServerId, data: &store::Recovered) -> Option<Self> {
        config.directive("check-volumes")?;
        let listed = config.ensemble.members.as_ref().filter(|_| !config.follows_source())?;
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let pod_uid = pod_uid(&mounts).unwrap_or(UNKNOWN_POD).to_owned();
        let marker = config.process.data_dir.join(VERSION_DIR).join(CHECKED);
        // The only voter has no other to wait for. That includes the survivor of a recovery.
        let has_peers = listed.voters().any(|voter| voter != id);
        let has_history = data.trusted && data.epochs.current.0 > 0;
        let state = read_marker(&marker, &pod_uid).filter(|_| has_peers && has_history);
        // A copy of a site has the ids of the original, but the other sites dial the original.
        let awaits_contact = config.forwarded_peer_ports().is_some()
            && has_peers
            && listed.voters().any(|voter| voter == id)
            && (state.is_some() || !data.trusted && listed.version().0 > 0);
        let has_own_files = has_own_creation_time(&marker);
        Some(Self { id, pod_uid, marker, state, has_own_files, awaits_contact })
    }

    /// Whether the server must start without a vote.
    pub(crate) fn blocks_vote(&self) -> bool {
        self.state.is_some()
    }

    /// Applies the check to the peer connections and the status, before they start.
    pub(crate) fn prepare(&self, security: &PeerSecurity, monitor: &Monitor) {
        security.set_awaits_contact(self.awaits_contact);
        self.publish(monitor);
    }

    fn publish(&self, monitor: &Monitor) {
        let has_own_files = self.has_own_files;
        let status = |state| VolumeStatus { pod_uid: self.pod_uid.clone(), state, has_own_files };
        monitor.set_volume(self.state.map(status));
    }

    /// Runs until the server has a leader, or its volume is known to be the original.
    pub(crate) async fn run(
        mut self,
        mut config: Rc<Config>,
        environment: BTreeMap<String, String>,
        (core, security, monitor): (CoreHandle, PeerSecurity, Rc<Monitor>),
    ) {
        let (started, mut votes) = (Instant::now(), !self.blocks_vote());
        self.log_state();
        let has_leader =
            || core.inspect(|it| it.status().member_status != MemberStatus::Looking) == Some(true);
        while self.state.is_some() && !has_leader() {
            let answer = self.answer(&config);
            let next = next_state(self.state, answer);
            let is_overdue = || {
                !votes && next == Some(VolumeState::Unchecked) && started.elapsed() >= OPERATOR_WAIT
            };
            if next == self.state && !is_overdue() {
                let is_new = |new: &Config| self.answer(new) != answer;
                let polls = async {
                    while !has_leader() && !is_overdue() {
                        sleep(POLL_EVERY).await;
                    }
                };
                let new = tokio::select! {
                    new = members_file::wait_for(&config, &environment, is_new) => Some(new),
                    () = polls => None,
                };
                config = new.map_or(config, Rc::new);
                continue;
            }
            self.state = next;
            match next {
                Some(VolumeState::Unchecked) => tracing::warn!(
                    "the operator has not said whether the volume is a restored copy; voting anyway"
                ),
                Some(VolumeState::Copy) => self.write_marker(None).await,
                Some(VolumeState::Restored) | None => security.set_awaits_contact(false),
            }
            if next != Some(VolumeState::Copy) {
                votes = true;
                core.trust();
            } else if votes {
                tracing::error!("the volume is a restored copy; restarting without a vote");
                tracing::error!("{:#}", restart_process());
                std::process::exit(1);
            }
            if next != Some(VolumeState::Unchecked) {
                self.log_state();
            }
            self.publish(&monitor);
        }
        self.write_marker(Some(self.pod_uid.clone())).await;
        monitor.set_volume(None);
    }

    /// Returns the operator's answer for this pod.
    fn answer(&self, config: &Config) -> Option<Answer> {
        let (answer, pod_uid) =
            config.directive(&format!("volume.{}", self.id))?.split_once(':')?;
        match answer {
            _ if pod_uid != self.pod_uid => None,
            "original" => Some(Answer::Original),
            "copy" => Some(Answer::Copy),
            "restored" => Some(Answer::Restored),
            _ => None,
        }
    }

    fn log_state(&self) {
        match self.state {
            Some(VolumeState::Unchecked) => tracing::info!(
                "this server is in a new pod; it votes when it has synchronized with a leader, or \
                 when the operator has recognized its volume"
            ),
            Some(VolumeState::Copy) => tracing::warn!(
                "the volume is a restored copy; this server has no vote until it has synchronized \
                 with a leader"
            ),
            Some(VolumeState::Restored) => tracing::warn!(
                "the volume is a restored copy, and this server votes because no original is left"
            ),
            None => {}
        }
    }

    /// A failure is safe: the next start repeats the check.
    async fn write_marker(&self, pod_uid: Option<String>) {
        let marker = self.marker.clone();
        if let Err(error) = blocking(move || write_marker(&marker, pod_uid.as_deref())).await {
            tracing::warn!(%error, path = %self.marker.display(), "failed to write a file");
        }
    }
}

/// What the operator has found out about the PVCs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Original,
    Copy,
    /// The volume is a copy, and so are those of all other voters.
    Restored,
}

fn next_state(state: Option<VolumeState>, answer: Option<Answer>) -> Option<VolumeState> {
    match (state?, answer) {
        (_, Some(Answer::Restored)) => Some(VolumeState::Restored),
        (VolumeState::Unchecked, Some(Answer::Copy)) => Some(VolumeState::Copy),
        (VolumeState::Unchecked, Some(Answer::Original)) => None,
        // Files that were restored into the original PVC are still a copy.
        _ => state,
    }
}

/// Finds the pod's UID in the paths that the kubelet mounts. A variable for it would change the pod
/// template, and so restart every ensemble.
fn pod_uid(mountinfo: &str) -> Option<&str> {
    let (before, _) = mountinfo.split_once("/etc-hosts ")?;
    let (parent, uid) = before.rsplit_once('/')?;
    parent.ends_with("/pods").then_some(uid)
}

/// Returns the doubt about the volume that has `marker`, if there is one.
fn read_marker(marker: &Path, pod_uid: &str) -> Option<VolumeState> {
    let text = fs::read_to_string(marker).unwrap_or_default();
    match text.trim().split_once(' ') {
        _ if text.trim() == COPY => Some(VolumeState::Copy),
        Some((_, created)) if created != creation_time(marker) => Some(VolumeState::Copy),
        Some((pod, _)) if pod == pod_uid => None,
        _ => Some(VolumeState::Unchecked),
    }
}

/// Whether `marker` exists and has the creation time that it records.
fn has_own_creation_time(marker: &Path) -> bool {
    let (text, created) = (fs::read_to_string(marker).unwrap_or_default(), creation_time(marker));
    created != "0" && text.split_whitespace().nth(1) == Some(&created)
}

/// Records the pod in which the volume has passed the check, or else that it is a copy. The file
/// has its own creation time, which no tool that copies files can preserve.
fn write_marker(marker: &Path, pod_uid: Option<&str>) -> io::Result<()> {
    store::volume::replace_with(marker, None, |new| match pod_uid {
        Some(pod_uid) => format!("{pod_uid} {}\n", creation_time(new)),
        None => format!("{COPY}\n"),
    })
}

/// Returns 0 on a file system without creation times.
fn creation_time(path: &Path) -> String {
    let created = fs::metadata(path).and_then(|metadata| metadata.created()).ok();
    created
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default()
        .as_nanos()
        .to_string()
}

#[cfg(test)]
mod tests {
    use VolumeState::{Copy, Restored, Unchecked};

    use super::*;

    #[test]
    fn pod_uid_is_read_from_the_mount_of_the_hosts_file() {
        let mounts = "7 1 0:5 / /conf ro - tmpfs tmpfs rw\n\
                      8 1 8:1 /var/lib/kubelet/pods/6f-1c/etc-hosts /etc/hosts rw - ext4 /dev/a rw";
        assert_eq!(pod_uid(mounts), Some("6f-1c"));
        assert_eq!(pod_uid("8 1 8:1 /containers/6f/hosts /etc/hosts rw - ext4 /dev/a rw"), None);
    }

    #[test]
    fn marker_counts_only_in_its_pod_and_on_its_volume() {
        let directory = tempfile::tempdir().unwrap();
        let [marker, copied] = ["marker", "copied"].map(|name| directory.path().join(name));
        assert_eq!(read_marker(&marker, "a"), Some(Unchecked));
        write_marker(&marker, Some("a")).unwrap();
        assert_eq!([read_marker(&marker, "a"), read_marker(&marker, "b")], [None, Some(Unchecked)]);
        // File times have the resolution of the kernel's tick.
        std::thread::sleep(Duration::from_millis(20));
        fs::copy(&marker, &copied).unwrap();
        assert_eq!(read_marker(&copied, "a"), (creation_time(&copied) != "0").then_some(Copy));
        assert_eq!(has_own_creation_time(&marker), creation_time(&marker) != "0");
        assert!(!has_own_creation_time(&copied));
        write_marker(&marker, None).unwrap();
        assert_eq!(read_marker(&marker, "a"), Some(Copy));
    }

    #[test]
    fn copy_stays_one_unless_no_original_is_left() {
        let next = |state, answer| next_state(Some(state), Some(answer));
        assert_eq!(next(Unchecked, Answer::Original), None);
        assert_eq!(next(Unchecked, Answer::Copy), Some(Copy));
        assert_eq!(next(Copy, Answer::Original), Some(Copy));
        assert_eq!(next(Copy, Answer::Restored), Some(Restored));
    }
}
