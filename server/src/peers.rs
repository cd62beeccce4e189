//! The connections to the other servers of the ensemble: election connections, and quorum links
//! between the leader and its learners.

pub mod identity;
pub mod net;
mod refusal;

mod allowed_hosts;
mod logins;
mod stream;

mod sasl_exchange;

mod tickets;

pub mod security;

mod announcements;
mod election_peer;

pub mod election_links;

mod quorum_link;
pub mod quorum_links;

#[cfg(test)]
mod testing;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use membership::{HostPort, Member, Members, format_address_list, parse_address_list};
use replica::PeerTask;
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::{Instant, sleep};
use zab::{Configurations, LinkId, MemberStatus, Phase, ServerId, Status};

use crate::config::{Config, ProcessConfig, QuorumListen, StartupMembers};
use crate::monitoring::status;
use crate::network::listening::Listener;
use crate::network::{pod_addresses, resolver};
pub use crate::peers::quorum_links::LearnerLink;
use crate::runtime::core_sink::CoreSink;
use election_links::ElectionLinks;
use identity::EnsembleIdentity;
use quorum_links::{LinkLimits, QuorumLinks};
use security::PeerSecurity;

/// The size limit for a packet field, unless transactions need more. A PING lists each active
/// session in 12 bytes, so this fits five million sessions.
const PACKET_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often the names of all members are looked up, so that their addresses are known when DNS
/// fails. Connections last for months and would not cause a lookup.
const REFRESH_NAMES_EVERY: Duration = Duration::from_secs(30);

/// How often a server checks whether it has a leader, and how often it repeats the warning if not.
const CHECK_LEADER_EVERY: Duration = Duration::from_secs(1);
const WARN_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Returns the size limit for a packet field. It is at least twice the request limit, because a
/// transaction is larger than its request.
#[must_use]
pub fn packet_bytes_max(process: &ProcessConfig) -> usize {
    PACKET_BYTES_MAX.max(2 * process.frame_bytes_max)
}

/// The election connections and quorum links of this server. Executes the core's [`PeerTask`]s.
#[derive(Clone)]
pub struct Peers<S> {
    election: ElectionLinks,
    quorum: QuorumLinks,
    identity: EnsembleIdentity,
    security: PeerSecurity,
    id: ServerId,
    sink: S,
    /// The current voters, excluding this server.
    voters: Rc<RefCell<Vec<ServerId>>>,
    ports: Rc<Ports>,
    /// `initLimit`, the time within which a healthy server finds a leader.
    init_limit: Duration,
    /// The task that looks up the names of the members.
    refreshing: Rc<RefCell<Option<AbortHandle>>>,
}

/// The addresses on which the election and quorum ports listen.
struct Ports {
    listen: QuorumListen,
    tries_max: u32,
    /// The quorum and election ports to which a Service forwards those of the `server.N` line.
    forwarded: Option<[u16; 2]>,
    election: RefCell<Vec<HostPort>>,
    quorum: RefCell<Vec<HostPort>>,
    /// The running rebind task of each port. A new task aborts the previous one, which could
    /// otherwise move the port to an outdated address.
    rebind_tasks: RefCell<BTreeMap<&'static str, AbortHandle>>,
}

