//! Checks the order, direction and content of the packets on quorum links.
//!
//! Each link has a leader end and a learner end, each with its own packet order. Sending a packet
//! out of order is a violation even if the packet never arrives.

use replica::{Input, PeerMessage};
use zab::{LinkId, MemberStatus, Message, RunKind, Zxid};

use super::ghosts::{Check, HandshakeStage, LinkGhost, name};

impl Check {
    /// Checks a packet that a server sends.
    pub(crate) fn on_send(&mut self, host: usize, link: LinkId, message: &Message) {
        if let Message::Run(_) = message {
            return message.clone().into_packets().for_each(|it| self.on_send(host, link, &it));
        }
        self.check_sender(host, link, message);
        match message {
            Message::Propose { zxid, .. } => self.on_proposal(host, link, *zxid),
            Message::Inform { zxid, .. } | Message::InformAndActivate { zxid, .. } => {
                self.on_proposal(host, link, *zxid);
                self.on_commit_sent(host, link, *zxid);
            }
            Message::Commit { zxid } | Message::CommitAndActivate { zxid, .. } => {
                self.on_commit_sent(host, link, *zxid);
            }
            Message::Trunc { to } => self.link(host, link).proposed = Some(*to),
            Message::Ack { zxid } => self.on_ack(host, link, *zxid),
            Message::AckEpoch { current: Some(_), .. } => self.check_vote(host),
            _ => {}
        }
    }

    /// Checks a SNAP that a server sends.
    pub(crate) fn on_send_snapshot(&mut self, host: usize, link: LinkId, to: Zxid) {
        self.check_sender(host, link, &Message::snap(to));
        self.link(host, link).proposed = Some(to);
    }

    fn link(&mut self, host: usize, link: LinkId) -> &mut LinkGhost {
        self.servers[host].links.entry(link).or_default()
    }

    /// StateConsistent: a packet is legal at the handshake stage of its link.
    fn check_sender(&mut self, host: usize, link: LinkId, message: &Message) {
        let member_status = self.servers[host].member_status;
        let it = self.link(host, link);
        let (sent, received) = (it.sent, it.received);
        let is_legal = match message {
            Message::LearnerInfo { .. } => sent == HandshakeStage::Nothing,
            Message::AckEpoch { .. } => {
                sent == HandshakeStage::Epoch && received == HandshakeStage::Epoch
            }
            Message::Ack { zxid } if zxid.counter() == 0 => match sent {
                HandshakeStage::Plan => received >= HandshakeStage::NewLeader,
                HandshakeStage::NewLeader => received == HandshakeStage::UpToDate,
                _ => false,
            },
            Message::Ack { .. } => sent == HandshakeStage::UpToDate,
            Message::Run(_) => unreachable!("a run is checked packet by packet"),
            Message::LeaderInfo { .. } => {
                sent == HandshakeStage::Nothing && received == HandshakeStage::Epoch
            }
            Message::Common { .. }
            | Message::Diff { .. }
            | Message::Trunc { .. }
            | Message::Snap { .. } => {
                sent == HandshakeStage::Epoch && received == HandshakeStage::Plan
            }
            Message::NewLeader { .. } => sent == HandshakeStage::Plan,
            Message::UpToDate => {
                sent == HandshakeStage::NewLeader
                    && received >= HandshakeStage::NewLeader
                    && matches!(member_status, MemberStatus::Leading { .. })
            }
            Message::Propose { .. }
            | Message::Commit { .. }
            | Message::CommitAndActivate { .. }
            | Message::Inform { .. }
            | Message::InformAndActivate { .. } => sent >= HandshakeStage::Plan,
            Message::Ping { .. } => sent >= HandshakeStage::NewLeader,
            Message::Heartbeat { .. } | Message::EarlyCommit { .. } => {
                sent == HandshakeStage::UpToDate
            }
        };
        it.sent = stage_after(sent, message);
        if !is_legal {
            let violation = format!(
                "{} sends {message:?} as {member_status:?} on link {}, after sending {sent:?} and \
                 receiving {received:?}",
                name(host),
                link.0
            );
            self.fail("StateConsistent", violation);
        }
    }

    /// ProposalConsistent: each proposal on a link directly follows the previous one.
    fn on_proposal(&mut self, host: usize, link: LinkId, zxid: Zxid) {
        let it = self.link(host, link);
        it.uncommitted.push_back(zxid);
        let before = it.proposed.replace(zxid);
        if before.is_some_and(|before| !zxid.follows(before)) {
            let message =
                format!("{} sends proposal {zxid} after {before:?} on link {}", name(host), link.0);
            self.fail("ProposalConsistent", message);
        }
    }

