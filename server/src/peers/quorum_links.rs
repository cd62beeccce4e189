//! The links between a leader and its learners. Learners dial, and the leader accepts on its quorum
//! port.
//!
//! A link is FIFO. Its end is reported to the core exactly once, unless the core closed it.
//! Outgoing packets are queued and written in batches. A peer whose queue exceeds the limit is
//! disconnected, because it would otherwise exhaust the sender's memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use backon::BackoffBuilder as _;
use driver::wire::RemoteRole;
use membership::{HostPort, format_address_list};
use replica::{Input, PeerMessage};
use store::EnsembleId;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};
use tree::FrozenTree;
use zab::{Joiners, LinkId, Membership, ServerId, Zxid};

use crate::config::Member;
use crate::monitoring::status;
use crate::network::handshake_slots::{HandshakeSlot, HandshakeSlots};
use crate::network::listening::Listener;
use crate::peers::identity::EnsembleIdentity;
use crate::peers::net;
pub use crate::peers::quorum_link::{Deliver, LearnerLink, LinkLimits};
use crate::peers::quorum_link::{LearnerHandshake, Link, read_handshake, serve};
use crate::peers::refusal::Refusal;
use crate::peers::security::{Channel, PeerSecurity, is_refusal};
use crate::runtime::core_sink::CoreSink;

/// The number of attempts to connect to a leader, as in Apache ZooKeeper.
const DIAL_TRIES: u32 = 5;

/// The maximum number of links per server: the active one, its replacement, and a few that are
/// closing.
const LINKS_PER_MEMBER_MAX: usize = 8;

/// The maximum number of links from non-members, in total and per IP address. Non-members are
/// servers that are about to join or have left, and observers that only their own files list.
const NON_MEMBER_LINKS_MAX: usize = 16;
const NON_MEMBER_LINKS_PER_ADDRESS_MAX: usize = 8;

/// The send queue limit for a non-member, which may be unauthenticated and never read.
const NON_MEMBER_QUEUE_BYTES_MAX: usize = 48 << 20;

/// The maximum number of connections in the handshake, per IP address and in total. A real learner
/// sends its handshake immediately.
const HANDSHAKES_PER_ADDRESS_MAX: usize = 16;
const HANDSHAKES_MAX: usize = 64;

/// The settings of the quorum links.
#[derive(Clone, Debug)]
pub struct QuorumSettings {
    /// All members, for looking up addresses by id.
    pub members: BTreeMap<ServerId, Member>,
    /// Whether servers that are not in the configuration may connect. Observers always may.
    pub joiners: Joiners,
    /// The timeout for one connection attempt.
    pub connect_timeout: Duration,
    /// The timeout for all attempts of one dial: `connectToLearnerMasterLimit`, or else
    /// `initLimit`.
    pub dial_limit: Duration,
    /// This server's ensemble id. A learner with a different id is refused.
    pub identity: EnsembleIdentity,
    /// TLS and SASL.
    pub security: PeerSecurity,
    /// The limits that apply to every link.
    pub limits: LinkLimits,
    /// The data directory, to which a slow learner's snapshot moves when memory is short.
    pub files: store::Maintenance,
}

/// All quorum links of this server. Cheap to clone.
#[derive(Clone)]
pub struct QuorumLinks {
    shared: Rc<Shared>,
}

struct Shared {
    settings: QuorumSettings,
    members: RefCell<BTreeMap<ServerId, Member>>,
    accepting: RefCell<Option<AbortHandle>>,
    deliver: Deliver,
    links: RefCell<BTreeMap<LinkId, Rc<Link>>>,
    /// The number of links accepted so far, which is also the id of the newest. These ids are below
    /// [`LinkId::DIALED`].
    accepted: Cell<u64>,
    overflowed: Cell<u64>,
}

