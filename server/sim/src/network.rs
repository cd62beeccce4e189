//! The network between servers: ordered connections that can break, and one-way or two-way cuts.
//!
//! A link is reliable and ordered until it breaks. A cut alone loses no data. As with TCP
//! retransmission, data waits until the cut heals or one end times out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use driver::wire::RemoteRole;
use driver::{ElectionQueue, EnsembleIdCheck, LinkDecodeError, LinkQueue, LinkReader, Outgoing};
use replica::Input;
use tree::snapshot::Progress;
use zab::LinkId;

use crate::history::NodeId;
use crate::profile::MS;
use crate::trace::Time;

/// The number of snapshot bytes that are serialized at a time.
const SNAPSHOT_CHUNK_BYTES: usize = 2_000;

/// The size of a TCP segment. A link with limited bandwidth sends this much at a time, or one
/// millisecond's worth if that is more.
const SEGMENT_BYTES: u64 = 1_460;

/// The maximum packet size, as in production.
const PACKET_BYTES_MAX: usize = 64 << 20;

/// The hash seed of received trees. It affects no output.
const HASH_SEED: u64 = 11;

/// An item in flight on a quorum link.
#[derive(Debug)]
pub(crate) enum Segment {
    Bytes(BytesMut),
    /// The sender closed the link.
    LinkEnd,
}

/// The next action of a link's sender.
#[derive(Debug)]
pub(crate) enum Transmission {
    /// A segment is sent.
    Segment { segment: Segment, is_snapshot: bool },
    /// All data before a flush request has been sent.
    Flushed,
}

/// One end of a quorum link.
#[derive(Debug)]
pub(crate) struct LinkEnd {
    pub(crate) host: usize,
    pub(crate) incarnation: u32,
    pub(crate) link: LinkId,
    pub(crate) is_open: bool,
}

/// One direction of a quorum link: the sender's queue, the data in flight, and the receiver's
/// decoder.
#[derive(Debug)]
pub(crate) struct Channel {
    pub(crate) queue: LinkQueue,
    /// The sender's id for the link.
    pub(crate) sender: LinkId,
    /// The bytes in the sender's socket buffer, and whether they belong to a snapshot.
    socket: (BytesMut, bool),
    /// The rest of the snapshot that is being sent.
    tree: Option<Box<driver::TreeStream>>,
    /// Whether the sender closes the link after its queued data.
    is_ending: bool,
    /// Whether the sender is gone.
    is_abandoned: bool,
    /// Whether the channel drops all data.
    is_broken: bool,
    /// Whether the channel is transmitting, until the next `Event::LineFree`.
    pub(crate) is_busy: bool,
    pub(crate) in_flight: VecDeque<Segment>,
    /// The number of arrivals in the event queue.
    pub(crate) scheduled: usize,
    last_at: Time,
    pub(crate) reader: LinkReader,
    /// The received bytes that do not form a complete packet yet.
    arrived: BytesMut,
    /// The histories of the snapshots that have not arrived yet.
    pub(crate) snapshots: VecDeque<NodeId>,
}

/// A quorum link. Side 0 is the dialer and side 1 is the acceptor.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) ends: [LinkEnd; 2],
    /// The channel *to* each end.
    pub(crate) channels: [Channel; 2],
}

/// One direction of an election connection.
#[derive(Debug, Default)]
pub(crate) struct ElectionChannel {
    pub(crate) queue: ElectionQueue,
    pub(crate) in_flight: VecDeque<Bytes>,
    pub(crate) scheduled: usize,
    last_at: Time,
}

/// The election connection between two hosts.
#[derive(Debug, Default)]
pub(crate) struct Pair {
    pub(crate) is_connected: bool,
    pub(crate) is_dialing: bool,
    /// Increases on every connect and disconnect, so that stale events can be dropped.
    pub(crate) generation: u32,
    /// The channel *to* each host, the lower-numbered one first.
    pub(crate) channels: [ElectionChannel; 2],
}

