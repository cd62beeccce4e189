//! Lets another task or thread look into a shard at the time of an administrative command.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use jute::OpCode;
use replica::Shard;
use replica::shard::{ConnectionCounters, ConnectionStatus, Micros, Sample, SurveyCursor};
use tokio::sync::{mpsc, oneshot};
use tree::SharedTree;

/// Gets a shard, its tree and the time on its clock.
type Command = Box<dyn FnOnce(&mut Shard, &SharedTree, Micros) + Send>;

/// A question for a shard, with the channel for its answer.
pub(super) enum Query {
    PublishStats(oneshot::Sender<()>),
    Connections(oneshot::Sender<Vec<ConnectionDetails>>),
    Run(Command),
}

/// A handle for asking one shard. Each call runs on the shard's thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ShardInspector(pub(super) mpsc::UnboundedSender<Query>);

impl ShardInspector {
    /// Brings the shard's published statistics up to date.
    pub async fn publish_stats(&self) {
        self.ask(Query::PublishStats).await;
    }

    /// Returns the shard's connections, oldest first.
    pub async fn connections(&self) -> Vec<ConnectionDetails> {
        self.ask(Query::Connections).await
    }

    /// Runs `command` with the shard and the time on its clock. It must take about 1 ms at most.
    pub async fn run<T: Default + Send + 'static>(
        &self,
        command: impl FnOnce(&mut Shard, Micros) -> T + Send + 'static,
    ) -> T {
        self.run_with_tree(move |shard, _, now| command(shard, now)).await
    }

    /// Returns the samples of the requests in the last `window`, and the time that they cover.
    pub async fn request_samples(&self, window: Duration) -> (Vec<Sample>, Duration) {
        self.run(move |shard, now| {
            let start = Micros(now.0.saturating_sub(window.as_micros() as u64));
            let (samples, start) = shard.request_samples(start);
            (samples, Duration::from_micros(now.0.saturating_sub(start.0)))
        })
        .await
    }

    /// Returns all pages of [`Shard::survey`].
    pub async fn survey(&self, start: SurveyCursor) -> Vec<Sample> {
        let (mut all, mut next) = (Vec::new(), Some(start));
        while let Some(cursor) = next {
            let survey = self.run_with_tree(|shard, tree, _| shard.survey(&tree.read(), cursor));
            let (mut page, after) = survey.await;
            all.append(&mut page);
            next = after;
        }
        all
    }

    async fn run_with_tree<T: Default + Send + 'static>(
        &self,
        command: impl FnOnce(&mut Shard, &SharedTree, Micros) -> T + Send + 'static,
    ) -> T {
        self.ask(|answer| {
            Query::Run(Box::new(|shard, tree, now| drop(answer.send(command(shard, tree, now)))))
        })
        .await
    }

    /// A shard stops only when the process exits. Its answer is then empty.
    async fn ask<T: Default>(&self, query: impl FnOnce(oneshot::Sender<T>) -> Query) -> T {
        let (sender, answer) = oneshot::channel();
        drop(self.0.send(query(sender)));
        answer.await.unwrap_or_default()
    }
}

/// What only the owner of a socket knows about its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct SocketDetails {
    pub(super) address: SocketAddr,
    pub(super) is_secure_port: bool,
    /// The time at which the connection opened, on the shard's clock.
    pub(super) opened: Micros,
}

/// The state of one client connection, with the placeholders that Apache ZooKeeper reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionDetails {
    /// The client's address.
    pub address: SocketAddr,
    /// Whether the client connected to `secureClientPort`.
    pub is_secure_port: bool,
    /// Whether the server accepts further requests.
    pub is_reading: bool,
    /// The number of requests that are not answered yet.
    pub queued: u64,
    /// The number of frames received.
    pub received: u64,
    /// The number of frames sent.
    pub sent: u64,
    /// The session id, or 0 before the handshake.
    pub session: i64,
    /// The session timeout, or 0 before the handshake.
    pub timeout_ms: i32,
    /// The time at which the connection opened, since the Unix epoch.
    pub established_ms: i64,
    /// The operation that was answered last.
    pub last_opcode: Option<OpCode>,
    /// The last xid that was answered and is not negative, or -1.
    pub last_xid: i32,
    /// The zxid of the last response, or -1.
    pub last_zxid: i64,
    /// The time of the last response on the shard's monotonic clock, or 0.
    pub last_response_ms: u64,
    /// The latency of the last request.
    pub last_latency_ms: u64,
    /// The lowest latency.
    pub min_latency_ms: u64,
    /// The mean latency.
    pub average_latency_ms: u64,
    /// The highest latency.
    pub max_latency_ms: u64,
    /// The time since the client was last active.
    pub idle_ms: u64,
}

impl ConnectionDetails {
    /// Describes a connection at the time `now` on the shard's clock.
    pub(super) fn new(
        SocketDetails { address, is_secure_port, opened }: SocketDetails,
        counters: &ConnectionCounters,
        status: ConnectionStatus,
        now: Micros,
    ) -> Self {
        let (traffic, latency_us) = (counters.traffic, counters.traffic.latency_us);
        let established = SystemTime::now() - Duration::from_micros(now.0 - opened.0);
        let established = established.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self {
            address,
            is_secure_port,
            is_reading: status.may_receive,
            queued: counters.outstanding,
            received: traffic.received,
            sent: traffic.sent,
            session: counters.session.unwrap_or_default().0,
            timeout_ms: status.timeout_ms.unwrap_or(0),
            established_ms: i64::try_from(established.as_millis()).unwrap_or(i64::MAX),
            last_opcode: traffic.last_op,
            last_xid: traffic.last_xid.unwrap_or(-1),
            last_zxid: traffic.last_op.map_or(-1, |_| counters.last_zxid),
            last_response_ms: traffic.last_response.0 / 1000,
            last_latency_ms: latency_us.last / 1000,
            min_latency_ms: latency_us.min / 1000,
            average_latency_ms: latency_us.sum / latency_us.count.max(1) / 1000,
            max_latency_ms: latency_us.max / 1000,
            idle_ms: (now.0 - counters.last_active.max(opened).0) / 1000,
        }
    }
}
