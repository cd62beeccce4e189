//! Formats a server's frames as text that is equal for equivalent frames of another server.
//!
//! A zxid is shown as the step that produced it, and a session id as the client that opened it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use jute::codec::Decode as _;
use jute::data::Stat;
use jute::response::ReplyHeader;
use jute::{ErrorCode, OpCode, Reader};

use super::exceptions;

/// The xid of a watch event.
pub(super) const EVENT_XID: i32 = -1;

/// Longer buffers are shown as their length and hash.
const SHOWN_BYTES: usize = 100;

/// How far a server's timestamp may lie outside the time of the sequence. The wall clock may be
/// adjusted meanwhile.
const CLOCK_TOLERANCE_MS: i64 = 5000;

/// A formatted frame.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) text: String,
    /// The operation and its result, or the event type, for the coverage count.
    pub(super) outcome: String,
    /// The paths and child names in the frame.
    pub(super) names: Vec<String>,
}

/// What one server's zxids, times and session ids stand for in one sequence.
#[derive(Debug)]
pub(super) struct Formatter {
    /// The number of each step that wrote, by the last zxid before it.
    steps: BTreeMap<i64, usize>,
    /// The zxids that only one of the servers may have used.
    extra_zxids: BTreeSet<i64>,
    /// The time of each transaction that a Stat has shown.
    times_ms: HashMap<i64, i64>,
    sessions: HashMap<i64, String>,
    start_ms: i64,
    names: Vec<String>,
}

impl Formatter {
    pub(super) fn new() -> Self {
        Self {
            steps: BTreeMap::new(),
            extra_zxids: BTreeSet::new(),
            times_ms: HashMap::new(),
            sessions: HashMap::new(),
            start_ms: now_ms(),
            names: Vec::new(),
        }
    }

    /// Records that all zxids after `last_zxid` belong to step `number` or a later one.
    pub(super) fn begin_step(&mut self, number: usize, last_zxid: i64) {
        self.steps.insert(last_zxid, number);
    }

    /// Shows the zxids after `before`, up to `last`, as if they were `before`.
    pub(super) fn ignore_zxids(&mut self, before: i64, last: i64) {
        self.extra_zxids.extend(before + 1..=last);
    }

    /// Returns the name of a session, which `client` has opened if it is new.
    pub(super) fn session(&mut self, id: i64, client: usize) -> &str {
        let number = self.sessions.len();
        self.sessions.entry(id).or_insert_with(|| format!("session {number} of client {client}"))
    }

    /// Formats a watch event, or the response to `op`. `body` follows the header.
    pub(super) fn frame(&mut self, op: OpCode, header: &ReplyHeader, body: &[u8]) -> Frame {
        let op = if header.xid == EVENT_XID { OpCode::Notification } else { op };
        let result = match ErrorCode::from_code(header.err) {
            _ if header.err == 0 => "ok".to_owned(),
            Some(code) => format!("{code:?}"),
            None => header.err.to_string(),
        };
        let mut reader = Reader::new(body);
        // After an error, clients ignore the rest of the frame.
        let record = if header.err == 0 { self.whole(op, &mut reader) } else { Ok(String::new()) };
        let record = record.unwrap_or_else(|error| format!("{error}: {body:02x?}"));
        let outcome = match op {
            OpCode::Notification => record.split(' ').next().unwrap_or_default().to_owned(),
            OpCode::Multi if record.starts_with("[Error") => "Multi aborted".to_owned(),
            _ => format!("{op:?} {result}"),
        };
        let text = format!("{op:?} {result} at {}: {record}", self.zxid(header.zxid));
        Frame { text, outcome, names: std::mem::take(&mut self.names) }
    }

    fn whole(&mut self, op: OpCode, reader: &mut Reader<'_>) -> Result<String> {
        let record = self.record(op, reader)?;
        ensure!(reader.is_empty(), "unexpected bytes after {record}");
        Ok(record)
    }