impl QuorumLinks {
    /// Starts accepting on `listener`. Must run on a `LocalSet`.
    pub fn start(settings: QuorumSettings, listener: Listener, sink: impl CoreSink) -> Self {
        let shared = Rc::new(Shared {
            members: RefCell::new(settings.members.clone()),
            accepting: RefCell::default(),
            settings,
            deliver: Box::new(move |inputs| {
                sink.inputs(inputs);
                sink.can_receive_from_leader()
            }),
            links: RefCell::default(),
            accepted: Cell::new(0),
            overflowed: Cell::new(0),
        });
        let links = Self { shared };
        links.listen_on(listener);
        links
    }

    /// Closes the listener until the next call of [`listen_on`](Self::listen_on).
    pub fn stop_accepting(&self) {
        if let Some(accepting) = self.shared.accepting.take() {
            accepting.abort();
        }
    }

    /// Replaces the listener. Existing links stay open.
    pub fn listen_on(&self, listener: Listener) {
        let accepting = spawn_local(accept(Rc::clone(&self.shared), listener));
        self.stop_accepting();
        self.shared.accepting.replace(Some(accepting.abort_handle()));
    }

    /// Replaces the set of members. Drops the link of a learner whose id now belongs to a host that
    /// its certificate does not name, before the learner can count as that member.
    pub fn set_members(&self, members: BTreeMap<ServerId, Member>) {
        self.shared.members.replace(members);
        for link in self.shared.links.borrow().values() {
            if let Some(id) = link.member.get()
                && let Err(error) = self.shared.settings.security.trust(id, &link.proof.borrow())
            {
                tracing::warn!(
                    from = link.peer(), server = %id, %error,
                    "closing a quorum link after a membership change"
                );
                link.revoke();
            }
        }
    }

    /// Connects to `leader`, using the `fallback` addresses if it is not a member. Reports
    /// `LinkDialed` or `LinkDown` to the core.
    ///
    /// # Panics
    /// If `link` is below [`LinkId::DIALED`], in the id range of accepted links.
    pub fn dial(&self, link: LinkId, leader: ServerId, fallback: Vec<HostPort>) {
        assert!(link >= LinkId::DIALED, "ids below LinkId::DIALED are reserved for accepted links");
        let link = Rc::new(Link::new(link, RemoteRole::Leader, &self.shared.settings.limits));
        self.shared.links.borrow_mut().insert(link.id, Rc::clone(&link));
        let shared = Rc::clone(&self.shared);
        spawn_local(async move {
            match dial_leader(&shared, &link, leader, fallback).await {
                Ok(channel) => {
                    tracing::info!(server = %leader, "connected to the leader");
                    let first_inputs = vec![Input::LinkDialed { link: link.id }];
                    run(shared, link, channel, first_inputs).await;
                }
                Err(error) if is_refusal(&error) => {
                    tracing::warn!(server = %leader, %error, "quorum connection refused");
                    shared.report_down(&link);
                }
                Err(error) => {
                    tracing::info!(server = %leader, %error, "failed to connect to the leader");
                    shared.report_down(&link);
                }
            }
        });
    }

    /// Queues a message. Does nothing if the link is down, which has been or will be reported to
    /// the core.
    pub fn send(&self, link: LinkId, message: &PeerMessage) {
        if let Some(link) = self.shared.links.borrow().get(&link) {
            link.push_message(message, self.shared.settings.identity.check().id());
        }
    }

    /// Returns the ensemble ids reported on the links that `filter` selects. `filter` gets the
    /// learner's server id, or `None` for the link to a leader.
    ///
    /// An unlisted observer is left out. It may be the standby of another ensemble, whose id this
    /// one must not adopt. An unlisted participant counts, because it may be a removed leader.
    pub fn reported_ensemble_ids(
        &self,
        filter: impl Fn(Option<ServerId>) -> bool,
    ) -> Vec<Option<EnsembleId>> {
        let links = self.shared.links.borrow();
        let counts = |link: &Link, id| {
            (self.shared.settings.joiners == Joiners::Accepted && !link.is_observer.get())
                || self.shared.members.borrow().contains_key(&id)
        };
        let selected = links.values().filter(|link| filter(link.member.get()));
        let selected = selected.filter(|link| link.member.get().is_none_or(|id| counts(link, id)));
        selected.map(|link| link.ensemble.get()).collect()
    }