impl<S: CoreSink> Peers<S> {
    /// Binds both ports and starts connecting to the other members. Must run on a `LocalSet`.
    ///
    /// # Errors
    /// If a port cannot be bound, or another server has this one's address. The error names it.
    pub async fn start(
        config: &Config,
        known: &StartupMembers,
        identity: EnsembleIdentity,
        security: PeerSecurity,
        files: store::Maintenance,
        sink: S,
    ) -> io::Result<Self> {
        let (ensemble, process, id) = (&config.ensemble, &config.process, known.id);
        if config.directives.is_some() {
            pod_addresses::enable(&process.data_dir);
        }
        let (ports, quorum_port, election_port) =
            Ports::open(config, &known.own, &security).await?;
        let connect_timeout = Duration::from_millis(process.connect_timeout_ms);
        let ticks = |ticks| Duration::from_millis(ensemble.tick_ms.saturating_mul(ticks));
        let joiners = config.joiners();
        let mut members = reachable(&known.configurations);
        // The servers of a standby have nothing to tell each other.
        if config.follows_source() {
            members.retain(|other, _| *other == id || known.configurations.is_voter(*other));
        }
        security.set_members(&members);
        let election = election_links::ElectionSettings {
            me: id,
            own: known.own.clone(),
            members: members.clone(),
            file_members: ensemble
                .members
                .as_ref()
                .map_or(BTreeMap::new(), |it| it.servers().clone()),
            joiners,
            identity: identity.clone(),
            security: security.clone(),
            connect_timeout,
        };
        let quorum = quorum_links::QuorumSettings {
            members,
            joiners,
            connect_timeout,
            dial_limit: ticks(match ensemble.connect_limit_ticks {
                0 => ensemble.init_limit_ticks,
                limit => limit,
            }),
            identity: identity.clone(),
            security: security.clone(),
            files,
            limits: LinkLimits {
                stall_timeout: ticks(ensemble.init_limit_ticks.max(ensemble.sync_limit_ticks)),
                queue_bytes_max: process.link_queue_bytes_max,
                packet_bytes_max: packet_bytes_max(process),
                hash_seed: RandomState::new().hash_one(id.0),
            },
        };
        let peers = Self {
            election: ElectionLinks::start(election, election_port, sink.clone()),
            quorum: QuorumLinks::start(quorum, quorum_port, sink.clone()),
            identity,
            security,
            id,
            sink,
            voters: Rc::default(),
            ports,
            init_limit: ticks(ensemble.init_limit_ticks),
            refreshing: Rc::default(),
        };
        if config.directives.is_some() {
            peers.election.announce();
        }
        peers.update_voters(&known.configurations);
        peers.refresh_names(&reachable(&known.configurations));
        Ok(peers)
    }

    /// Starts looking up the names of these members periodically, replacing the previous set.
    fn refresh_names(&self, members: &BTreeMap<ServerId, Member>) {
        let names: Vec<_> = members.values().flat_map(Member::election_addresses).collect();
        let task = spawn_local(async move {
            loop {
                names.iter().for_each(|name| resolver::system().refresh(name));
                sleep(REFRESH_NAMES_EVERY).await;
            }
        });
        if let Some(previous) = self.refreshing.replace(Some(task.abort_handle())) {
            previous.abort();
        }
    }

    fn update_voters(&self, configurations: &Configurations) {
        let voters = configurations.current.ensemble.voters().iter().copied();
        self.voters.replace(voters.filter(|voter| *voter != self.id).collect());
    }

    /// Switches to the members of these configurations, and rebinds this server's ports if its own
    /// line has changed.
    fn set_members(&self, configurations: &Configurations) {
        let members = reachable(configurations);
        self.update_voters(configurations);
        self.refresh_names(&members);
        self.security.set_members(&members);
        self.election.set_members(&members, &self.sink);
        self.quorum.set_members(members);
        let Ok(current) = Members::read(&configurations.current.text) else { return };
        let Some(own) = current.servers().get(&self.id) else { return };
        let [quorum, election] = bound_addresses(own, self.ports.forwarded);
        if *self.ports.election.borrow() != election {
            let (ports, links, sink) =
                (self.ports.clone(), self.election.clone(), self.sink.clone());
            self.ports.election.replace(election.clone());
            self.ports.spawn_rebind("election", async move {
                let listener =
                    ports.bind_moved("election", &election, || links.stop_accepting()).await;
                links.listen_on(listener, sink);
            });
        }
        if *self.ports.quorum.borrow() != quorum {
            let (ports, links) = (self.ports.clone(), self.quorum.clone());
            self.ports.quorum.replace(quorum.clone());
            self.ports.spawn_rebind("quorum", async move {
                let listener = ports.bind_moved("quorum", &quorum, || links.stop_accepting()).await;
                links.listen_on(listener);
            });
        }
    }