    /// CommitConsistent: a COMMIT matches the oldest uncommitted proposal on its link.
    fn on_commit_sent(&mut self, host: usize, link: LinkId, zxid: Zxid) {
        let oldest = self.link(host, link).uncommitted.pop_front();
        if oldest != Some(zxid) {
            let message = format!(
                "{} sends COMMIT {zxid} on link {}, but its oldest proposal is {oldest:?}",
                name(host),
                link.0
            );
            self.fail("CommitConsistent", message);
        }
    }

    /// AckConsistent: a server acknowledges only durable transactions, in order.
    fn on_ack(&mut self, host: usize, link: LinkId, zxid: Zxid) {
        let floor = self.servers[host].disk.floor;
        if zxid.counter() == 0 {
            let tip = self.servers[host].tip();
            if !self.histories.contains(floor, tip) {
                let (durable, end) = (self.histories.zxid(floor), self.histories.zxid(tip));
                let message = format!(
                    "{} acks NEWLEADER of epoch {} with a log that ends at {end} but is durable \
                     only to {durable}",
                    name(host),
                    zxid.epoch()
                );
                self.fail("AckConsistent", message);
            }
            return;
        }
        let durable = self.histories.up_to(floor, zxid);
        if self.histories.zxid(durable) != zxid {
            let floor = self.histories.zxid(floor);
            let message =
                format!("{} acks {zxid}, but its log is durable only to {floor}", name(host));
            self.fail("AckConsistent", message);
        }
        let before = self.link(host, link).acked.replace(zxid);
        if before.is_some_and(|before| !zxid.follows(before)) {
            let message = format!("{} acks {zxid} after {before:?}", name(host));
            self.fail("AckConsistent", message);
        }
    }

    /// MessageLegal: a leader receives only learner packets, and a learner only leader packets.
    pub(super) fn on_packet(&mut self, host: usize, input: &Input) {
        let (role, phase) = self.servers[host].role_and_phase;
        self.coverage.on_input(role, phase, input);
        let (link, is_from_leader, received) = match input {
            Input::Message { link, message: PeerMessage::Zab(message) } => match message {
                Message::Ping { .. } | Message::Heartbeat { .. } => return,
                Message::LearnerInfo { .. } | Message::AckEpoch { .. } | Message::Ack { .. } => {
                    (*link, false, Some(message))
                }
                Message::Run(run) => (*link, run.kind() == RunKind::Commit, Some(message)),
                _ => (*link, true, Some(message)),
            },
            Input::Message { link, message } => match message {
                PeerMessage::Snapshot { to, .. } => {
                    let it = self.link(host, *link);
                    it.received = stage_after(it.received, &Message::snap(*to));
                    (*link, true, None)
                }
                PeerMessage::AckEpoch { current, last, .. } => {
                    let it = self.link(host, *link);
                    let message = Message::AckEpoch { current: *current, last: *last };
                    it.received = stage_after(it.received, &message);
                    (*link, false, None)
                }
                PeerMessage::Request(..) | PeerMessage::Revalidate { .. } => (*link, false, None),
                PeerMessage::Lease { .. } | PeerMessage::Digest(_) => {
                    (*link, link.is_dialed(), None)
                }
                _ => (*link, true, None),
            },
            _ => return,
        };
        if let Some(message) = received {
            let it = self.link(host, link);
            it.received = stage_after(it.received, message);
        }
        if link.is_dialed() != is_from_leader {
            let violation = format!("{} receives {input:?} from the wrong role", name(host));
            self.fail("MessageLegal", violation);
        }
    }
}

/// Returns the handshake stage of a link direction after `message`.
fn stage_after(sent: HandshakeStage, message: &Message) -> HandshakeStage {
    match message {
        Message::LearnerInfo { .. } | Message::LeaderInfo { .. } => sent.max(HandshakeStage::Epoch),
        Message::AckEpoch { .. }
        | Message::Diff { .. }
        | Message::Trunc { .. }
        | Message::Snap { .. } => sent.max(HandshakeStage::Plan),
        Message::NewLeader { .. } => sent.max(HandshakeStage::NewLeader),
        Message::UpToDate => HandshakeStage::UpToDate,
        Message::Ack { zxid } if zxid.counter() == 0 => match sent {
            HandshakeStage::NewLeader => HandshakeStage::UpToDate,
            sent => sent.max(HandshakeStage::NewLeader),
        },
        Message::Ack { .. }
        | Message::Run(_)
        | Message::Propose { .. }
        | Message::Commit { .. }
        | Message::EarlyCommit { .. }
        | Message::Heartbeat { .. }
        | Message::Common { .. }
        | Message::CommitAndActivate { .. }
        | Message::Inform { .. }
        | Message::InformAndActivate { .. }
        | Message::Ping { .. } => sent,
    }
}
