//! Runs the core of a simulated server with the production driver, and executes its outputs.
//!
//! The checks see each output immediately and in order. The outputs then go to the simulated
//! network, log and shards, each with its own delays.

use driver::RoutedOutputs;
use replica::{Input, LogTask, Now, Order, Output, PeerMessage, PeerTask, Report, ShardOutput};
use zab::{LinkId, MemberStatus, Message, Millis, Zxid};

use super::servers::StopKind;
use super::{Event, World, bug_injection};
use crate::check::{Check, name};
use crate::client::Client;
use crate::coverage::RunProperty;
use crate::host::HostEvent;
use crate::injected_bugs::InjectedBug;
use crate::model::digests;
use crate::profile::MS;
use crate::tree_damage::is_damaged;

impl World {
    /// Passes a batch of inputs to the core and executes the outputs, until there are no more.
    pub(super) fn inputs(&mut self, host: usize, mut batch: Vec<Input>) {
        loop {
            self.alter_resumption(&mut batch);
            for input in batch.drain(..) {
                if self.injected_bug.is_none() {
                    self.input(host, input);
                    continue;
                }
                let (inputs, reply) = self.alter_input(host, input);
                for input in inputs {
                    self.input(host, input);
                }
                if let (Some(reply), Some(process)) = (reply, &mut self.hosts[host].process) {
                    let shard = reply.shard().map_or(0, |it| usize::from(it.0));
                    let now = process.micros(self.now);
                    process.shards[shard].driver.on_core(now, [reply]);
                }
            }
            self.check_state(host);
            let Some(process) = &mut self.hosts[host].process else { return };
            let mut routed = std::mem::take(&mut process.routed);
            if !process.core.route(&mut routed) {
                process.routed = routed;
                break;
            }
            self.execute(host, &mut routed, &mut batch);
            let Some(process) = &mut self.hosts[host].process else { return };
            process.routed = routed;
        }
        self.rearm_timer(host);
        if let Some(process) = &mut self.hosts[host].process
            && process.core.replica().wants_to_resume()
            && !std::mem::replace(&mut process.resume_scheduled, true)
        {
            let at = self.after(self.shards.chunk_interval_us);
            self.schedule_host(at, host, HostEvent::Resume);
        }
    }

    pub(super) fn resume_core(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else { return };
        process.resume_scheduled = false;
        self.inputs(host, vec![Input::Resume]);
    }

    fn input(&mut self, host: usize, mut input: Input) {
        let it = &mut self.hosts[host];
        let wall_ms = it.clock.wall_ms(self.now);
        let Some(process) = &mut it.process else { return };
        let now = Now { monotonic: process.monotonic(self.now), wall_ms };
        self.check.on_input(host, now.monotonic, &input);
        if self.injected_bug == Some(InjectedBug::SessionsUnheard) {
            forget_sessions(&mut input);
        }
        let restored = match &input {
            Input::Truncated { tree: Some(tree), .. } => Some(Zxid(tree.last_zxid())),
            Input::Truncated { tree: None, .. } => Some(Zxid(process.tree.read().last_zxid())),
            Input::SnapshotInstalled { zxid } => Some(*zxid),
            _ => None,
        };
        if let Some(last) = restored {
            self.check.on_restored(host, last);
        }
        let before = process.core.outputs().len();
        process.core.handle(now, input);
        self.check_decisions(host, before);
    }

