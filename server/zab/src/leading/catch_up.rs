//! Sends a learner the history that it lacks, in chunks. Each chunk is sent once the previous one
//! is flushed.
//!
//! Transactions that are committed meanwhile wait in the leader's log, in memory or on disk,
//! instead of in the link's queue. A large snapshot may therefore take any amount of time under any
//! write load. The leader sends the rest afterwards, and starts forwarding proposals with the last
//! chunk.

use bytes::Bytes;

use super::{Leading, Stage};
use crate::capabilities::Capabilities;
use crate::ensemble::Membership;
use crate::io::{LinkId, LogReadError, Output, ReadPurpose, SMALL_DIFF_BYTES};
use crate::log_view::header_of;
use crate::message::Message;
use crate::progress::{self, Progress};
use crate::server::{Server, send};
use crate::synchronization::{LearnerKind, SyncPlan, plan_sync};
use crate::zxid::{Epoch, Millis, Zxid};

/// The number of chunks in the in-memory history window. Chunks are small so that the next one is
/// still in memory while one is in flight.
const CHUNKS_PER_WINDOW: usize = 8;

/// The maximum number of concurrent log lookups. They compete with writes for the disk.
const LOG_LOOKUPS_MAX: usize = 2;

/// How long a leader that withholds copies waits for voters that need none. Servers that start
/// together do not connect at the same moment.
const VOTERS_WAIT_MS: u64 = 1_000;

/// The last zxid that is assumed for a learner that needs a snapshot.
const NO_HISTORY: Zxid = Zxid(-1);

/// The state to which learners are synchronized.
struct Target {
    epoch: Epoch,
    /// The end of the history that a learner adopts. It is the end of the whole log until the epoch
    /// is established.
    committed: Zxid,
    /// The text of the configuration that is current as of `committed`.
    config: Bytes,
    /// The start of the epoch once a quorum has adopted it, and zero before. That zxid stands for
    /// the whole history of the earlier epochs.
    epoch_start: Zxid,
}

impl Leading {
    fn target(&self, server: &Server) -> Target {
        let is_established = self.stage == Stage::Broadcast;
        let committed = if is_established { server.log.committed() } else { server.log.last() };
        let epoch_start = if is_established { self.epoch.start() } else { Zxid::ZERO };
        let config = match &self.first_configuration {
            Some(first) => first.text.clone(),
            None => server.configurations.as_of(committed).text.clone(),
        };
        Target { epoch: self.epoch, committed, config, epoch_start }
    }

    /// Starts synchronizing the learners that have promised to the epoch.
    pub(super) fn synchronize_promised(
        &mut self,
        server: &Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) {
        assert!(self.stage.may_send_history(), "synchronization starts from a settled log");
        self.has_withheld_copy = false;
        let waits = |it: &Progress| matches!(it.stage, progress::Stage::Promised { .. });
        if !self.learners.iter().any(waits) {
            return;
        }
        let target = self.target(server);
        let may_fail = self.stage != Stage::Broadcast && server.configurations.next.is_some();
        let current_version = server.configurations.current.version.0;
        let awaits_voters =
            self.stage != Stage::Broadcast && now.since(self.stage_since) < VOTERS_WAIT_MS;
        let withholds_copies = self.restrictions.withholds_copies
            && (awaits_voters || !self.needs_copy_to_lead(server, &target));
        for progress in self.learners.iter_mut() {
            let progress::Stage::Promised { last, committed } = progress.stage else { continue };
            if progress.awaits_commit_after(server.log.committed()) {
                continue;
            }
            let is_buffered = is_apache(progress);
            let plan = plan_sync(&server.log, target.committed, last, kind_of(progress, &target));
            // The lookup also compares the size of the DIFF with that of a snapshot.
            let needs_lookup = match plan {
                SyncPlan::Snap => is_before_window(server, last),
                SyncPlan::Diff { after } | SyncPlan::Trunc { to: after } => {
                    is_buffered && is_large_diff(server, after, target.committed)
                }
            };
            if needs_lookup {
                // Wait for a free lookup slot. Even a learner that disconnects at once costs a disk
                // read.
                if self.log_lookups.len() < LOG_LOOKUPS_MAX {
                    self.log_lookups.insert(progress.link);
                    start_lookup(progress, last, committed, now, outputs);
                }
                continue;
            }
            if withholds_copies && is_copy(plan, last, &target) {
                self.has_withheld_copy = true;
                continue;
            }
            if plan == SyncPlan::Snap {
                // Wait until the local disk has caught up with the commits. A snapshot taken now
                // would remove transactions from the learner's disk that a commit may rely on, and
                // resend them only afterwards.
                let awaits_disk = server.log.delivered() < committed;
                // A snapshot holds only the latest configuration. While that one may still fail,
                // the learner must already know the previous one.
                let lacks_configuration = may_fail && progress.config_version < current_version;
                if awaits_disk || lacks_configuration {
                    continue;
                }
            }
            send_common(server, progress, last.min(target.committed), outputs);
            begin(server, &target, progress, plan, now, outputs);
        }
        debug_assert!(self.log_lookups.len() <= LOG_LOOKUPS_MAX, "the log lookups are bounded");
    }

