//! Measures the memory per znode, per idle session and per watch.
//!
//! Each is the slope of the server's memory over several counts, so that the memory of an empty
//! server and buffers of a fixed size do not count.

use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use jute::request::ReadRequest;
use jute::{Encode as _, OpCode};
use serde::{Deserialize, Serialize};
use testkit::raw_client::RawClient;

use super::fill;
use super::standalone::{HEAP_MIB, Standalone};
use crate::namespace::ROOT;
use crate::process::Kind;
use crate::requests::read;
use crate::statistics::{self, median};

/// The number of equal steps in which the count grows.
pub const STEPS: u32 = 4;

/// The number of sessions that set the watches. It is a multiple of [`STEPS`].
pub const WATCHING_SESSIONS: u32 = 100;

/// Apache ZooKeeper gets this fraction of the sessions and watches, which would take minutes.
pub const JAVA_DIVISOR: u32 = 8;

/// The heap of a JVM starts small, so that its resident memory follows its data.
const INITIAL_HEAP_MIB: u32 = 64;

/// What the memory is measured for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Item {
    /// A znode with a value of 100 bytes.
    Znode,
    /// A connected session that has read one znode.
    Session,
    /// A data watch on a znode that no other session watches.
    OwnWatch,
    /// A data watch on a znode that other sessions watch too.
    SharedWatch,
}

impl Item {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Znode => "Memory per znode with 100 B of data",
            Self::Session => "Memory per idle session",
            Self::OwnWatch => "Memory per watch on a path of its own",
            Self::SharedWatch => "Memory per watch on a shared path",
        }
    }
}

/// The memory of a server at one count.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    /// The number of items.
    pub count: u32,
    /// The resident memory of the process.
    pub resident_bytes: u64,
    /// For a JVM, the size of the objects that survive a full garbage collection.
    pub live_heap_bytes: Option<u64>,
}

/// The memory of a server at a count of 0 and after each step.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Growth {
    /// The slope of the resident memory. For a JVM, it shows only how the heap was sized.
    pub resident_bytes_each: Option<f64>,
    /// For a JVM, the slope of the live heap.
    pub live_heap_bytes_each: Option<f64>,
    /// The samples, by ascending count.
    pub samples: Vec<Sample>,
}

impl Growth {
    /// Returns the slope of the resident memory if that rose in each step of the slope. Otherwise,
    /// the server returned more free memory to the system than the items took.
    #[must_use]
    pub fn steady_resident_bytes_each(&self) -> Option<f64> {
        let mut steps = self.samples.windows(2).skip(1);
        let is_rising = steps.all(|step| step[0].resident_bytes < step[1].resident_bytes);
        self.resident_bytes_each.filter(|&bytes| is_rising && bytes > 0.0)
    }
}

/// Measures the growth of a new server up to `count` items. zab-server is idle for `wait` before
/// each sample, because it returns free memory to the system only at intervals.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    item: Item,
    count: u32,
    wait: Duration,
) -> Result<Growth> {
    let heap_mib = (INITIAL_HEAP_MIB, HEAP_MIB.1);
    let (server, mut client) = Standalone::start(kind, directory, heap_mib, "")?;
    fill::parent(&mut client)?;
    let wait = if kind.is_java() { Duration::ZERO } else { wait };
    let divisor = if kind.is_java() { JAVA_DIVISOR } else { 1 };
    let mut sessions = Vec::new();
    match item {
        Item::Znode => grow(&server, count, wait, |keys| fill::in_batches(&mut client, keys)),
        Item::Session => grow(&server, count.div_ceil(divisor), wait, |numbers| {
            for _ in numbers {
                let mut session = server.connect()?;
                session.call(OpCode::GetData, &read(ROOT))?.expect_ok(|| format!("get {ROOT}"))?;
                sessions.push(session);
            }
            Ok(())
        }),
        Item::OwnWatch | Item::SharedWatch => {
            let is_shared = item == Item::SharedWatch;
            let watches_each = (count / WATCHING_SESSIONS).div_ceil(divisor);
            let count = watches_each * WATCHING_SESSIONS;
            fill::in_batches(&mut client, 0..if is_shared { watches_each } else { count })?;
            for _ in 0..WATCHING_SESSIONS {
                sessions.push(server.connect()?);
            }
            grow(&server, count, wait, |watches| {
                for first in watches.step_by(watches_each as usize) {
                    let session = &mut sessions[(first / watches_each) as usize];
                    let first_key = if is_shared { 0 } else { first };
                    watch(session, first_key..first_key + watches_each)?;
                }
                Ok(())
            })
        }
    }
}

/// Returns the median slopes of `trials`, with the samples of the last one.
#[must_use]
pub fn medians(mut trials: Vec<Growth>) -> Growth {
    let median_of = |slope: fn(&Growth) -> Option<f64>| {
        trials.iter().map(slope).collect::<Option<Vec<_>>>().map(|slopes| median(&slopes))
    };
    Growth {
        resident_bytes_each: median_of(|it| it.resident_bytes_each),
        live_heap_bytes_each: median_of(|it| it.live_heap_bytes_each),
        samples: trials.pop().map(|it| it.samples).unwrap_or_default(),
    }
}

/// Calls `add` with the numbers of each step's items, and samples the memory after it.
fn grow(
    server: &Standalone,
    count: u32,
    wait: Duration,
    mut add: impl FnMut(Range<u32>) -> Result<()>,
) -> Result<Growth> {
    let sample = |count| -> Result<Sample> {
        let resident_bytes = server.resident_bytes()?;
        Ok(Sample { count, resident_bytes, live_heap_bytes: server.live_heap_bytes()? })
    };
    let mut samples = vec![sample(0)?];
    let step = count / STEPS;
    for done in (0..STEPS).map(|steps| steps * step) {
        add(done..done + step)?;
        thread::sleep(wait);
        samples.push(sample(done + step)?);
    }
    // The first step also fills the buffers of a fixed size, so the slope starts after it.
    let slope = |bytes: fn(&Sample) -> Option<u64>| {
        let point = |sample: &Sample| Some((f64::from(sample.count), bytes(sample)? as f64));
        statistics::slope(&samples[1..].iter().filter_map(point).collect::<Vec<_>>())
    };
    Ok(Growth {
        resident_bytes_each: slope(|sample| Some(sample.resident_bytes)),
        live_heap_bytes_each: slope(|sample| sample.live_heap_bytes),
        samples,
    })
}

fn watch(session: &mut RawClient, keys: Range<u32>) -> Result<()> {
    let request = |key| ReadRequest { path: (&fill::path(key)).into(), watch: true }.to_bytes();
    session.call_all(OpCode::GetData, keys.map(request), |_, response| {
        response.expect_ok(|| "set a watch".to_owned()).map(drop)
    })
}