    /// Passes the core's outputs to the checks, starting at index `first`.
    pub(super) fn check_decisions(&mut self, host: usize, first: usize) {
        let Self { hosts, check, injected_bug, .. } = self;
        let Some(process) = &mut hosts[host].process else { return };
        let now = process.monotonic(self.now);
        for output in &process.core.outputs()[first..] {
            match output {
                Output::Log(LogTask::Append { zxid, payload, .. }) => {
                    check.on_append(host, *zxid, payload);
                }
                Output::Log(LogTask::SaveEpochs { epochs }) => check.on_save_epochs(host, *epochs),
                Output::Log(LogTask::Truncate { after, .. }) => check.on_truncate(host, *after),
                Output::Log(LogTask::InstallSnapshot { zxid, .. }) => check.on_install(host, *zxid),
                Output::Log(LogTask::SetAside(_)) => check.coverage.on_run(RunProperty::SetAside),
                Output::Log(LogTask::SavePasswords { state }) => {
                    check.on_password_state(host, Some(state));
                }
                Output::Log(
                    LogTask::TakeSnapshot { .. }
                    | LogTask::Read { .. }
                    | LogTask::SaveTrust(_)
                    | LogTask::SaveConfigurations { .. },
                ) => {}
                Output::Peer(PeerTask::Send { link, message }) => {
                    if let PeerMessage::AckEpoch { current, last, .. } = *message {
                        check.on_send(host, *link, &Message::AckEpoch { current, last });
                    }
                    if let PeerMessage::Digest(message) = message {
                        check.on_digest_message(host, message);
                    }
                    let PeerMessage::Zab(message) = message else { continue };
                    let Some(injected_bug) = *injected_bug else {
                        check.on_send(host, *link, message);
                        continue;
                    };
                    let (state, status) = (&mut process.bug_state, process.member_status);
                    let instead = bug_injection::packet(injected_bug, state, status, message);
                    let sent = instead.as_deref().unwrap_or(std::slice::from_ref(message));
                    sent.iter().for_each(|message| check.on_send(host, *link, message));
                    process.bug_state.sends.push_back(instead);
                }
                Output::Peer(PeerTask::SendSnapshot { link, to, tree, .. }) => {
                    check.on_send_snapshot(host, *link, *to);
                    check_snapshot_zxid(check, host, *to, Zxid(tree.last_zxid()));
                }
                Output::Peer(_) => {}
                Output::Shard(ShardOutput::Applied { zxid, .. }) => check.on_applied(host, *zxid),
                Output::Shard(ShardOutput::Applying { .. }) => check.on_applying(host),
                Output::Shard(ShardOutput::Established { client, session, password, .. }) => {
                    check.on_password(host, *client, *session, *password);
                    check.on_established(host, *session);
                }
                Output::Shard(ShardOutput::Holding) => process.held_timer_calls = 0,
                Output::Shard(ShardOutput::Halted) => {
                    check.drop_local_sessions(host);
                    note_cut_off(&mut self.clients, host);
                }
                Output::Shard(ShardOutput::CutOff) => note_cut_off(&mut self.clients, host),
                Output::Shard(ShardOutput::SessionClosed { session }) => {
                    check.on_disconnected(host, *session);
                }
                Output::Shard(_) => {}
                Output::Report(report) => {
                    if let Report::StatusChanged(member_status) = report {
                        process.member_status = *member_status;
                    }
                    check_report(check, host, now, report, self.profile.session_timeout_ms);
                }
            }
        }
    }

    /// Checks a server's state after a batch of inputs.
    fn check_state(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        let tree = process.tree.read();
        if is_damaged(&tree) && self.wrong_trees.is_enabled() {
            self.check.model.damaged_hosts.insert(host);
        } else if tree.is_consistent() {
            self.check.on_tree(host, Zxid(tree.last_zxid()), || digests(&tree));
        }
        let applied = Zxid(tree.last_zxid());
        drop(tree);
        self.check.on_backup_end(
            host,
            match self.injected_bug {
                Some(InjectedBug::BackupBeforeLog) => applied,
                _ => process.core.replica().last_stored(),
            },
        );
        self.check.check_expiries(&self.clients, self.profile.session_timeout_ms);
        if !self.profile.is_standalone {
            let replica = process.core.replica();
            let (status, known) = (replica.status(), replica.configurations());
            self.check.on_status(host, &status, known.membership(status.id));
            self.check.on_configured(host, known.current.version);
        }
    }

    /// Schedules the core's timer if its deadline moved earlier.
    fn rearm_timer(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let Some(Millis(wake_at)) = process.core.wake_at() else { return };
        let at = (process.started_at + wake_at * MS).max(self.now + 5);
        if process.timer_at.is_none_or(|timer_at| at < timer_at) {
            process.timer_at = Some(at);
            self.schedule_host(at, host, HostEvent::Timer(at));
        }
    }