    /// Whether this server has no quorum unless another learner copies its state.
    fn needs_copy_to_lead(&self, server: &Server, target: &Target) -> bool {
        let needs_none = |progress: &Progress| match progress.stage {
            progress::Stage::Informed | progress::Stage::Promising => false,
            progress::Stage::Promised { last, .. } => {
                let plan =
                    plan_sync(&server.log, target.committed, last, kind_of(progress, target));
                !is_copy(plan, last, target) || is_before_window(server, last)
            }
            _ => true,
        };
        !self.is_quorum_with(server, needs_none)
    }

    /// Restarts a learner's timeout after it has received part of a snapshot. A leader that needs
    /// this voter for its first quorum waits too, or every attempt would start the transfer again.
    pub(crate) fn on_link_progress(&mut self, now: Millis, link: LinkId) {
        if let Some(progress) = self.learners.at_link(link)
            && matches!(progress.stage, progress::Stage::CatchingUp { .. })
        {
            progress.since = now;
            if progress.was_sent_snapshot && progress.membership == Membership::Voter {
                self.stage_since = now;
            }
        }
    }

    /// Sends the next chunk after the previous one was flushed.
    pub(crate) fn on_flushed(
        &mut self,
        server: &Server,
        now: Millis,
        link: LinkId,
        outputs: &mut Vec<Output>,
    ) {
        let target = self.target(server);
        if let Some(progress) = self.learners.at_link(link)
            && let progress::Stage::CatchingUp { sent } = progress.stage
        {
            send_more(server, &target, progress, sent, now, outputs);
        }
    }

    /// Handles the result of reading the log on disk for a learner.
    pub(crate) fn on_log_read(
        &mut self,
        server: &Server,
        now: Millis,
        link: LinkId,
        entries: Result<Vec<(Zxid, Bytes)>, LogReadError>,
        outputs: &mut Vec<Output>,
    ) {
        let target = self.target(server);
        let was_lookup = self.log_lookups.remove(&link);
        if let Some(progress) = self.learners.at_link(link) {
            match progress.stage {
                progress::Stage::AwaitingLookup { committed, compared } => match entries {
                    Ok(entries) if starts_with(&entries, compared) => {
                        begin_diff_from_disk(&target, progress, compared, entries, now, outputs);
                    }
                    Ok(_) => {
                        let preceding = compared.map(|zxid| Zxid(zxid.0 - 1));
                        fall_back_to_snapshot(progress, committed, preceding, now, outputs);
                    }
                    Err(error) => {
                        fall_back_to_snapshot(progress, committed, error.preceding, now, outputs);
                    }
                },
                progress::Stage::CatchingUp { .. } => match entries {
                    Ok(entries) => send_entries(&target, progress, None, entries, now, outputs),
                    Err(error) => {
                        // The learner will reconnect and report its new position.
                        let id = progress.id;
                        self.learners.drop_learner(id, &error.to_string(), outputs);
                    }
                },
                _ => {}
            }
        }
        if was_lookup {
            self.synchronize_promised(server, now, outputs);
        }
    }
}

/// Asks the store for the transactions after `last`, the end of the learner's log. The read starts
/// with `last` itself if the learner compares that transaction with its own.
fn start_lookup(
    progress: &mut Progress,
    last: Zxid,
    committed: Zxid,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    let purpose = ReadPurpose::StartDiff { is_buffered: is_apache(progress) };
    let compared = (compares_history(progress) && last.counter() > 1).then_some(last);
    let after = compared.map_or(last, |zxid| Zxid(zxid.0 - 1));
    outputs.push(Output::ReadLog { link: progress.link, after, purpose });
    progress.enter(progress::Stage::AwaitingLookup { committed, compared }, now);
}