    /// Returns the statistics of each learner's link, oldest first.
    #[must_use]
    pub fn learner_links(&self) -> Vec<LearnerLink> {
        self.shared.links.borrow().values().filter_map(|link| link.learner()).collect()
    }

    /// Returns the statistics of each link's send queue.
    #[must_use]
    pub fn link_queues(&self) -> Vec<(LinkId, status::LinkQueue)> {
        let links = self.shared.links.borrow();
        links.iter().map(|(id, link)| (*id, link.queue_stats.borrow().clone())).collect()
    }

    /// Returns the number of links that were closed because their queue overflowed.
    #[must_use]
    pub fn overflowed(&self) -> u64 {
        self.shared.overflowed.get()
    }

    /// Queues SNAP, the tree and the end marker. Later messages follow them.
    pub fn send_snapshot(&self, link: LinkId, to: Zxid, tree: FrozenTree, is_compressed: bool) {
        if let Some(link) = self.shared.links.borrow().get(&link) {
            link.push_snapshot(to, tree, is_compressed);
        }
    }

    /// Reports `Input::Flushed` to the core once everything queued so far has been sent.
    pub fn flush(&self, link: LinkId) {
        if let Some(link) = self.shared.links.borrow().get(&link) {
            link.push_flush();
        }
    }

    /// Closes a link after its queued packets have been sent. No `LinkDown` is reported.
    pub fn close(&self, link: LinkId, reason: &str) {
        if let Some(link) = self.shared.links.borrow_mut().remove(&link) {
            tracing::info!(from = link.peer(), reason, "closing a quorum link");
            link.close();
        }
    }
}

impl Shared {
    /// Checks whether to accept a connection from `from` as a learner.
    async fn check_learner(
        &self,
        handshake: &LearnerHandshake,
        from: SocketAddr,
    ) -> Result<(), Refusal> {
        let LearnerHandshake { id, membership, ensemble, .. } = *handshake;
        let member = self.members.borrow().get(&id).cloned();
        let quorum = match &member {
            Some(member) => member.quorum_addresses(),
            None if self.settings.joiners.admit(membership) => {
                let non_members = self.non_member_addresses();
                let is_here = |it: &&IpAddr| **it == from.ip();
                if non_members.len() >= NON_MEMBER_LINKS_MAX
                    || non_members.iter().filter(is_here).count()
                        >= NON_MEMBER_LINKS_PER_ADDRESS_MAX
                {
                    return Err(Refusal(format!(
                        "too many non-members are connected ({}), and server {id} is not a member \
                         either",
                        non_members.len()
                    )));
                }
                Vec::new()
            }
            None => return Err(Refusal(format!("server {id} is not in the configuration"))),
        };
        let existing: Vec<IpAddr> = {
            let links = self.links.borrow();
            let of_member = links.values().filter(|link| link.member.get() == Some(id));
            of_member.filter_map(|link| link.peer_address()).map(|address| address.ip()).collect()
        };
        if existing.len() >= LINKS_PER_MEMBER_MAX {
            return Err(Refusal(format!(
                "server {id} already has the maximum of {LINKS_PER_MEMBER_MAX} links"
            )));
        }
        for existing in existing {
            if net::is_from_elsewhere(&quorum, existing, from.ip()).await {
                return Err(Refusal(format!(
                    "server {id} is already connected from its configured address {existing}"
                )));
            }
        }
        let Some(elections) = member.map(|member| member.election_addresses()) else {
            return Ok(());
        };
        // Without DNS, a member's address cannot be verified, so a matching ensemble id is enough.
        let is_ours = self.settings.identity.check().is_same(ensemble);
        if is_ours && net::is_unresolved(&quorum).await {
            return Ok(());
        }
        if !net::verify_member(&quorum, &elections, from.ip(), self.settings.connect_timeout).await
        {
            let expected = format_address_list(&quorum);
            return Err(Refusal(format!(
                "failed to verify server {id}: {from} is not its address ({expected}), and its \
                 election port is unreachable"
            )));
        }
        Ok(())
    }

