//! Keeps a sample of the recent operations, from which `zab top` estimates who causes which load.
//!
//! An operation costs one decrement, unless it is chosen. The interval between two chosen ones
//! follows the load, so a quiet shard keeps all and a busy one a few hundred per second. Each
//! sample has a weight: the number of operations that it stands for.
//!
//! Each class of operations has its own interval. A flood of small reads therefore cannot hide the
//! few errors, creates or large values that make up another column.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use jute::{OpCode, OwnedId};
use tree::acl::{is_superuser, user_name};
use tree::{DataTree, WatchKind};

use crate::request::{AuthIds, SessionId};
use crate::shard::connection::Connection;
use crate::shard::io::Micros;
use crate::shard::limits::SharedUsage;

/// The samples that a shard keeps. They cover at least ten seconds, and take about 1 MiB at most.
/// Many shards each keep only [a part](SharedUsage::allowance), and sample less often.
const SAMPLES_MAX: usize = 4096;

/// The samples to aim at between two timer calls: for all classes together, and for one class.
/// After twice as many, the interval of a class doubles.
const SAMPLES_PER_PERIOD: u32 = 144;
const SAMPLES_PER_CLASS: RangeInclusive<u32> = 8..=48;

/// The sizes that separate the classes, in bytes.
const CLASS_BYTES: [u64; 3] = [512, 8 << 10, 128 << 10];

/// Five kinds of operations, times the sizes, times the direction that has more bytes.
const CLASSES: usize = 5 * (CLASS_BYTES.len() + 1) * 2;

/// The length at which a path or a list of users is cut off, in bytes.
const TEXT_BYTES_MAX: usize = 200;

/// The size from which a response is logged: half of what Java clients accept by default.
const LARGE_RESPONSE_BYTES: u64 = 512 << 10;

/// The latency from which a request is logged.
const SLOW_US: u64 = 1_000_000;

/// The client behind a connection.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The session.
    pub session: SessionId,
    /// The client's address.
    pub address: IpAddr,
    auth: AuthIds,
}

impl Caller {
    pub(crate) fn of(connection: &Connection) -> Self {
        let (session, auth) = (connection.session.unwrap_or_default(), connection.auth.clone());
        let mut caller = Self { session, address: connection.address.to_canonical(), auth };
        // A caller outlives its connection, so it must not keep kilobytes of identities.
        if usize::from(connection.auth_bytes) > 2 * TEXT_BYTES_MAX {
            caller.auth = [OwnedId { scheme: "sasl".to_owned(), id: caller.users() }].into();
        }
        caller
    }

    /// Returns the client's user names, with commas. Any password is a valid digest, so a name that
    /// only a digest claims is shown as `digest:NAME`.
    #[must_use]
    pub fn users(&self) -> String {
        let named = || self.auth.iter().filter(|id| id.scheme != "ip" && !user_name(id).is_empty());
        let proven = named().filter(|id| id.scheme != "digest");
        let mut names: Vec<_> = proven.map(|id| id.id.clone()).collect();
        names.dedup();
        if names.is_empty() && is_superuser(&self.auth) {
            names.push("super".to_owned());
        } else if names.is_empty() {
            names.extend(named().map(|id| format!("digest:{}", user_name(id))));
        }
        cut_off(&names.join(","))
    }
}

/// What a sample is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// An answered operation that created and deleted no znode. A multi counts as its members.
    Request(OpCode),
    /// An answered operation that created a znode.
    Creation(OpCode),
    /// An answered operation that deleted a znode.
    Deletion(OpCode),
    /// A handshake that tried to resume a session.
    Reconnect,
    /// A watch event that was sent.
    Event,
    /// A watch that is set.
    Watch(WatchKind),
    /// An ephemeral znode.
    Ephemeral,
}

/// The sizes and the result of an answered request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exchange {
    /// The size of the request.
    pub bytes_in: u64,
    /// The size of the response.
    pub bytes_out: u64,
    /// The time from the arrival to the response. A read that is answered on arrival has 0.
    pub latency_us: u64,
    /// Whether the request failed.
    pub is_error: bool,
}