/// All connections between servers, and their faults.
#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) connections: Vec<Connection>,
    pub(crate) pairs: BTreeMap<(usize, usize), Pair>,
    /// The directed cuts, each with the time at which it heals.
    cuts: BTreeMap<(usize, usize), Time>,
    /// The throttled directions, each with its end time and its bytes per millisecond.
    slow: BTreeMap<(usize, usize), (Time, u64)>,
}

/// Returns the key of a pair of hosts.
pub(crate) fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

impl Channel {
    /// Creates the channel to the dialer (`side` 0) or to the acceptor (`side` 1). `links` holds
    /// the id of the link at each end.
    pub(crate) fn new(side: usize, links: [LinkId; 2], queue_bytes_max: usize) -> Self {
        let (to, from) = match side {
            0 => (RemoteRole::Learner, RemoteRole::Leader),
            _ => (RemoteRole::Leader, RemoteRole::Learner),
        };
        Self {
            queue: LinkQueue::new(to, queue_bytes_max),
            sender: links[1 - side],
            socket: (BytesMut::new(), false),
            tree: None,
            is_ending: false,
            is_abandoned: false,
            is_broken: false,
            is_busy: false,
            in_flight: VecDeque::new(),
            scheduled: 0,
            last_at: 0,
            reader: LinkReader::new(links[side], from, PACKET_BYTES_MAX, HASH_SEED),
            arrived: BytesMut::new(),
            snapshots: VecDeque::new(),
        }
    }

    /// Closes the channel after all queued data.
    pub(crate) fn end(&mut self) {
        self.is_ending = true;
    }

    /// Marks the sender as gone. Unsent data is never sent.
    pub(crate) fn abandon(&mut self) {
        self.is_abandoned = true;
        self.is_ending = false;
    }

    /// Drops the data in flight and all later data.
    pub(crate) fn break_off(&mut self) {
        self.in_flight.clear();
        self.is_broken = true;
    }

    /// Whether no more data can arrive.
    pub(crate) fn is_empty(&self) -> bool {
        let is_drained = self.queue.is_empty() && self.tree.is_none() && self.socket.0.is_empty();
        (is_drained || self.is_abandoned) && self.in_flight.is_empty()
    }

    /// Removes and returns the next transmission, sized for the given bandwidth.
    pub(crate) fn take_next(&mut self, bytes_per_ms: Option<u64>) -> Option<Transmission> {
        if self.is_broken {
            return None;
        }
        while self.socket.0.is_empty() || self.is_abandoned {
            let next = match self.is_abandoned {
                true => None,
                false => self.tree.take().map(Outgoing::Tree).or_else(|| self.queue.take_next()),
            };
            match next {
                Some(Outgoing::Packets(bytes)) => self.socket = (bytes, false),
                Some(Outgoing::Tree(mut tree)) => {
                    self.socket.1 = true;
                    let progress = tree.next_chunk(SNAPSHOT_CHUNK_BYTES, &mut self.socket.0);
                    self.tree = (progress == Progress::More).then_some(tree);
                }
                Some(Outgoing::Flushed) => return Some(Transmission::Flushed),
                None if std::mem::take(&mut self.is_ending) => {
                    return Some(Transmission::Segment {
                        segment: Segment::LinkEnd,
                        is_snapshot: false,
                    });
                }
                None => return None,
            }
        }
        let (bytes, is_snapshot) = &mut self.socket;
        let at_once = bytes_per_ms.map_or(usize::MAX, |it| it.max(SEGMENT_BYTES) as usize);
        let segment = bytes.split_to(bytes.len().min(at_once));
        if !*is_snapshot {
            self.queue.mark_sent(segment.len());
        }
        Some(Transmission::Segment { segment: Segment::Bytes(segment), is_snapshot: *is_snapshot })
    }

    /// Returns the arrival time of a segment that is sent at `now` and takes `delay`. It never
    /// overtakes an earlier segment.
    pub(crate) fn arrival(&mut self, now: Time, delay: Time) -> Time {
        self.scheduled += 1;
        self.last_at = self.last_at.max(now + delay);
        self.last_at
    }