    /// Executes the routed outputs. The shard on the core's thread puts its inputs for the core
    /// into `inputs`.
    fn execute(&mut self, host: usize, routed: &mut RoutedOutputs, inputs: &mut Vec<Input>) {
        let RoutedOutputs { peers, log, shards, reports } = routed;
        for report in reports.drain(..) {
            self.trace.line(self.now, || format!("{}: {report:?}", name(host)));
            if matches!(report, Report::ElectionBackoffStarted { .. })
                && self.injected_bug == Some(InjectedBug::ElectedForEver)
            {
                self.stop(host, StopKind::Killed);
                let incarnation = self.hosts[host].incarnation;
                return self.schedule(self.now, Event::Start { host, incarnation });
            }
            if report == Report::HandedOff {
                let at = self.after((0, 50 * MS));
                if self.hosts[host].process.as_ref().is_some_and(|it| it.is_leaving) {
                    let at = at + self.drain_for_proxies(host);
                    self.schedule_host(at, host, HostEvent::Leave);
                }
            }
        }
        for task in peers.drain(..) {
            self.peer_task(host, task);
        }
        self.submit(host, log);
        self.acknowledge_applied(host, &shards[0]);
        for (shard, outputs) in shards.iter_mut().enumerate() {
            self.alter_events(outputs);
            self.alter_hold(host, shard, outputs);
        }
        let (here, elsewhere) = shards.split_first_mut().expect("there is at least one shard");
        for (other, outputs) in elsewhere.iter_mut().enumerate() {
            if !outputs.is_empty() {
                self.send_to_shard(host, other + 1, std::mem::take(outputs));
            }
        }
        let Some(process) = &mut self.hosts[host].process else { return };
        let now = process.micros(self.now);
        process.shards[0].driver.on_core(now, here.drain(..));
        *inputs = self.settle_shard(host, 0);
    }

    fn submit(&mut self, host: usize, tasks: &mut Vec<LogTask>) {
        if tasks.is_empty() {
            return;
        }
        let is_slow =
            self.now < self.hosts[host].slow_until && !self.hosts[host].has_persistent_fault;
        for task in tasks.iter() {
            self.trace.line(self.now, || format!("{} {}", name(host), format_task(task)));
            match (task, self.injected_bug) {
                (LogTask::Append { append, .. }, Some(InjectedBug::AckBeforeFsync)) => {
                    self.report(host, Input::Durable { append: *append });
                }
                (LogTask::Append { append, .. }, Some(InjectedBug::SlowSyncNotAwaited))
                    if is_slow =>
                {
                    self.report(host, Input::Durable { append: *append });
                }
                (LogTask::SaveEpochs { epochs }, Some(InjectedBug::EpochReportedEarly)) => {
                    self.report(host, Input::EpochsSaved { epochs: *epochs });
                }
                _ => {}
            }
            if let LogTask::Append { append, zxid, payload } = task {
                if self.injected_bug == Some(InjectedBug::AckWhenApplied)
                    && let Some(process) = &mut self.hosts[host].process
                {
                    process.bug_state.appends.insert(*zxid, *append);
                }
                self.trace.mix(&[zxid.0.cast_unsigned()]);
                self.trace.mix_bytes(payload);
            }
        }
        if let Some(process) = &mut self.hosts[host].process {
            process.log.submit(tasks);
        }
        self.schedule_log(host);
    }

    fn peer_task(&mut self, host: usize, task: PeerTask) {
        match task {
            PeerTask::Notify { to, notification } => {
                self.notify(host, to.0 as usize - 1, *notification);
            }
            PeerTask::UpdateLease { to, update } => {
                self.update_lease(host, to.0 as usize - 1, update)
            }
            // Simulated hosts need no address resolution.
            PeerTask::SetMembers { .. } => {}
            PeerTask::Dial { link, leader, address } => {
                self.dial(host, link, leader.0 as usize - 1, address.is_some());
            }
            PeerTask::Send { link, message } => self.send(host, link, message),
            PeerTask::SendSnapshot { link, to, tree, is_compressed } => {
                // More transactions may have been applied since the snapshot was taken.
                let node = self.check.histories.up_to(self.check.servers[host].in_tree(), to);
                self.trace.line(self.now, || format!("{} sends SNAP {to}", name(host)));
                self.send_on(host, link, |channel| {
                    channel.queue.push_snapshot(to, *tree, is_compressed);
                    channel.snapshots.push_back(node);
                });
                if self.injected_bug == Some(InjectedBug::TreeMustHurry) {
                    self.schedule_snapshot_timeout(host, link);
                }
            }
            PeerTask::Flush { link } => {
                self.send_on(host, link, |channel| channel.queue.push_flush())
            }
            PeerTask::Close { link, reason } => self.close(host, link, &reason),
        }
    }