/// One request, watch or ephemeral znode, which stands for `weight` similar ones.
#[derive(Clone, Debug)]
pub struct Sample {
    /// The client.
    pub caller: Caller,
    /// What the sample is of.
    pub subject: Subject,
    /// The path, or an empty string. A long one is cut off.
    pub path: String,
    /// The number of requests, watches or znodes that the sample stands for.
    pub weight: u32,
    /// The request and its response. All zero for a watch or a znode.
    pub exchange: Exchange,
    /// The highest zxid that the client had been sent.
    pub zxid: i64,
}

impl Sample {
    pub(crate) fn new(connection: &Connection, subject: Subject, path: &str, weight: u32) -> Self {
        let (caller, exchange) = (Caller::of(connection), Exchange::default());
        let zxid = connection.last_sent_zxid;
        Self { caller, subject, path: cut_off(path), weight, exchange, zxid }
    }

    /// Whether the sample is of a create whose znode has been deleted since.
    #[must_use]
    pub fn is_undone(&self, tree: &DataTree) -> bool {
        let is_whole = self.path.len() + char::MAX.len_utf8() <= TEXT_BYTES_MAX;
        matches!(self.subject, Subject::Creation(_))
            && is_whole
            && tree.get(&self.path).is_none_or(|znode| znode.stat().czxid > self.zxid)
    }
}