    /// Decodes arriving bytes into inputs for the core.
    pub(crate) fn arrive(
        &mut self,
        bytes: &[u8],
        receiver: EnsembleIdCheck,
    ) -> Result<Vec<Input>, LinkDecodeError> {
        let mut inputs = Vec::new();
        self.arrived.extend_from_slice(bytes);
        self.reader.decode(&mut self.arrived, &mut inputs)?;
        if let Some(Input::Message { message, .. }) = inputs.first_mut() {
            receiver.mark_learner(self.reader.ensemble(), message);
        }
        Ok(inputs)
    }
}

impl Segment {
    /// Returns the transmission time of the segment at the given bandwidth.
    pub(crate) fn takes_us(&self, bytes_per_ms: Option<u64>) -> Time {
        match (self, bytes_per_ms) {
            (Self::Bytes(bytes), Some(bytes_per_ms)) => bytes.len() as u64 * MS / bytes_per_ms,
            _ => 0,
        }
    }
}

impl ElectionChannel {
    /// Drops the messages in flight.
    pub(crate) fn break_off(&mut self) {
        self.in_flight.clear();
        self.scheduled = 0;
    }

    /// Returns the arrival time of a message, like [`Channel::arrival`].
    pub(crate) fn arrival(&mut self, now: Time, delay: Time) -> Time {
        self.scheduled += 1;
        self.last_at = self.last_at.max(now + delay);
        self.last_at
    }
}

impl Network {
    pub(crate) fn new(hosts: usize) -> Self {
        let mut network = Self::default();
        for low in 0..hosts {
            for high in low + 1..hosts {
                network.pairs.insert((low, high), Pair::default());
            }
        }
        network
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize, until: Time) {
        let heals_at = self.cuts.entry((from, to)).or_insert(until);
        *heals_at = until.max(*heals_at);
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts.contains_key(&(from, to))
    }

    pub(crate) fn is_cut_either_way(&self, a: usize, b: usize) -> bool {
        self.is_cut(a, b) || self.is_cut(b, a)
    }

    /// Throttles one direction until the time `until`.
    pub(crate) fn slow_down(&mut self, from: usize, to: usize, until: Time, bytes_per_ms: u64) {
        self.slow.insert((from, to), (until, bytes_per_ms));
    }

    /// Returns the bandwidth of one direction. It is `usual` unless the direction is throttled.
    pub(crate) fn bandwidth(
        &self,
        from: usize,
        to: usize,
        now: Time,
        usual: Option<u64>,
    ) -> Option<u64> {
        let slow = self.slow.get(&(from, to)).filter(|(until, _)| now < *until);
        slow.map_or(usual, |(_, bytes_per_ms)| Some(*bytes_per_ms))
    }

    /// Ends all throttling.
    pub(crate) fn restore_bandwidth(&mut self) {
        self.slow.clear();
    }

    /// Makes all cuts end no later than `at`.
    pub(crate) fn end_cuts_at(&mut self, at: Time) {
        for until in self.cuts.values_mut() {
            *until = at.min(*until);
        }
    }

    /// Removes the cuts that end by `now`, and returns their directions.
    pub(crate) fn heal(&mut self, now: Time) -> BTreeSet<(usize, usize)> {
        let (over, left) =
            std::mem::take(&mut self.cuts).into_iter().partition(|(_, at)| *at <= now);
        self.cuts = left;
        let over: BTreeMap<_, _> = over;
        over.into_keys().collect()
    }

    /// Returns the links between two hosts that are open at either end.
    pub(crate) fn links_between(&self, a: usize, b: usize) -> Vec<usize> {
        let between = |connection: &Connection| {
            let [dialer, acceptor] = &connection.ends;
            pair(dialer.host, acceptor.host) == pair(a, b) && (dialer.is_open || acceptor.is_open)
        };
        let all = self.connections.iter().enumerate();
        all.filter(|(_, it)| between(it)).map(|(index, _)| index).collect()
    }

    /// Returns all links that are open at either end.
    pub(crate) fn open_links(&self) -> Vec<usize> {
        let is_open = |it: &Connection| it.ends[0].is_open || it.ends[1].is_open;
        let all = self.connections.iter().enumerate();
        all.filter(|(_, it)| is_open(it)).map(|(index, _)| index).collect()
    }
}