    /// Adopts or generates the ensemble id if the rules of [`driver::EnsembleIdCheck`] allow it
    /// now. `before` is this server's status at the previous call.
    pub fn discover_ensemble_id(&self, before: MemberStatus, status: &Status) {
        let is_synced = |id| status.learners.iter().any(|it| it.id == id && it.synced);
        let is_voter =
            |id: Option<ServerId>| id.is_some_and(|id| self.voters.borrow().contains(&id));
        match status.member_status {
            MemberStatus::Following { .. } => {
                // The only link without a learner id is the one that this server dialed to its
                // leader.
                let reported = self.quorum.reported_ensemble_ids(|id| id.is_none());
                reported
                    .into_iter()
                    .flatten()
                    .for_each(|reported| self.identity.adopt_from_leader(reported));
            }
            MemberStatus::Leading { .. }
                if before == status.member_status
                    && self.voters.borrow().iter().all(|id| is_synced(*id))
                    && status.learners.iter().all(|it| it.synced) =>
            {
                // A learner that has not accepted this history may have the id of another one.
                let is_other = |id: Option<ServerId>| !is_voter(id) && id.is_some_and(is_synced);
                let others = self.quorum.reported_ensemble_ids(is_other);
                self.identity.decide_as_leader(self.quorum.reported_ensemble_ids(is_voter), others);
            }
            MemberStatus::Leading { .. } | MemberStatus::Looking => {}
        }
    }

    /// Logs a warning while this server has had no leader for longer than `initLimit`. Never
    /// returns.
    pub async fn warn_while_leaderless(&self, status: impl Fn() -> Option<Status>) {
        let (mut since, mut warn_after) = (Instant::now(), self.init_limit);
        loop {
            sleep(CHECK_LEADER_EVERY).await;
            let Some(status) = status() else { continue };
            if status.member_status != MemberStatus::Looking {
                (since, warn_after) = (Instant::now(), self.init_limit);
            } else if status.phase != Phase::Synchronization && since.elapsed() >= warn_after {
                // Do not warn during synchronization, which can take long with a large tree.
                warn_after = since.elapsed() + WARN_AGAIN_AFTER;
                tracing::warn!("no leader for {} s: {}", since.elapsed().as_secs(), self.advice());
            }
        }
    }

    /// Returns troubleshooting advice for a server that has no leader.
    fn advice(&self) -> String {
        let missing: Vec<_> = self.election.unconnected().iter().map(ServerId::to_string).collect();
        if missing.is_empty() {
            return "all known members are connected; check their logs, and check that a majority \
                    of the voters still have their data"
                .to_owned();
        }
        format!(
            "no election connection with servers {}; check that they are running, that this \
             server can reach them, and that they can reach this server at {}",
            missing.join(", "),
            format_address_list(&self.ports.election.borrow())
        )
    }

    /// Returns the members with which this server has no election connection.
    #[must_use]
    pub fn unconnected(&self) -> Vec<ServerId> {
        self.election.unconnected()
    }

    /// Returns the TLS and SASL settings of the connections.
    #[must_use]
    pub fn security(&self) -> &PeerSecurity {
        &self.security
    }

    /// Returns why a connection was last refused or closed, if one was since the previous call.
    #[must_use]
    pub fn take_failure(&self) -> Option<String> {
        self.security.take_failure()
    }

    /// Returns the number of quorum links that were closed because their queue overflowed.
    #[must_use]
    pub fn links_overflowed(&self) -> u64 {
        self.quorum.overflowed()
    }

    /// Returns the statistics of each learner's link. The list is empty unless this server leads.
    #[must_use]
    pub fn learner_links(&self) -> Vec<LearnerLink> {
        self.quorum.learner_links()
    }

    /// Returns the statistics of each quorum link's send queue.
    #[must_use]
    pub fn link_queues(&self) -> Vec<(LinkId, status::LinkQueue)> {
        self.quorum.link_queues()
    }

