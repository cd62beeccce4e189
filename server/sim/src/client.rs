//! A simulated client. It exchanges real frames and remembers its requests and responses.

mod feature_workload;
mod keeper_workload;
mod proxy;
mod workload;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use jute::codec::Encode;
use jute::request::{AuthPacket, ConnectRequest, RequestHeader, SetWatches, SetWatches2, xid};
use jute::{OpCode, OpKind, Trailing};
use testkit::Random;

pub use self::proxy::ProxyCounts;
pub(crate) use self::proxy::{Proxy, SilentLink};
use crate::feature::Feature;
use crate::model::{Identity, WriteRequest};
use crate::profile::MS;
use crate::trace::Time;
use crate::watches::{Kind, Watches};

/// An event of a client. Each belongs to one connection attempt.
#[derive(Debug)]
pub(crate) enum ClientEvent {
    /// The client's pause is over, or its proxy's dial has succeeded.
    Wake,
    /// Bytes arrive from the server.
    Bytes(Bytes),
    /// The server or the network closed the connection.
    Closed,
    /// The client or its proxy checks whether the connection has timed out.
    Watchdog,
}

/// A request without its xid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientRequest {
    pub(crate) op: OpCode,
    /// The encoded record that follows the header.
    pub(crate) body: Bytes,
}

impl ClientRequest {
    pub(crate) fn new(op: OpCode, record: &impl Encode) -> Self {
        Self { op, body: record.to_bytes() }
    }

    /// Creates a request without a body.
    pub(crate) fn bare(op: OpCode) -> Self {
        Self { op, body: Bytes::new() }
    }
}

/// Whether a request becomes a transaction.
pub(crate) fn is_write(op: OpCode) -> bool {
    op.kind() == OpKind::Write
}

/// A request that waits for its response.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) xid: i32,
    pub(crate) op: OpCode,
    pub(crate) body: Bytes,
    /// The newest write that was acknowledged to any client when this request was sent.
    pub(crate) acknowledged: i64,
}

impl Sent {
    /// Returns the size of the request's header and body.
    pub(crate) fn frame_bytes(&self) -> usize {
        REQUEST_HEADER_BYTES + self.body.len()
    }
}

/// The size of an xid and an opcode.
const REQUEST_HEADER_BYTES: usize = 8;

/// The connection state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Disconnected,
    Connecting,
    Ready,
}

/// The address of every client, which is also its first identity.
const ADDRESS: Identity = Identity { scheme: "ip", id: "127.0.0.1" };

/// A user's credentials, and the identity that they authenticate.
pub(crate) type User = (&'static [u8], Identity);

/// The ordinary users. A digest identity is the user name and the SHA-1 of `user:password`.
pub(crate) const USERS: [User; 2] = [
    (b"ann:1", Identity { scheme: "digest", id: "ann:/z4T+iO8KvuCdw3Y3chpp6R6RTg=" }),
    (b"bob:2", Identity { scheme: "digest", id: "bob:PCGRUm8WFBmVOxjVyjYw7YBN8J8=" }),
];

/// The superuser, which may reconfigure the ensemble. Servers are configured with `SUPER_DIGEST`.
pub(crate) const ADMINISTRATOR: User = (b"super:secret", Identity { scheme: "super", id: "" });
pub(crate) const SUPER_DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// How often a client writes large values, and how large they are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LargeValues {
    bytes_max: u64,
    /// One value in this many is large.
    one_in: u64,
    /// The number of large values left. They slow the simulation down, so they are limited.
    left: u32,
}

