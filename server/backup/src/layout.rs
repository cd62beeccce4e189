//! The names of an archive's objects. `docs/reference/backup-format.md` specifies them.
//!
//! ```text
//! <ensemble>/backups/<backup id>/manifest.json
//! <ensemble>/backups/<backup id>/snapshot.<zxid>.gz
//! <ensemble>/log/<timeline>/log.<after>.<last>.<complete until>.<SHA-256>.gz
//! <ensemble>/log/<timeline>/idle.<zxid>.<complete until>
//! ```
//!
//! A name says everything about a log segment, so a listing is enough to plan a restore. A name
//! also determines the contents, so two writers never replace an object with a different one.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use ring::rand::{SecureRandom as _, SystemRandom};
use zab::Zxid;

use crate::source::Position;

/// The last part of a manifest's key.
pub const MANIFEST: &str = "manifest.json";

/// The start of the archive id of a server that has no ensemble id.
pub(crate) const NO_ID_PREFIX: &str = "no-id-";

/// The end of the name of a file that is still being written, in a directory store.
pub(crate) const PARTIAL_SUFFIX: &str = ".partial";

/// The time at the start of a backup id.
const ID_TIME: &str = "%Y%m%dT%H%M%SZ";

/// A stored object, with what is needed to verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The path below the store's URL.
    pub key: String,
    /// The stored size.
    pub bytes: u64,
    /// The SHA-256 of the stored bytes, in hexadecimal.
    pub sha256: String,
}

/// A compressed log file with consecutive transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The timeline that the segment belongs to.
    pub timeline: String,
    /// The position before the first transaction.
    pub after: Position,
    /// The position of the last transaction.
    pub last: Position,
    /// The time up to which no later transaction was committed.
    pub complete_until_ms: i64,
    /// The stored file.
    pub object: Object,
}

impl Segment {
    /// Returns the key that encodes this segment. It ignores `self.object.key`.
    #[must_use]
    pub fn key(&self, ensemble: &str) -> String {
        let text = |it: &Position| format!("{:016x}-{}", it.zxid.0, it.fingerprint);
        let (after, last) = (text(&self.after), text(&self.last));
        let (until, sha256) = (self.complete_until_ms, &self.object.sha256);
        format!("{}/log.{after}.{last}.{until}.{sha256}.gz", log_prefix(ensemble, &self.timeline))
    }

    /// Parses the key of an object with a size of `bytes`. Returns `None` for any other object.
    #[must_use]
    pub fn parse(key: &str, bytes: u64) -> Option<Self> {
        let (timeline, fields) = log_name(key)?;
        let ["log", after, last, until, sha256, "gz"] = fields[..] else { return None };
        let position = |text: &str| {
            let (zxid, fingerprint) = text.split_once('-')?;
            Some(Position { zxid: parse_zxid(zxid)?, fingerprint: fingerprint.to_owned() })
        };
        let segment = Self {
            timeline: timeline.to_owned(),
            after: position(after)?,
            last: position(last)?,
            complete_until_ms: until.parse().ok()?,
            object: Object { key: key.to_owned(), bytes, sha256: sha256.to_owned() },
        };
        (segment.after.zxid < segment.last.zxid && sha256.len() == 64).then_some(segment)
    }
}

/// An empty object that records that no transaction followed `zxid` until a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleMarker {
    /// The timeline that the marker belongs to.
    pub timeline: String,
    /// The last archived transaction.
    pub zxid: Zxid,
    /// The time up to which no later transaction was committed.
    pub complete_until_ms: i64,
}

impl IdleMarker {
    /// Returns the key that encodes this marker.
    #[must_use]
    pub fn key(&self, ensemble: &str) -> String {
        let prefix = log_prefix(ensemble, &self.timeline);
        format!("{prefix}/idle.{:016x}.{}", self.zxid.0, self.complete_until_ms)
    }

    /// Parses a key. Returns `None` for any other object.
    #[must_use]
    pub fn parse(key: &str) -> Option<Self> {
        let (timeline, fields) = log_name(key)?;
        let ["idle", zxid, until] = fields[..] else { return None };
        let (zxid, complete_until_ms) = (parse_zxid(zxid)?, until.parse().ok()?);
        Some(Self { timeline: timeline.to_owned(), zxid, complete_until_ms })
    }
}

fn log_name(key: &str) -> Option<(&str, Vec<&str>)> {
    let [_, "log", timeline, name] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    Some((timeline, name.split('.').collect()))
}

/// Parses hexadecimal digits.
pub(crate) fn parse_zxid(digits: &str) -> Option<Zxid> {
    i64::from_str_radix(digits, 16).ok().filter(|zxid| *zxid >= 0).map(Zxid)
}

/// Returns a zxid as messages and JSON show it.
#[must_use]
pub fn format_zxid(zxid: Zxid) -> String {
    format!("{:#x}", zxid.0)
}

/// Returns the prefix of a timeline's log segments.
#[must_use]
pub fn log_prefix(ensemble: &str, timeline: &str) -> String {
    format!("{ensemble}/log/{timeline}")
}

/// Returns the key of the file `name` of a backup.
#[must_use]
pub fn backup_key(ensemble: &str, id: &str, name: &str) -> String {
    format!("{ensemble}/backups/{id}/{name}")
}

/// Returns the backup id and the file name in the key of a backup's file.
pub(crate) fn backup_file(key: &str) -> Option<(&str, &str)> {
    let [_, "backups", id, name] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    id_time_ms(id).map(|_| (id, name))
}

/// Returns the name of a backup's snapshot, which is also its name in a data directory.
#[must_use]
pub fn snapshot_name(zxid: Zxid) -> String {
    format!("snapshot.{:x}.gz", zxid.0)
}

/// Returns the zxid in the key of a snapshot.
pub(crate) fn snapshot_zxid(key: &str) -> Option<Zxid> {
    parse_zxid(backup_file(key)?.1.strip_prefix("snapshot.")?.strip_suffix(".gz")?)
}

/// Returns a new backup id. The id of the backup that starts a timeline also names the timeline.
pub(crate) fn new_id(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).unwrap_or_default();
    format!("{}-{}", time.strftime(ID_TIME), random_digits())
}

/// Returns the time at which a backup id was made, in whole seconds.
pub(crate) fn id_time_ms(id: &str) -> Option<i64> {
    let time = DateTime::strptime(ID_TIME, id.split_once('-')?.0).ok()?;
    TimeZone::UTC.to_timestamp(time).ok().map(Timestamp::as_millisecond)
}

/// Returns eight random hexadecimal digits.
pub(crate) fn random_digits() -> String {
    let mut bytes = [0; 4];
    SystemRandom::new().fill(&mut bytes).expect("the system provides random bytes");
    hex::encode(bytes)
}

/// Whether `id` can be the directory of an archive.
#[must_use]
pub fn is_ensemble_id(id: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=64).contains(&id.len()) && id.bytes().all(is_allowed)
}

/// Returns the SHA-256 of `data`, in hexadecimal.
#[must_use]
pub fn sha256(data: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, data))
}