/// Whether a lookup has found the transaction that the learner compares, if there is one.
fn starts_with(entries: &[(Zxid, Bytes)], compared: Option<Zxid>) -> bool {
    let first = entries.first().map(|(zxid, _)| *zxid);
    compared.is_none() || compared == first
}

/// Sends DIFF, and the entries that a lookup has found as the first chunk.
fn begin_diff_from_disk(
    target: &Target,
    progress: &mut Progress,
    compared: Option<Zxid>,
    mut entries: Vec<(Zxid, Bytes)>,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    if let Some(zxid) = compared {
        let (_, payload) = entries.remove(0);
        send(progress.link, Message::Common { zxid, header: header_of(&payload) }, outputs);
    }
    send(progress.link, Message::Diff { to: target.committed }, outputs);
    send_entries(target, progress, compared, entries, now, outputs);
}

/// Makes a learner wait for a snapshot after a failed lookup. `preceding` is the leader's newest
/// transaction before the learner's last one, if the lookup has shown that the leader lacks that.
fn fall_back_to_snapshot(
    progress: &mut Progress,
    committed: Zxid,
    preceding: Option<Zxid>,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    if compares_history(progress)
        && let Some(zxid) = preceding
    {
        send(progress.link, Message::Common { zxid, header: Bytes::new() }, outputs);
    }
    progress.enter(progress::Stage::Promised { last: NO_HISTORY, committed }, now);
}

/// Whether a learner whose log ends at `last` would get its whole state from this leader.
fn is_copy(plan: SyncPlan, last: Zxid, target: &Target) -> bool {
    plan == SyncPlan::Snap || (last == Zxid::ZERO && target.committed > Zxid::ZERO)
}

/// Whether `last` is older than the in-memory window, so that only the log on disk may contain it.
fn is_before_window(server: &Server, last: Zxid) -> bool {
    last > Zxid::ZERO && last.counter() > 0 && server.log.newest_up_to(last).is_none()
}

/// Whether the entries of the window between `after` and `to` exceed [`SMALL_DIFF_BYTES`].
fn is_large_diff(server: &Server, after: Zxid, to: Zxid) -> bool {
    let mut entries = server.log.entries_after(after).take_while(|entry| entry.zxid <= to);
    let mut bytes = 0;
    entries.any(|entry| {
        bytes += entry.payload.len();
        bytes > SMALL_DIFF_BYTES
    })
}

/// An early zab-server has no capabilities either, and follows Apache ZooKeeper's plans.
fn is_apache(progress: &Progress) -> bool {
    progress.capabilities == Capabilities::NONE
}

fn kind_of(progress: &Progress, target: &Target) -> LearnerKind {
    if is_apache(progress) {
        LearnerKind::Apache { epoch_start: target.epoch_start }
    } else {
        LearnerKind::Zab
    }
}

fn compares_history(progress: &Progress) -> bool {
    progress.capabilities.contains(Capabilities::HISTORY_CHECK)
}

/// Sends the newest transaction up to `last`, for the learner to compare with its own.
fn send_common(server: &Server, progress: &Progress, last: Zxid, outputs: &mut Vec<Output>) {
    if compares_history(progress)
        && let Some(zxid) = server.log.newest_up_to(last)
    {
        let header = server.log.header(zxid).unwrap_or_default();
        send(progress.link, Message::Common { zxid, header }, outputs);
    }
}