/// The randomly drawn behaviour of one client.
#[derive(Clone, Debug)]
pub(crate) struct ClientProfile {
    /// The feature that this run disables.
    pub(crate) without: Option<Feature>,
    /// Whether the client restarts its xids on each connection.
    pub(crate) resets_xid: bool,
    pub(crate) large: Option<LargeValues>,
    /// The client moves its session in one of this many rounds, or never if this is 0.
    pub(crate) moves: u64,
    /// The user that the client authenticates as.
    pub(crate) user: Option<User>,
    /// Whether the client is an administrator, which sends only reconfigurations and `setData`.
    pub(crate) administers: bool,
    /// Whether the client often creates and changes containers and TTL znodes.
    pub(crate) races_reaper: bool,
    pub(crate) sets_quotas: bool,
    pub(crate) uses_keeper: bool,
    /// Whether the client sends mostly reads and `sync`s. It rarely waits for a write, so it still
    /// sends to a leader that was cut off.
    pub(crate) mostly_syncs: bool,
    /// Whether the client sends only `exists`, so that it never waits for a commit.
    pub(crate) only_reads: bool,
    /// Whether the client accepts a server in read-only mode.
    pub(crate) allows_read_only: bool,
    /// The only host to which the client connects. Such a client sends only `setData`, so that its
    /// responses show when that host commits.
    pub(crate) pinned_to: Option<usize>,
}

impl ClientProfile {
    fn draw(random: &mut Random, without: Option<Feature>, value_bytes_max: u64) -> Self {
        let can = |feature| without != Some(feature);
        let resets_xid = random.one_in(4);
        let large = match random.below(60) {
            // A frame holds slightly less than 1 MiB.
            0 => Some(LargeValues { bytes_max: 1_000_000, one_in: 20, left: 1 }),
            1..4 => Some(LargeValues { bytes_max: 6_000, one_in: 4, left: 50 }),
            _ => None,
        };
        let moves = random.pick(&[0, 8, 40]);
        let user = random.below(3).checked_sub(1).map(|user| USERS[user as usize].clone());
        Self {
            resets_xid: resets_xid && can(Feature::XidReset),
            large: large
                .filter(|_| can(Feature::LargeValues))
                .map(|it| LargeValues { bytes_max: it.bytes_max.min(value_bytes_max), ..it }),
            moves: if can(Feature::MoveSessions) { moves } else { 0 },
            user: user.filter(|_| can(Feature::Acls)),
            ..Self::plain(without)
        }
    }

    fn plain(without: Option<Feature>) -> Self {
        Self {
            without,
            resets_xid: false,
            large: None,
            moves: 0,
            user: None,
            administers: false,
            races_reaper: false,
            sets_quotas: false,
            uses_keeper: false,
            mostly_syncs: false,
            only_reads: false,
            allows_read_only: false,
            pinned_to: None,
        }
    }

    fn for_administrator(without: Option<Feature>) -> Self {
        Self { user: Some(ADMINISTRATOR), administers: true, ..Self::plain(without) }
    }

    /// Draws which of the servers' optional features the client uses.
    pub(crate) fn use_features(&mut self, features: &replica::Features, random: &mut Random) {
        self.races_reaper = features.reaper.is_some() && !random.one_in(3);
        self.sets_quotas = features.enforce_quota || (self.races_reaper && random.one_in(4));
        self.uses_keeper = features.keeper.is_some() && !random.one_in(4);
        self.allows_read_only = features.read_only_mode && random.one_in(2);
    }
}