    /// Executes a task without blocking.
    pub fn execute(&self, task: PeerTask) {
        match task {
            PeerTask::SetMembers { configurations } => self.set_members(&configurations),
            PeerTask::Notify { to, notification } => self.election.notify(to, &notification),
            PeerTask::UpdateLease { to, update } => self.election.update_lease(to, update),
            PeerTask::Dial { link, leader, address } => {
                let address =
                    address.and_then(|it| parse_address_list(std::str::from_utf8(&it).ok()?));
                self.quorum.dial(link, leader, address.unwrap_or_default());
            }
            PeerTask::Send { link, message } => self.quorum.send(link, &message),
            PeerTask::SendSnapshot { link, to, tree, is_compressed } => {
                self.quorum.send_snapshot(link, to, *tree, is_compressed);
            }
            PeerTask::Flush { link } => self.quorum.flush(link),
            PeerTask::Close { link, reason } => {
                self.security.record_failure(&reason);
                self.quorum.close(link, &reason);
            }
        }
    }
}

impl Ports {
    /// Binds the quorum port and the election port.
    async fn open(
        config: &Config,
        own: &Member,
        security: &PeerSecurity,
    ) -> io::Result<(Rc<Self>, Listener, Listener)> {
        let forwarded = config.forwarded_peer_ports();
        if forwarded.is_some() {
            security.expect_forwarding(&own.election_addresses()).await?;
        }
        let [quorum, election] = bound_addresses(own, forwarded);
        let ports = Rc::new(Self {
            listen: config.process.quorum_listen,
            tries_max: config.process.bind_tries_max,
            forwarded,
            election: RefCell::new(election.clone()),
            quorum: RefCell::new(quorum.clone()),
            rebind_tasks: RefCell::default(),
        });
        let election = ports.bind(&election).await?;
        let quorum = ports.bind(&quorum).await?;
        Ok((ports, quorum, election))
    }

    async fn bind(&self, own: &[HostPort]) -> io::Result<Listener> {
        net::listen(own, self.listen, self.tries_max).await
    }

    /// Spawns the task that rebinds a port, and aborts the previous one for that port.
    fn spawn_rebind(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        let rebind = spawn_local(task).abort_handle();
        if let Some(before) = self.rebind_tasks.borrow_mut().insert(name, rebind) {
            before.abort();
        }
    }

    /// Binds a port at its new addresses. After a failed attempt, closes the old listener in case
    /// it conflicts. Retries forever, because peers now connect to the new addresses.
    async fn bind_moved(&self, name: &str, own: &[HostPort], close_old: impl Fn()) -> Listener {
        let addresses = format_address_list(own);
        tracing::info!(port = name, to = addresses, "moving a peer port to its new address");
        loop {
            match net::listen(own, self.listen, 1).await {
                Ok(listener) => return listener,
                Err(error) => {
                    tracing::warn!(
                        port = name, %error,
                        "failed to bind a peer port at its new address; retrying"
                    )
                }
            }
            close_old();
            sleep(net::RETRY_PAUSE_MAX).await;
        }
    }
}

/// Returns the quorum and election addresses on which this server listens.
fn bound_addresses(own: &Member, forwarded: Option<[u16; 2]>) -> [Vec<HostPort>; 2] {
    match forwarded {
        Some(ports) => ports.map(|port| vec![HostPort { host: "0.0.0.0".to_owned(), port }]),
        None => [own.quorum_addresses(), own.election_addresses()],
    }
}

/// Returns the members of the current and the proposed configuration. A member that is moving gets
/// both its old and its new addresses.
fn reachable(configurations: &Configurations) -> BTreeMap<ServerId, Member> {
    let mut all = BTreeMap::<ServerId, Member>::new();
    for configuration in [&configurations.current].into_iter().chain(&configurations.next) {
        let Ok(members) = Members::read(&configuration.text) else {
            tracing::error!(
                version = %configuration.version,
                "failed to parse a membership configuration"
            );
            continue;
        };
        for (id, member) in members.servers() {
            let known = all.entry(*id).or_insert_with(|| member.clone());
            for address in &member.addresses {
                if !known.addresses.contains(address) {
                    known.addresses.push(address.clone());
                }
            }
        }
    }
    all
}