    /// Returns the IP address of each link from a non-member.
    fn non_member_addresses(&self) -> Vec<IpAddr> {
        let members = self.members.borrow();
        let is_non_member = |id: ServerId| !members.contains_key(&id);
        let links = self.links.borrow();
        let non_members =
            links.values().filter(|link| link.member.get().is_some_and(is_non_member));
        non_members.filter_map(|link| link.peer_address()).map(|address| address.ip()).collect()
    }

    /// Reports `LinkDown` to the core, unless the core closed the link.
    fn report_down(&self, link: &Link) {
        if self.links.borrow_mut().remove(&link.id).is_some() {
            (self.deliver)(&mut vec![Input::LinkDown { link: link.id }]);
        }
    }
}

/// Accepts learner connections until the task is aborted.
async fn accept(shared: Rc<Shared>, mut listener: Listener) {
    let slots = HandshakeSlots::new(HANDSHAKES_PER_ADDRESS_MAX, HANDSHAKES_MAX);
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let (shared, slot) = (Rc::clone(&shared), slots.admit(from.ip()));
                spawn_local(accept_handshake(shared, stream, from, slot));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a quorum connection");
                sleep(net::RETRY_PAUSE_MIN).await;
            }
        }
    }
}

/// Reads and checks a learner's handshake, and then serves the link. A connection without a valid
/// and timely handshake never reaches the core.
async fn accept_handshake(
    shared: Rc<Shared>,
    socket: TcpStream,
    from: SocketAddr,
    mut slot: HandshakeSlot,
) {
    let (limit, security) = (shared.settings.connect_timeout, &shared.settings.security);
    let authenticate = async {
        let mut channel = security.accept(socket).await?;
        security.check_login(&mut channel, limit).await?;
        io::Result::Ok((read_handshake(&mut channel).await?, channel))
    };
    let handshake = tokio::select! {
        handshake = timeout(limit, authenticate) => handshake,
        () = slot.evicted() => {
            tracing::debug!(%from, "evicted a quorum connection that had not sent its handshake");
            return;
        }
    };
    let (handshake, channel) = match handshake {
        Ok(Ok(handshake)) => handshake,
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return,
        Ok(Err(error)) => return refuse(from, &error.to_string()),
        Err(_) => return refuse(from, "timed out waiting for FOLLOWERINFO or OBSERVERINFO"),
    };
    let LearnerHandshake { id, ensemble, .. } = handshake;
    if let Err(error) = security.admit(id, &channel.proof) {
        return refuse(from, &error.to_string());
    }
    let identity = driver::PeerIdentity { id: ensemble, epoch: handshake.accepted, restored: None };
    if let Some(reason) = shared.settings.identity.check().refusal(identity) {
        return refuse(from, &format!("server {id}: {reason}"));
    }
    if let Err(Refusal(reason)) = shared.check_learner(&handshake, from).await {
        return refuse(from, &reason);
    }
    // The members may have changed during the check of the address.
    if let Err(error) = security.admit(id, &channel.proof) {
        return refuse(from, &error.to_string());
    }
    drop(slot);
    shared.accepted.set(shared.accepted.get() + 1);
    let mut limits = shared.settings.limits;
    if !shared.members.borrow().contains_key(&id) {
        limits.queue_bytes_max = limits.queue_bytes_max.min(NON_MEMBER_QUEUE_BYTES_MAX);
    }
    let link = Rc::new(Link::new(LinkId(shared.accepted.get()), RemoteRole::Learner, &limits));
    let tls = channel.stream.is_tls();
    tracing::info!(%from, server = %id, link = link.id.0, tls, "quorum connection accepted");
    link.proof.replace(channel.proof.clone());
    link.member.set(Some(id));
    link.is_observer.set(handshake.membership == Membership::Observer);
    link.ensemble.set(ensemble);
    shared.links.borrow_mut().insert(link.id, Rc::clone(&link));
    let mut message = handshake.message;
    shared.settings.identity.check().mark_learner(ensemble, &mut message);
    let first_inputs =
        vec![Input::LinkAccepted { link: link.id }, Input::Message { link: link.id, message }];
    run(shared, link, channel, first_inputs).await;
}