    fn record(&mut self, op: OpCode, reader: &mut Reader<'_>) -> Result<String> {
        Ok(match op {
            OpCode::Notification => {
                let (event, state) = (event_name(i32::decode(reader)?), i32::decode(reader)?);
                format!("{event} {} in state {state}", buffer(reader)?)
            }
            OpCode::Create | OpCode::Sync => self.name(reader)?,
            OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                format!("{} {}", self.name(reader)?, self.stat(reader)?)
            }
            OpCode::Exists | OpCode::SetData | OpCode::SetAcl => self.stat(reader)?,
            OpCode::GetData => format!("{} {}", buffer(reader)?, self.stat(reader)?),
            OpCode::GetAcl => format!("{} {}", acl(reader)?, self.stat(reader)?),
            OpCode::GetChildren | OpCode::GetEphemerals => self.unordered_names(reader)?,
            OpCode::GetChildren2 => {
                format!("{} {}", self.unordered_names(reader)?, self.stat(reader)?)
            }
            OpCode::GetAllChildrenNumber | OpCode::AddWatch | OpCode::Error => {
                i32::decode(reader)?.to_string()
            }
            OpCode::WhoAmI => sorted(list(reader, identity)?),
            OpCode::Sasl => buffer(reader)?,
            OpCode::Multi | OpCode::MultiRead => self.multi(reader)?,
            _ => String::new(),
        })
    }

    fn multi(&mut self, reader: &mut Reader<'_>) -> Result<String> {
        let mut results = Vec::new();
        loop {
            let (code, is_end) = (i32::decode(reader)?, bool::decode(reader)?);
            let error = i32::decode(reader)?;
            if is_end {
                return Ok(format!("[{}] end {code} {error}", results.join(", ")));
            }
            let Some(op) = OpCode::from_code(code) else { bail!("unknown result type {code}") };
            results.push(format!("{op:?} {error} {}", self.record(op, reader)?));
        }
    }

    fn name(&mut self, reader: &mut Reader<'_>) -> Result<String> {
        let Some(bytes) = reader.buffer()? else { return Ok("null".to_owned()) };
        self.names.push(String::from_utf8_lossy(bytes).into_owned());
        Ok(format!("\"{}\"", bytes.escape_ascii()))
    }

    fn unordered_names(&mut self, reader: &mut Reader<'_>) -> Result<String> {
        Ok(sorted(list(reader, |reader| self.name(reader))?))
    }

    fn stat(&mut self, reader: &mut Reader<'_>) -> Result<String> {
        let stat = Stat::decode(reader)?;
        let owner = self.sessions.get(&stat.ephemeral_owner).cloned();
        Ok(format!(
            "{{created {} modified {} pzxid {} version {} cversion {} aversion {} owner {} \
             bytes {} children {}}}",
            self.transaction(stat.czxid, stat.ctime_ms),
            self.transaction(stat.mzxid, stat.mtime_ms),
            self.zxid(stat.pzxid),
            stat.version,
            stat.cversion,
            stat.aversion,
            owner.unwrap_or_else(|| format!("{:#x}", stat.ephemeral_owner)),
            stat.data_length,
            stat.num_children,
        ))
    }

    /// Formats a zxid and its time. The time is left out if it lies within the sequence and is the
    /// same in every Stat.
    fn transaction(&mut self, zxid: i64, time_ms: i64) -> String {
        let first_ms = *self.times_ms.entry(zxid).or_insert(time_ms);
        let sequence = self.start_ms - CLOCK_TOLERANCE_MS..=now_ms() + CLOCK_TOLERANCE_MS;
        if first_ms == time_ms && sequence.contains(&time_ms) {
            self.zxid(zxid)
        } else {
            format!("{} at {time_ms} ms", self.zxid(zxid))
        }
    }

    /// Formats the second transaction of step 7 as `#7.2`.
    fn zxid(&self, mut zxid: i64) -> String {
        while self.extra_zxids.contains(&zxid) {
            zxid -= 1;
        }
        match self.steps.range(..zxid).next_back() {
            _ if zxid <= 0 => zxid.to_string(),
            Some((before, number)) => {
                let extra = self.extra_zxids.range(before + 1..zxid).count();
                format!("#{number}.{}", zxid - before - i64::try_from(extra).unwrap())
            }
            None => "setup".to_owned(),
        }
    }
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn event_name(code: i32) -> String {
    match code {
        1 => "NodeCreated".to_owned(),
        2 => "NodeDeleted".to_owned(),
        3 => "NodeDataChanged".to_owned(),
        4 => "NodeChildrenChanged".to_owned(),
        other => other.to_string(),
    }
}

fn buffer(reader: &mut Reader<'_>) -> Result<String> {
    Ok(match reader.buffer()? {
        None => "null".to_owned(),
        Some(bytes) if bytes.len() <= SHOWN_BYTES => format!("\"{}\"", bytes.escape_ascii()),
        Some(bytes) => {
            let mut hasher = DefaultHasher::new();
            bytes.hash(&mut hasher);
            format!("{} bytes with hash {:x}", bytes.len(), hasher.finish())
        }
    })
}

fn identity(reader: &mut Reader<'_>) -> Result<String> {
    Ok(format!("{}:{}", buffer(reader)?, buffer(reader)?))
}

fn acl(reader: &mut Reader<'_>) -> Result<String> {
    let count = reader.length()?.context("the ACL is null")?;
    let entries = (0..count).map(|_| Ok((i32::decode(reader)?, identity(reader)?)));
    let mut entries = entries.collect::<Result<Vec<_>>>()?;
    exceptions::sort_expanded_entries(&mut entries);
    let entries: Vec<_> =
        entries.iter().map(|(permissions, id)| format!("{permissions} {id}")).collect();
    Ok(format!("[{}]", entries.join(", ")))
}

fn list(
    reader: &mut Reader<'_>,
    mut item: impl FnMut(&mut Reader<'_>) -> Result<String>,
) -> Result<Vec<String>> {
    let Some(count) = reader.length()? else { return Ok(vec!["null".to_owned()]) };
    (0..count).map(|_| item(reader)).collect()
}

fn sorted(mut items: Vec<String>) -> String {
    items.sort_unstable();
    format!("[{}]", items.join(", "))
}
