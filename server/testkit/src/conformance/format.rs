//! Formats responses as normalized text, so that equivalent responses from two servers compare
//! equal.

use std::borrow::Cow;

use jute::codec::Decode;
use jute::data::Stat;
use jute::response::ReplyHeader;
use jute::{ErrorCode, Reader};

/// The layout of a response record, with one letter per field:
///
/// | Letter | Field |
/// |---|---|
/// | `s`, `b` | string, buffer |
/// | `i` | int32 |
/// | `S` | Stat |
/// | `A` | ACL |
/// | `L` | unordered list of strings |
/// | `W` | unordered list of string pairs |
/// | `M` | the results of a multi |
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape(pub(super) &'static str);

impl Shape {
    pub(super) const NONE: Self = Self("");
}

/// Formats the responses of one server, relative to its session and zxid.
#[derive(Debug, Default)]
pub(super) struct ResponseFormatter {
    /// The client's session id.
    pub(super) session: i64,
    /// The server's last zxid before the current step.
    pub(super) zxid: i64,
}

impl ResponseFormatter {
    /// Formats a zxid as `new` if the current step produced it, and as `old` otherwise. The numbers
    /// differ between servers, because Apache ZooKeeper assigns no zxid to an undecodable request.
    fn zxid(&self, zxid: i64) -> String {
        match zxid {
            ..=0 => zxid.to_string(),
            _ if zxid > self.zxid => "new".to_owned(),
            _ => "old".to_owned(),
        }
    }

    /// Formats one frame, which is a response or a watch event.
    pub(super) fn format_frame(&self, body: &[u8], request_xid: i32, shape: Shape) -> String {
        let mut reader = Reader::new(body);
        let Ok(header) = ReplyHeader::decode(&mut reader) else {
            return format!("{} bytes without a valid reply header", body.len());
        };
        let xid = if header.xid == request_xid {
            "xid".to_owned()
        } else {
            format!("xid {}", header.xid)
        };
        let error = match header.err {
            0 => "ok".to_owned(),
            err => ErrorCode::from_code(err).map_or(err.to_string(), |code| code.to_string()),
        };
        let zxid = match ErrorCode::from_code(header.err) {
            // Apache ZooKeeper reports the previous zxid here, and zab-server assigns a new one.
            Some(ErrorCode::MarshallingError) => "-".to_owned(),
            _ => self.zxid(header.zxid),
        };
        let is_event = header.xid == -1 && request_xid != -1;
        let shape = if is_event { "iis" } else { shape.0 };
        // After some errors, Apache ZooKeeper sends the start of a record, which clients ignore.
        let record = match header.err {
            0 => self.record(&mut reader, shape).unwrap_or_else(|| hex::encode(&body[16..])),
            _ => String::new(),
        };
        format!("{xid} {zxid} {error} {record}").trim_end().to_owned()
    }

    fn record(&self, reader: &mut Reader<'_>, shape: &str) -> Option<String> {
        let mut shown = Vec::new();
        for kind in shape.chars() {
            shown.push(match kind {
                's' | 'b' => buffer(reader)?,
                'i' => i32::decode(reader).ok()?.to_string(),
                'S' => self.stat(reader)?,
                'A' => list(reader, |reader| {
                    let perms = i32::decode(reader).ok()?;
                    Some(format!("{perms}:{}:{}", buffer(reader)?, buffer(reader)?))
                })?
                .join(","),
                'L' => sorted(list(reader, buffer)?),
                'W' => sorted(list(reader, |reader| {
                    Some(format!("{}:{}", buffer(reader)?, buffer(reader)?))
                })?),
                'M' => self.multi(reader)?,
                other => unreachable!("unknown shape letter {other}"),
            });
        }
        reader.is_empty().then(|| shown.join(" "))
    }

    fn multi(&self, reader: &mut Reader<'_>) -> Option<String> {
        let mut shown = String::new();
        loop {
            let (op, done) = (i32::decode(reader).ok()?, bool::decode(reader).ok()?);
            let err = i32::decode(reader).ok()?;
            if done {
                return Some(format!("{shown}[{op} {err}]"));
            }
            let shape = match op {
                1 => "s",
                2 | 13 => "",
                4 => "bS",
                5 => "S",
                8 => "L",
                15 => "sS",
                -1 => "i",
                _ => return None,
            };
            let mut inner = Vec::new();
            for kind in shape.chars() {
                inner.push(match kind {
                    's' | 'b' => buffer(reader)?,
                    'i' => i32::decode(reader).ok()?.to_string(),
                    'S' => self.stat(reader)?,
                    _ => sorted(list(reader, buffer)?),
                });
            }
            shown += &format!("[{op} {err} {}]", inner.join(" "));
        }
    }

    fn stat(&self, reader: &mut Reader<'_>) -> Option<String> {
        let stat = Stat::decode(reader).ok()?;
        let owner = match stat.ephemeral_owner {
            0 => "nobody",
            owner if owner == self.session => "me",
            _ => "somebody",
        };
        let time = |time_ms| if time_ms > 1_600_000_000_000_i64 { "now" } else { "0" };
        Some(format!(
            "{{{} {} {} {} v{} c{} a{} {owner} {}B {}ch {}}}",
            self.zxid(stat.czxid),
            self.zxid(stat.mzxid),
            time(stat.ctime_ms),
            time(stat.mtime_ms),
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.data_length,
            stat.num_children,
            self.zxid(stat.pzxid),
        ))
    }
}

/// Formats a connect response.
pub(super) fn connect_response(body: &[u8]) -> String {
    let mut reader = Reader::new(body);
    let mut int = || i32::decode(&mut reader).unwrap_or(i32::MIN);
    let (version, timeout_ms) = (int(), int());
    let session = i64::decode(&mut reader).unwrap_or(i64::MIN);
    let password = reader.buffer().ok().flatten().unwrap_or_default();
    let is_derived = password == jute::password::session_password(session);
    // zab-server marks the id of a session whose password is secret.
    let is_secret = (session >> 54) & 3 == 1 && password.len() == 16 && password != [0; 16];
    let right = is_derived != is_secret;
    let password = match () {
        () if right => "right",
        () if password == [0; 16] => "zeros",
        () => "other",
    };
    let session = if session == 0 { "none" } else { "some" };
    format!("{version} {timeout_ms} {session} {password} {}", hex::encode(reader.rest()))
}

fn buffer(reader: &mut Reader<'_>) -> Option<String> {
    Some(match reader.buffer().ok()? {
        None => "null".to_owned(),
        Some(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => format!("{text:?}"),
            // Apache ZooKeeper writes characters outside the Basic Multilingual Plane as CESU-8.
            // zab-server writes UTF-8, which Java clients read correctly.
            Err(_) => match Cow::<str>::decode_all(&[&length(bytes)[..], bytes].concat()) {
                Ok(text) => format!("{text:?}"),
                Err(_) => hex::encode(bytes),
            },
        },
    })
}

fn length(bytes: &[u8]) -> [u8; 4] {
    i32::try_from(bytes.len()).expect("test fields are small").to_be_bytes()
}

fn list(
    reader: &mut Reader<'_>,
    mut item: impl FnMut(&mut Reader<'_>) -> Option<String>,
) -> Option<Vec<String>> {
    let Some(count) = reader.length().ok()? else { return Some(vec!["null".to_owned()]) };
    (0..count).map(|_| item(reader)).collect()
}

fn sorted(mut items: Vec<String>) -> String {
    items.sort_unstable();
    items.join(",")
}