/// Logs why a connection was refused.
fn refuse(from: SocketAddr, reason: &str) {
    tracing::warn!(%from, why = reason, "quorum connection refused");
}

/// Reports a new link to the core, serves it until it ends, and reports the end.
async fn run(shared: Rc<Shared>, link: Rc<Link>, channel: Channel, mut first_inputs: Vec<Input>) {
    if link.is_closed() {
        return;
    }
    let socket = channel.stream.socket();
    let end = match net::configure_socket(socket, shared.settings.limits.stall_timeout) {
        Ok(()) => {
            link.connected(socket);
            (shared.deliver)(&mut first_inputs);
            let QuorumSettings { limits, files, .. } = &shared.settings;
            serve(&link, channel, limits, files, &shared.deliver).await
        }
        Err(error) => error,
    };
    shared.overflowed.update(|count| count + u64::from(link.has_overflowed()));
    if !link.is_closed() {
        let is_voter =
            |id: &ServerId| !link.is_observer.get() && shared.members.borrow().contains_key(id);
        match link.member.get().filter(is_voter) {
            Some(id) => tracing::warn!(
                server = %id, from = %link.peer(), reason = %end,
                "quorum link lost; the ensemble tolerates one failure fewer until this voter returns"
            ),
            None => tracing::info!(from = %link.peer(), reason = %end, "quorum link lost"),
        }
    }
    shared.report_down(&link);
}

/// Connects to a leader, with retries. Every attempt resolves the leader's name again.
async fn dial_leader(
    shared: &Shared,
    link: &Link,
    leader: ServerId,
    fallback: Vec<HostPort>,
) -> io::Result<Channel> {
    let settings = &shared.settings;
    let addresses = shared.members.borrow().get(&leader).map(Member::quorum_addresses);
    let addresses = addresses.unwrap_or(fallback);
    if addresses.is_empty() {
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            "the leader is not in the configuration",
        ));
    }
    let deadline = Instant::now() + settings.dial_limit;
    let mut backoff = net::BACKOFF.build();
    let mut tries = 0;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let attempt = async {
            let socket = net::dial(&addresses, settings.connect_timeout.min(left)).await?;
            // An Apache ZooKeeper leader listens while it loads its data, and responds only later.
            net::finish_handshake(left, log_in(&settings.security, socket, &addresses)).await
        };
        let outcome = tokio::select! {
            outcome = attempt => outcome,
            () = link.closed() => return Err(io::ErrorKind::Interrupted.into()),
        };
        tries += 1;
        match outcome {
            Err(error) if tries < DIAL_TRIES && Instant::now() < deadline => {
                tracing::debug!(server = %leader, %error, "failed to connect to the leader; retrying");
                sleep(backoff.next().unwrap_or(net::RETRY_PAUSE_MAX)).await;
            }
            outcome => return outcome,
        }
    }
}

/// Runs TLS and SASL on a connection to the leader, which has these `addresses`.
async fn log_in(
    security: &PeerSecurity,
    socket: TcpStream,
    addresses: &[HostPort],
) -> io::Result<Channel> {
    let hosts = addresses.iter().map(|address| address.host.clone()).collect();
    let mut channel = security.connect(socket, hosts).await?;
    security.log_in(&mut channel, addresses.first().map_or("", |it| &it.host)).await?;
    Ok(channel)
}

#[cfg(test)]
#[path = "quorum_links_tests.rs"]
mod tests;