    fn send(&mut self, host: usize, link: LinkId, mut message: PeerMessage) {
        if let PeerMessage::Request(_, order) = &mut message
            && host < self.profile.ordered_by_link
        {
            *order = Order::PerLink;
            self.check.coverage.on_run(RunProperty::OrderOfLink);
        }
        if let Some(injected_bug) = self.injected_bug
            && let Some(process) = &mut self.hosts[host].process
        {
            match &mut message {
                PeerMessage::Zab(_) => {
                    if let Some(instead) = process.bug_state.sends.pop_front().flatten() {
                        for message in instead {
                            self.send_packet(host, link, &PeerMessage::Zab(message));
                        }
                        return;
                    }
                }
                PeerMessage::Revalidated { result, .. }
                    if injected_bug == InjectedBug::SessionUnknownUntilDurable =>
                {
                    let tree = process.tree.read();
                    result.valid &= tree.session_timeout_ms(result.session.0).is_some();
                }
                PeerMessage::Sync { after } if injected_bug == InjectedBug::SyncBeforeOwnFsync => {
                    *after = None;
                }
                _ => {}
            }
        }
        if let PeerMessage::Zab(message) = &message {
            if !matches!(message, Message::Ping { .. }) {
                self.trace.line(self.now, || {
                    let to = self.far_end(host, link).map_or("?".to_owned(), name);
                    format!("{} → {to}: {}", name(host), format_message(message))
                });
            }
            if let Message::Propose { zxid, .. } = message
                && self.injected_bug == Some(InjectedBug::CommitWithoutMajority)
            {
                self.forge_ack(host, link, *zxid);
            }
            if let Message::NewLeader { epoch, .. } = message
                && self.injected_bug == Some(InjectedBug::CountedBeforeNewLeader)
            {
                let message = PeerMessage::Zab(Message::Ack { zxid: epoch.start() });
                self.report(host, Input::Message { link, message });
            }
        }
        self.send_packet(host, link, &message);
    }

    pub(super) fn send_packet(&mut self, host: usize, link: LinkId, message: &PeerMessage) {
        // Only the handshake needs the id, because the simulator assigns the ids itself.
        let is_handshake = matches!(message, PeerMessage::Zab(Message::LearnerInfo { .. }));
        let ensemble = self.ensemble_id(host).filter(|_| is_handshake);
        self.send_on(host, link, |channel| channel.queue.push_message(message, ensemble));
    }

    /// Injected bug: reports the transactions that are applied during a stall as durable.
    fn acknowledge_applied(&mut self, host: usize, outputs: &[ShardOutput]) {
        if self.now >= self.hosts[host].stalled_until {
            return;
        }
        for output in outputs {
            if let ShardOutput::Applied { zxid, .. } = output
                && let Some(process) = &mut self.hosts[host].process
                && let Some(append) = process.bug_state.appends.remove(zxid)
            {
                self.report(host, Input::Durable { append });
            }
        }
    }

    /// Injected bug: restarts a follower that has a pending reconfiguration on its disk.
    pub(super) fn restart_on_change(&mut self, host: usize) {
        let process = self.hosts[host].process.as_ref();
        let is_changing = process.is_some_and(|it| {
            it.core.replica().configurations().next.is_some()
                && matches!(it.member_status, MemberStatus::Following { .. })
        });
        if self.injected_bug == Some(InjectedBug::ProposedMembersObeyed) && is_changing {
            self.stop(host, StopKind::Killed);
            let incarnation = self.hosts[host].incarnation;
            self.schedule(self.now, Event::Start { host, incarnation });
        }
    }

    /// Injected bug: forges the ACK of a proposal as soon as the proposal is sent.
    fn forge_ack(&mut self, host: usize, link: LinkId, zxid: Zxid) {
        let member_status = self.hosts[host].process.as_ref().map(|it| it.member_status);
        if matches!(member_status, Some(MemberStatus::Leading { epoch }) if epoch == zxid.epoch()) {
            let message = PeerMessage::Zab(Message::Ack { zxid });
            self.report(host, Input::Message { link, message });
        }
    }
}

