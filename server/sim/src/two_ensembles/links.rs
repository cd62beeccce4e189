//! The connections between the servers of both ensembles, with the production codecs and id checks.

use driver::{ElectionPeer, ElectionQueue, EnsembleIdCheck, PeerIdentity};
use replica::{Input, PeerTask};
use zab::{LinkId, Notification, ServerId};

use super::server::{QUEUE_BYTES_MAX, Server};
use crate::network::{Channel, Segment, Transmission};

/// The number of servers in each ensemble. Hosts 0 to 2 are the first ensemble.
pub(super) const VOTERS: usize = 3;

/// The hosts that one host reaches at the addresses of its members.
pub(super) type Addresses = [usize; VOTERS];

/// A quorum link. Side 0 is the learner, and each channel leads to its side.
pub(super) struct Link {
    pub(super) ends: [(usize, LinkId); 2],
    pub(super) channels: [Channel; 2],
}

#[derive(Default)]
pub(super) struct Links {
    pub(super) election_addresses: Vec<Addresses>,
    pub(super) quorum_addresses: Vec<Addresses>,
    pub(super) open: Vec<Link>,
    accepted: u64,
}

fn identity(server: &Server) -> EnsembleIdCheck {
    server.process.as_ref().map(|it| it.identity).unwrap_or_default()
}

fn deliver(server: &mut Server, inputs: impl IntoIterator<Item = Input>) {
    if let Some(process) = &mut server.process {
        process.inbox.extend(inputs);
    }
}

impl Links {
    pub(super) fn correct_addresses(&mut self) {
        let own = |host| std::array::from_fn(|index| host / VOTERS * VOTERS + index);
        self.election_addresses = (0..2 * VOTERS).map(own).collect();
        self.quorum_addresses.clone_from(&self.election_addresses);
    }

    pub(super) fn execute(&mut self, servers: &mut [Server], host: usize, task: PeerTask) {
        let id = identity(&servers[host]).id();
        match task {
            PeerTask::Notify { to, notification } => self.notify(servers, host, to, *notification),
            PeerTask::Dial { link, leader, .. } => self.dial(servers, (host, link), leader),
            PeerTask::Send { link, message } => {
                self.send((host, link), |it| it.queue.push_message(&message, id));
            }
            PeerTask::SendSnapshot { link, to, tree, is_compressed } => {
                self.send((host, link), |it| it.queue.push_snapshot(to, *tree, is_compressed));
            }
            PeerTask::Flush { link } => self.send((host, link), |it| it.queue.push_flush()),
            PeerTask::Close { link, .. } => self.send((host, link), Channel::end),
            PeerTask::SetMembers { .. } | PeerTask::UpdateLease { .. } => {}
        }
    }

    fn notify(&self, servers: &mut [Server], host: usize, to: ServerId, sent: Notification) {
        let (mut queue, mut inputs) = (ElectionQueue::default(), Vec::new());
        queue.push(sent);
        let bytes = queue.take_next(identity(&servers[host])).unwrap_or_default();
        let sender = ElectionPeer { id: servers[host].config.zab.id, is_address_verified: true };
        let receiver = &mut servers[self.election_addresses[host][to.0 as usize - 1]];
        if sender.decode(identity(receiver), &mut bytes.into(), &mut inputs).is_ok() {
            deliver(receiver, inputs);
        }
    }

    fn dial(&mut self, servers: &mut [Server], (host, link): (usize, LinkId), leader: ServerId) {
        let far = self.quorum_addresses[host][leader.0 as usize - 1];
        if servers[far].process.is_none() {
            return deliver(&mut servers[host], [Input::LinkDown { link }]);
        }
        self.accepted += 1;
        let accepted = LinkId(self.accepted);
        let channels = [0, 1].map(|side| Channel::new(side, [link, accepted], QUEUE_BYTES_MAX));
        self.open.push(Link { ends: [(host, link), (far, accepted)], channels });
        deliver(&mut servers[host], [Input::LinkDialed { link }]);
        deliver(&mut servers[far], [Input::LinkAccepted { link: accepted }]);
    }

    fn send(&mut self, from: (usize, LinkId), push: impl FnOnce(&mut Channel)) {
        if let Some(link) = self.open.iter_mut().find(|it| it.ends.contains(&from)) {
            push(&mut link.channels[usize::from(link.ends[0] == from)]);
        }
    }

    /// Delivers what is queued on each link, and removes the links that have ended.
    pub(super) fn transmit(&mut self, servers: &mut [Server]) {
        self.open.retain_mut(|link| {
            let both_run = link.ends.iter().all(|(host, _)| servers[*host].process.is_some());
            let is_open = both_run && link.transmit(servers, 0) && link.transmit(servers, 1);
            for (host, link) in link.ends.into_iter().filter(|_| !is_open) {
                deliver(&mut servers[host], [Input::LinkDown { link }]);
            }
            is_open
        });
    }
}

impl Link {
    /// Delivers the data for `side`. Returns whether the link stays open.
    fn transmit(&mut self, servers: &mut [Server], side: usize) -> bool {
        let ((to, _), (from, link)) = (self.ends[side], self.ends[1 - side]);
        let (channel, receiver) = (&mut self.channels[side], identity(&servers[to]));
        while let Some(next) = channel.take_next(None) {
            match next {
                Transmission::Flushed => deliver(&mut servers[from], [Input::Flushed { link }]),
                Transmission::Segment { segment: Segment::LinkEnd, .. } => return false,
                Transmission::Segment { segment: Segment::Bytes(bytes), .. } => {
                    let inputs = channel.arrive(&bytes, receiver).expect("the packets are valid");
                    let peer = PeerIdentity { id: channel.reader.ensemble(), ..Default::default() };
                    if side == 1 && receiver.refusal(peer).is_some() {
                        return false;
                    }
                    deliver(&mut servers[to], inputs);
                }
            }
        }
        true
    }
}