fn cut_off(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// The worst of the requests that exceeded a threshold. Its weight is their number.
#[cold]
fn keep_worst(worst: &mut Option<Sample>, sample: &Sample, size: fn(&Exchange) -> u64) {
    let worst = worst.get_or_insert_with(|| Sample { weight: 0, ..sample.clone() });
    if size(&sample.exchange) > size(&worst.exchange) {
        *worst = Sample { weight: worst.weight, ..sample.clone() };
    }
    worst.weight = worst.weight.saturating_add(1);
}

/// The state of the sampling of one class.
#[derive(Clone, Copy, Debug)]
struct Class {
    /// The operations until the next one is chosen, and the value at which that count began.
    countdown: u32,
    weight: u32,
    /// The mean number of operations from one chosen operation to the next.
    interval: u32,
    /// The chosen operations since the last timer call, and the sum of their weights.
    chosen: u32,
    operations: u32,
}

impl Class {
    #[inline(always)]
    fn index(subject: Subject, exchange: &Exchange) -> usize {
        let kind = match subject {
            _ if exchange.is_error => 0,
            Subject::Creation(_) => 1,
            Subject::Deletion(_) => 2,
            Subject::Event => 3,
            _ => 4,
        };
        let bytes = exchange.bytes_in.max(exchange.bytes_out);
        let size = CLASS_BYTES.iter().filter(|limit| bytes >= **limit).count();
        2 * (kind * (CLASS_BYTES.len() + 1) + size) + usize::from(bytes == exchange.bytes_in)
    }

    /// A fixed interval could always choose the same request of a client's loop.
    fn restart_countdown(&mut self, random: &mut u32) {
        *random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        self.weight = 1 + (*random >> 8) % (2 * self.interval - 1);
        self.countdown = self.weight;
    }
}

#[derive(Debug)]
pub(crate) struct Sampler {
    classes: [Class; CLASSES],
    /// The samples of one class to aim at between two timer calls.
    aim: u32,
    samples_per_period: u32,
    samples_max: usize,
    random: u32,
    /// The latency of the request that is being answered.
    pub(crate) latency_us: u64,
    samples: VecDeque<(Micros, Sample)>,
    /// The time of the newest sample that was dropped.
    complete_since: Micros,
    pub(crate) slowest: Option<Sample>,
    pub(crate) largest: Option<Sample>,
}

impl Sampler {
    pub(crate) fn new(usage: &SharedUsage) -> Self {
        let class = Class { countdown: 1, weight: 1, interval: 1, chosen: 0, operations: 0 };
        Self {
            classes: [class; CLASSES],
            aim: *SAMPLES_PER_CLASS.end(),
            samples_per_period: usage.allowance(SAMPLES_PER_PERIOD as usize) as u32,
            samples_max: usage.allowance(SAMPLES_MAX),
            random: 1,
            latency_us: 0,
            samples: VecDeque::new(),
            complete_since: Micros(0),
            slowest: None,
            largest: None,
        }
    }

    /// Counts an operation. Returns its weight if it is chosen.
    #[inline(always)]
    pub(crate) fn count(&mut self, subject: Subject, exchange: &Exchange) -> Option<u32> {
        let index = Class::index(subject, exchange);
        self.classes[index].countdown -= 1;
        (self.classes[index].countdown == 0).then(|| self.on_chosen(index))
    }

    #[cold]
    fn on_chosen(&mut self, index: usize) -> u32 {
        let class = &mut self.classes[index];
        let weight = class.weight;
        class.chosen += 1;
        class.operations = class.operations.saturating_add(weight);
        if class.chosen.is_multiple_of(2 * self.aim) {
            class.interval = class.interval.saturating_mul(2).min(u32::MAX / 4);
        }
        class.restart_countdown(&mut self.random);
        weight
    }

    pub(crate) fn keep(&mut self, now: Micros, sample: Sample) {
        if self.samples.len() == self.samples_max
            && let Some((dropped_at, _)) = self.samples.pop_front()
        {
            self.complete_since = dropped_at;
        }
        self.samples.push_back((now, sample));
    }

    /// Remembers the request that `sample` describes, if it is slow or has a large response.
    #[inline(always)]
    pub(crate) fn note_outlier(&mut self, exchange: Exchange, sample: impl Fn() -> Sample) {
        if exchange.latency_us >= SLOW_US {
            keep_worst(&mut self.slowest, &Sample { exchange, ..sample() }, |it| it.latency_us);
        }
        if exchange.bytes_out >= LARGE_RESPONSE_BYTES {
            keep_worst(&mut self.largest, &Sample { exchange, ..sample() }, |it| it.bytes_out);
        }
    }

    /// Adapts the intervals to the load since the last call.
    pub(crate) fn on_timer(&mut self) {
        let active = self.classes.iter().filter(|class| class.chosen > 0).count() as u32;
        self.aim = (self.samples_per_period / active.max(1))
            .clamp(*SAMPLES_PER_CLASS.start(), *SAMPLES_PER_CLASS.end());
        for class in &mut self.classes {
            let operations = class.operations.saturating_add(class.weight - class.countdown);
            class.interval = (operations / self.aim).max(1);
            (class.chosen, class.operations) = (0, 0);
            if class.countdown >= 2 * class.interval {
                class.restart_countdown(&mut self.random);
            }
        }
    }

    /// Returns the samples after `since`, and the time from which they are complete.
    pub(crate) fn after(&self, since: Micros) -> (Vec<Sample>, Micros) {
        let samples = self.samples.iter().filter(|(at, _)| *at > since);
        (samples.map(|(_, sample)| sample.clone()).collect(), since.max(self.complete_since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::ConnectionId;

    /// A loop of two requests would hide one of them from a fixed even interval.
    #[test]
    fn few_samples_estimate_each_request_of_a_loop_and_count_rare_classes_exactly() {
        let connection = Connection::new(ConnectionId(0), IpAddr::from([10, 0, 0, 1]), None);
        let subject = Subject::Request(OpCode::GetData);
        let mut sampler = Sampler::new(&SharedUsage::new(1));
        for number in 0..1_000_000_u64 {
            let (path, bytes_out) = match number % 100_000 {
                7 => ("/large", 20_000),
                8 => ("/missing", 100),
                _ => (["/even", "/odd"][number as usize % 2], 100),
            };
            let exchange =
                Exchange { bytes_out, is_error: path == "/missing", ..Exchange::default() };
            if let Some(weight) = sampler.count(subject, &exchange) {
                sampler.keep(Micros(number + 1), Sample::new(&connection, subject, path, weight));
            }
            if number % 50_000 == 49_999 {
                sampler.on_timer();
            }
        }
        let (samples, _) = sampler.after(Micros(0));
        let estimate = |path| samples.iter().filter(|it| it.path == path).map(|it| it.weight).sum();
        assert!(samples.len() < 2500, "{} samples", samples.len());
        for path in ["/even", "/odd"] {
            let estimate: u32 = estimate(path);
            assert!((425_000..575_000).contains(&estimate), "{path}: {estimate}");
        }
        assert_eq!((estimate("/large"), estimate("/missing")), (10, 10));
    }
}