/// Passes a server's report to the checks.
fn check_report(check: &mut Check, host: usize, now: Millis, report: &Report, timeout_ms: i32) {
    let timeout_ms = timeout_ms.unsigned_abs().into();
    match report {
        Report::StatusChanged(member_status) => {
            check.on_member_status(host, *member_status);
            if let MemberStatus::Leading { .. } = member_status {
                check.on_leading(host, now);
            }
        }
        Report::SessionExpired { session } => check.on_expired(host, now, *session, timeout_ms),
        Report::LocalSessionExpired { session } => {
            check.coverage.on_run(RunProperty::LocalSessionExpired);
            check.on_expired(host, now, *session, timeout_ms);
        }
        // No simulated administrator forces a recovery, so this is always a violation.
        Report::DiscardsCommitted { after, .. } => {
            let violation = format!("{} discards committed transactions after {after}", name(host));
            check.fail("CommittedLogDurability", violation);
        }
        Report::JudgedWrong { verdict, .. } => check.on_verdict(host, verdict),
        Report::DigestMismatch { zxid } if check.model.damaged_hosts.is_empty() => {
            check.fail("EqualDigests", format!("{} reports another digest at {zxid}", name(host)));
        }
        Report::DiskRecovered => check.coverage.on_run(RunProperty::DiskRecovered),
        Report::ReadOnlyStarted => check.on_read_only_started(host),
        Report::Failover(event) => check.coverage.on_failover(event),
        Report::HoldFailed(failure) => check.coverage.on_hold_failure(*failure),
        Report::Audit(event) => check.on_audit(event),
        _ => {}
    }
}

/// Injected bug: removes all session activity from an input.
fn forget_sessions(input: &mut Input) {
    match input {
        Input::Touched { sessions, .. } => sessions.clear(),
        Input::LeaseUpdate(update) => update.payload.clear(),
        Input::Message { message: PeerMessage::Zab(Message::Ping { sessions, .. }), .. }
        | Input::Message { message: PeerMessage::Lease { sessions, .. }, .. } => sessions.clear(),
        _ => {}
    }
}

/// Formats a packet for the trace, without its payload.
fn format_message(message: &Message) -> String {
    match message {
        Message::Propose { zxid, .. } => format!("Propose {zxid}"),
        Message::Inform { zxid, .. } => format!("Inform {zxid}"),
        other => format!("{other:?}"),
    }
}

/// Formats a log task for the trace.
fn format_task(task: &LogTask) -> String {
    match task {
        LogTask::Append { zxid, .. } => format!("appends {zxid}"),
        LogTask::SaveEpochs { epochs } => format!("saves {epochs:?}"),
        LogTask::SaveConfigurations { configurations } => {
            format!("saves configuration {}", configurations.newest().version)
        }
        LogTask::SavePasswords { state } => format!("saves {state:?}"),
        LogTask::SaveTrust(trust) => format!("saves {trust:?}"),
        LogTask::SetAside(part) => format!("sets aside {part:?}"),
        LogTask::Truncate { after, rebuild } => format!("truncates after {after}, {rebuild:?}"),
        LogTask::InstallSnapshot { zxid, .. } => format!("installs {zxid}"),
        LogTask::Read { after, .. } => format!("reads its log after {after}"),
        LogTask::TakeSnapshot { tree, .. } => format!("snapshots {}", Zxid(tree.last_zxid())),
    }
}

/// Records for the proxies' counts that a server has closed all its connections without stopping.
fn note_cut_off(clients: &mut [Client], host: usize) {
    let clients = clients.iter_mut().filter(|it| it.host == host);
    clients.flat_map(|it| &mut it.proxy).for_each(|it| it.is_cut_off = true);
}

fn check_snapshot_zxid(check: &mut Check, host: usize, announced: Zxid, sent: Zxid) {
    let node = check.servers[host].in_tree();
    if check.histories.zxid(node) != announced || sent != announced {
        let violation = format!("{} sends a snapshot that is not as of {announced}", name(host));
        check.fail("Snapshot", violation);
    }
}