/// The state of one simulated client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) random: Random,
    pub(crate) profile: ClientProfile,
    pub(crate) state: State,
    /// The number of the current connection attempt.
    pub(crate) attempt: u32,
    pub(crate) host: usize,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) session: Option<(i64, [u8; 16])>,
    /// Whether the server of this connection is in read-only mode.
    pub(crate) is_read_only: bool,
    /// Whether the session was committed when this connection attempt began.
    pub(crate) resumes_global_session: bool,
    /// The newest zxid in any response of this session.
    pub(crate) seen: i64,
    /// The newest zxid at which this session read.
    pub(crate) read: i64,
    /// The zxid of this session's newest acknowledged write.
    pub(crate) written: i64,
    next_xid: i32,
    pub(crate) sent: VecDeque<Sent>,
    /// The identities that the client has sent on this connection.
    claimed: Arc<[Identity]>,
    /// The identities whose auth requests wait for a response.
    pub(crate) pending_auth: VecDeque<Identity>,
    /// The identities that the server has confirmed on this connection.
    pub(crate) authenticated: Vec<Identity>,
    pub(crate) input: BytesMut,
    pub(crate) watches: Watches,
    /// The last version that the client read of each znode.
    pub(crate) versions: BTreeMap<String, i32>,
    /// The configuration version after this client's last reconfiguration.
    pub(crate) members_version: Option<i64>,
    pub(crate) last_received_at: Time,
    /// A response that an injected bug delays.
    pub(crate) delayed: Option<Bytes>,
    /// The last scheduled arrival in each direction, which keeps the bytes in order.
    pub(crate) to_server_at: Time,
    pub(crate) from_server_at: Time,
    /// The number of writes that were acknowledged since the faults ended.
    pub(crate) acknowledged_since_heal: u64,
    /// The zxid of the last write that did not fail.
    pub(crate) last_success: i64,
    /// The number of reconfigurations that were acknowledged since the faults ended.
    pub(crate) changes_since_heal: u64,
    pub(crate) values: u64,
}

impl Client {
    /// Returns the maximum size of the client's large values, or 0 if it writes none.
    pub(crate) fn value_bytes_max(&self) -> usize {
        self.profile.large.map_or(0, |large| large.bytes_max as usize)
    }

    pub(crate) fn new(mut random: Random, without: Option<Feature>, value_bytes_max: u64) -> Self {
        Self {
            profile: ClientProfile::draw(&mut random, without, value_bytes_max),
            random,
            state: State::Disconnected,
            attempt: 0,
            host: 0,
            proxy: None,
            session: None,
            is_read_only: false,
            resumes_global_session: false,
            seen: 0,
            read: 0,
            written: 0,
            next_xid: 0,
            sent: VecDeque::new(),
            claimed: Arc::from([ADDRESS]),
            pending_auth: VecDeque::new(),
            authenticated: vec![ADDRESS],
            input: BytesMut::new(),
            watches: Watches::default(),
            versions: BTreeMap::new(),
            members_version: None,
            last_received_at: 0,
            delayed: None,
            to_server_at: 0,
            from_server_at: 0,
            acknowledged_since_heal: 0,
            last_success: 0,
            changes_since_heal: 0,
            values: 0,
        }
    }

    /// Creates a client that reconfigures the ensemble.
    pub(crate) fn administrator(random: Random, without: Option<Feature>) -> Self {
        Self { profile: ClientProfile::for_administrator(without), ..Self::new(random, without, 0) }
    }

    /// Creates a client that writes through `host` alone.
    pub(crate) fn pinned(random: Random, host: usize) -> Self {
        let profile = ClientProfile { pinned_to: Some(host), ..ClientProfile::plain(None) };
        Self { profile, ..Self::new(random, None, 0) }
    }

    /// Returns the number under which a server knows the client's current connection.
    pub(crate) fn link(&self) -> u32 {
        self.proxy.as_ref().map_or(self.attempt, |proxy| proxy.link)
    }

    pub(crate) fn can(&self, feature: Feature) -> bool {
        self.profile.without != Some(feature)
    }

    /// Whether the server has been silent for two thirds of the session timeout.
    pub(crate) fn has_timed_out(&self, now: Time, timeout_ms: i32) -> bool {
        now - self.last_received_at > Time::from(timeout_ms.unsigned_abs()) * MS * 2 / 3
    }

    /// Starts a new connection to `host`.
    pub(crate) fn begin_attempt(&mut self, host: usize, now: Time) {
        self.attempt += 1;
        self.host = host;
        self.state = State::Connecting;
        self.forget_connection();
        self.last_received_at = now;
        (self.to_server_at, self.from_server_at) = (now, now);
        if self.profile.resets_xid {
            self.next_xid = 0;
        }
    }