#[cfg(test)]
mod security_tests;

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use driver::wire;
    use jute::Encode;
    use jute::election::Hello;
    use testkit::free_port;

    use super::*;
    use crate::peers::testing::{RecordingSink, notification, run};

    /// Returns a member list with server 1 on `ports`. No server listens at the addresses of the
    /// `others`.
    fn members(ports: [u16; 2], others: &[u64]) -> Members {
        let [quorum, election] = ports;
        let own = format!("server.1=127.0.0.1:{quorum}:{election};1\n");
        let others = others.iter().map(|id| format!("server.{id}=127.0.0.{id}:1:2;1\n"));
        let text = own + &others.collect::<String>();
        Members::read(text.as_bytes()).unwrap()
    }

    async fn start(members: &Members) -> (Peers<RecordingSink>, RecordingSink) {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("zoo.cfg");
        std::fs::write(&file, "dataDir=/d\nclientPort=1\nreconfigEnabled=true\n").unwrap();
        let config = Config::load(&file, &BTreeMap::new()).unwrap();
        let (id, sink) = (ServerId(1), RecordingSink::default());
        let own = members.servers()[&id].clone();
        let configurations = Configurations::new(members.configuration());
        let known = StartupMembers { id, own, configurations };
        let (identity, security) = (EnsembleIdentity::default(), PeerSecurity::default());
        let peers =
            Peers::start(&config, &known, identity, security, testing::files(), sink.clone());
        (peers.await.unwrap(), sink)
    }

    fn set_members(peers: &Peers<RecordingSink>, members: &Members) {
        let configurations = Box::new(Configurations::new(members.configuration()));
        peers.execute(PeerTask::SetMembers { configurations });
    }

    /// Sends the handshake of server 3 and one vote.
    fn send_hello_and_vote(mut three: TcpStream) -> TcpStream {
        let hello = Hello { server_id: 3, addresses: vec!["127.0.0.3:2"] }.to_bytes();
        three.write_all(&hello).unwrap();
        three.write_all(&wire::encode_notification(&notification(9), "version=0")).unwrap();
        three
    }

    /// Apache ZooKeeper rebinds its port at every membership change, and exits if that fails.
    #[test]
    fn unchanged_port_stays_open_during_reconfiguration() {
        run(async {
            let ports = [(); 2].map(|()| free_port(Ipv4Addr::LOCALHOST));
            let (peers, sink) = start(&members(ports, &[2, 3])).await;
            // This connection is still in the accept queue, so closing the listener would drop it.
            let _three = send_hello_and_vote(TcpStream::connect(("127.0.0.1", ports[1])).unwrap());
            set_members(&peers, &members(ports, &[2, 3, 4]));
            assert_eq!(sink.notification().await, (3, 9));
        });
    }

    #[test]
    fn moved_port_is_retried_until_it_is_free() {
        run(async {
            let ports = [(); 2].map(|()| free_port(Ipv4Addr::LOCALHOST));
            let (peers, sink) = start(&members(ports, &[2, 3])).await;
            let taken = TcpListener::bind("127.0.0.1:0").unwrap();
            let next = taken.local_addr().unwrap().port();
            set_members(&peers, &members([ports[0], next], &[2, 3]));
            sleep(net::RETRY_PAUSE_MIN).await;
            drop(taken);
            let _three = loop {
                match TcpStream::connect(("127.0.0.1", next)) {
                    Ok(stream) => break send_hello_and_vote(stream),
                    Err(_) => sleep(net::RETRY_PAUSE_MIN).await,
                }
            };
            assert_eq!(sink.notification().await, (3, 9));
        });
    }
}