/// Sends DIFF, TRUNC or SNAP, and the first chunk after DIFF or TRUNC.
fn begin(
    server: &Server,
    target: &Target,
    progress: &mut Progress,
    plan: SyncPlan,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    let link = progress.link;
    match plan {
        SyncPlan::Diff { after } => {
            send(link, Message::Diff { to: target.committed }, outputs);
            send_more(server, target, progress, after, now, outputs);
        }
        SyncPlan::Trunc { to } => {
            send(link, Message::Trunc { to }, outputs);
            send_more(server, target, progress, to, now, outputs);
        }
        SyncPlan::Snap => {
            let to = server.log.delivered();
            assert!(
                !server.log.is_restoring(),
                "a snapshot is taken from a complete state machine"
            );
            assert!(to <= target.committed, "a snapshot ends within the history to be adopted");
            progress.was_sent_snapshot = true;
            // Apache ZooKeeper would replay a tail that is above the snapshot's zxid. Its own
            // leader raises that zxid in the same way.
            let announced = match progress.stage {
                progress::Stage::Promised { last, .. } if last > to && is_apache(progress) => {
                    to.max(target.epoch_start)
                }
                _ => to,
            };
            send(link, Message::snap(announced), outputs);
            await_flush(progress, to, now, outputs);
        }
    }
}

fn await_flush(progress: &mut Progress, sent: Zxid, now: Millis, outputs: &mut Vec<Output>) {
    progress.enter(progress::Stage::CatchingUp { sent }, now);
    outputs.push(Output::Flush { link: progress.link });
}

/// Sends the next chunk of committed history after `sent`. The last chunk also carries the
/// outstanding proposals and NEWLEADER.
fn send_more(
    server: &Server,
    target: &Target,
    progress: &mut Progress,
    sent: Zxid,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    let link = progress.link;
    assert!(sent <= target.committed, "a learner keeps nothing beyond the history to be adopted");
    if server.log.newest_up_to(sent) != Some(sent) {
        progress.enter(progress::Stage::CatchingUp { sent }, now);
        return outputs.push(Output::ReadLog { link, after: sent, purpose: ReadPurpose::Continue });
    }
    let bytes_max = server.config.history_bytes_max / CHUNKS_PER_WINDOW;
    let mut bytes = 0;
    let mut end = sent;
    for entry in server.log.entries_after(sent).take_while(|entry| entry.zxid <= target.committed) {
        if bytes > bytes_max {
            return await_flush(progress, end, now, outputs);
        }
        bytes += entry.payload.len();
        end = entry.zxid;
        send_committed(link, entry.zxid, entry.payload.clone(), outputs);
    }
    // A damaged log may end at a negative zxid, which is below every committed zxid.
    assert!(
        end == target.committed || server.log.last() < Zxid::ZERO,
        "NEWLEADER follows the whole committed history"
    );
    let config = target.config.clone();
    let new_leader = Message::NewLeader { epoch: target.epoch, config };
    if server.configurations.next.as_ref().is_some_and(|next| next.version > target.committed) {
        // An Apache ZooKeeper learner treats the configuration in NEWLEADER as the newest, so the
        // proposal of a newer one must come after it.
        send(link, new_leader, outputs);
        send_outstanding(server, target, progress, outputs);
    } else {
        send_outstanding(server, target, progress, outputs);
        send(link, new_leader, outputs);
    }
    progress.acked = target.committed;
    progress.enter(progress::Stage::Syncing, now);
}

/// Sends the uncommitted proposals to a follower. Observers receive them when they are committed.
fn send_outstanding(
    server: &Server,
    target: &Target,
    progress: &Progress,
    outputs: &mut Vec<Output>,
) {
    if progress.membership == Membership::Voter {
        for entry in server.log.entries_after(target.committed) {
            let message = Message::Propose { zxid: entry.zxid, payload: entry.payload.clone() };
            send(progress.link, message, outputs);
        }
    }
}

/// Sends the committed part of the entries that were read from disk. The first entry is always
/// committed, because the disk is read only for a learner that lacks committed entries.
fn send_entries(
    target: &Target,
    progress: &mut Progress,
    mut sent: Option<Zxid>,
    entries: Vec<(Zxid, Bytes)>,
    now: Millis,
    outputs: &mut Vec<Output>,
) {
    let committed = entries.into_iter().take_while(|(zxid, _)| *zxid <= target.committed);
    for (zxid, payload) in committed {
        send_committed(progress.link, zxid, payload, outputs);
        sent = Some(zxid);
    }
    let sent = sent.expect("the first entry that is read for a learner is committed");
    await_flush(progress, sent, now, outputs);
}

fn send_committed(link: LinkId, zxid: Zxid, payload: Bytes, outputs: &mut Vec<Output>) {
    send(link, Message::Propose { zxid, payload }, outputs);
    send(link, Message::Commit { zxid }, outputs);
}