    /// Resets the state that belongs to a connection.
    pub(crate) fn forget_connection(&mut self) {
        // No other server knows the session of a read-only server.
        if std::mem::take(&mut self.is_read_only) {
            self.forget_session();
        }
        self.sent.clear();
        self.delayed = None;
        self.input.clear();
        self.pending_auth.clear();
        self.claimed = Arc::from([ADDRESS]);
        self.authenticated = vec![ADDRESS];
        self.watches.suspend();
    }

    /// Resets the state that belongs to a session.
    pub(crate) fn forget_session(&mut self) {
        self.session = None;
        self.seen = 0;
        self.read = 0;
        self.written = 0;
        self.watches = Watches::default();
    }

    /// Appends the handshake frame to `out`.
    pub(crate) fn connect_frame(
        &self,
        timeout_ms: i32,
        last_zxid_seen: i64,
        allows_read_only: bool,
        out: &mut BytesMut,
    ) {
        let (session_id, password) = self.session.unwrap_or_default();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen,
            timeout_ms,
            session_id,
            password: Some(&password),
            read_only: Trailing(Some(allows_read_only)),
        };
        jute::frame::write(out, |out| request.encode(out));
    }

    /// Records `request` as sent and appends `wire` to `out`. The two differ only under an injected
    /// bug. Returns a write with its xid, for the model.
    pub(crate) fn encode_request(
        &mut self,
        request: ClientRequest,
        wire: &ClientRequest,
        acknowledged: i64,
        out: &mut BytesMut,
    ) -> Option<(i32, WriteRequest)> {
        let ClientRequest { op, body } = request;
        let xid = match op {
            OpCode::Ping => xid::PING,
            OpCode::SetWatches | OpCode::SetWatches2 => xid::SET_WATCHES,
            // Requests in flight may share an xid.
            OpCode::Sync if self.profile.resets_xid => self.next_xid.max(1),
            _ => {
                self.next_xid += 1;
                self.next_xid
            }
        };
        frame(xid, wire.op, &wire.body, out);
        let identities = self.claimed.clone();
        let write = (is_write(op) && !self.is_read_only)
            .then(|| (xid, WriteRequest { op, body: body.clone(), identities, sequence: 0 }));
        self.sent.push_back(Sent { xid, op, body, acknowledged });
        write
    }

    /// Appends an auth request for `user` to `out`.
    pub(crate) fn authenticate(&mut self, user: &User, out: &mut BytesMut) {
        let (auth, identity) = user;
        let packet = AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(auth) };
        frame(xid::AUTH, OpCode::Auth, &packet.to_bytes(), out);
        self.pending_auth.push_back(identity.clone());
        if !self.claimed.contains(identity) {
            self.claimed = self.claimed.iter().chain([identity]).cloned().collect();
        }
    }

    /// Returns the request that restores the watches of the previous connection.
    pub(crate) fn set_watches_request(&mut self) -> ClientRequest {
        let of = |kind, on_existing| Some(self.watches.suspended(kind, on_existing));
        let relative_zxid = self.seen;
        let (data, exist) = (of(Kind::Data, true), of(Kind::Data, false));
        let child = of(Kind::Child, true);
        let (persistent, persistent_recursive) =
            (of(Kind::Persistent, true), of(Kind::Recursive, true));
        let is_old_form =
            [&persistent, &persistent_recursive].into_iter().flatten().all(Vec::is_empty);
        let set_watches = if is_old_form {
            ClientRequest::new(
                OpCode::SetWatches,
                &SetWatches { relative_zxid, data, exist, child },
            )
        } else {
            let request =
                SetWatches2 { relative_zxid, data, exist, child, persistent, persistent_recursive };
            ClientRequest::new(OpCode::SetWatches2, &request)
        };
        self.watches.begin_rearming(relative_zxid);
        set_watches
    }
}

fn frame(xid: i32, op: OpCode, body: &[u8], out: &mut BytesMut) {
    jute::frame::write(out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        out.extend_from_slice(body);
    });
}
