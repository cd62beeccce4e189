//! Encodes script commands as requests, and describes responses as text.

use bytes::BytesMut;
use jute::codec::Text;
use jute::data::{CreateMode, permission};
use jute::event::WatcherEvent;
use jute::multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
use jute::request::{
    AuthPacket, CreateRequest, CreateTtlRequest, DeleteRequest, GivenAcl, PathRequest, ReadRequest,
    ReconfigRequest, SetAclRequest, SetDataRequest, SetWatches, xid,
};
use jute::response::{
    GetChildren2Response, GetDataResponse, ListResponse, PathResponse, ReplyHeader, StatResponse,
};
use jute::{Decode, Encode, ErrorCode, OpCode, Reader};
use testkit::frames::push_request;
use zab::Zxid;

/// The superuser: the digest that servers are configured with, and the credentials that a client
/// sends.
pub(crate) const SUPER: (&str, &[u8]) = ("super:lK75jTNcA+U9vtVEw5vB51mj/w4=", b"super:secret");

/// Whether a read sets a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Watch {
    No,
    Set,
}

/// Encodes the request that a script command describes.
pub(crate) fn request(
    xid: i32,
    words: &[&str],
    watch: Watch,
    out: &mut BytesMut,
) -> Result<OpCode, String> {
    let path = path(words.get(1).copied().unwrap_or_default());
    let path = Text::new(&path);
    let length = words.get(2).and_then(|word| word.strip_prefix("bytes-")?.parse().ok());
    let filler = length.map(|length| vec![b'x'; length]);
    let data = filler.as_deref().or(words.get(2).map(|word| word.as_bytes()));
    let read = ReadRequest { path: path.clone(), watch: watch == Watch::Set };
    let (op, body): (OpCode, &dyn Encode) = match words[0] {
        "create" => match create(path, data, words.get(3).copied().unwrap_or("persistent"))? {
            MultiOp::CreateTtl(request) => (OpCode::CreateTtl, &{ request }),
            MultiOp::CreateContainer(request) => (OpCode::CreateContainer, &{ request }),
            MultiOp::Create(request) => (OpCode::Create, &{ request }),
            other => unreachable!("{other:?} is not a create"),
        },
        "multi" => {
            let paths: Vec<_> = words[2..].iter().map(|word| self::path(word)).collect();
            let ops = paths.iter().map(|path| create(Text::new(path), None, words[1]));
            let request = MultiRequest { ops: ops.collect::<Result<_, _>>()? };
            push_request(xid, OpCode::Multi, &request, out);
            return Ok(OpCode::Multi);
        }
        "set-acl" => {
            let acl = Some(vec![GivenAcl { perms: permission::READ, ..GivenAcl::OPEN }]);
            (OpCode::SetAcl, &SetAclRequest { path, acl, version: -1 })
        }
        "set" => (OpCode::SetData, &SetDataRequest { path, data, version: -1 }),
        "delete" => (OpCode::Delete, &DeleteRequest { path, version: -1 }),
        "torn" => (OpCode::SetData, &TruncatedBody),
        "sync" => (OpCode::Sync, &PathRequest { path }),
        "get" => (OpCode::GetData, &read),
        "exists" => (OpCode::Exists, &read),
        "list" => (OpCode::GetChildren2, &read),
        "ping" => (OpCode::Ping, &EmptyBody),
        "super" | "auth" => {
            let auth = Some(words.get(1).map_or(SUPER.1, |word| word.as_bytes()));
            (OpCode::Auth, &AuthPacket { auth_type: 0, scheme: "digest".into(), auth })
        }
        "reconfig" => {
            let (joining, leaving) = members(&words[1..]);
            let (joining, leaving) = (Text::from(&joining), Text::from(&leaving));
            let (new_members, current_config_id) = (Text::NULL, -1);
            let request = ReconfigRequest { joining, leaving, new_members, current_config_id };
            push_request(xid, OpCode::Reconfig, &request, out);
            return Ok(OpCode::Reconfig);
        }
        "close" => (OpCode::CloseSession, &EmptyBody),
        other => return Err(format!("unknown request {other}")),
    };
    push_request(xid, op, body, out);
    Ok(op)
}

/// Returns a create in the given mode. `ttl-N` is a TTL of N milliseconds.
fn create<'a>(path: Text<'a>, data: Option<&'a [u8]>, mode: &str) -> Result<MultiOp<'a>, String> {
    let acl = Some(vec![GivenAcl::OPEN]);
    if let Some(Ok(ttl_ms)) = mode.strip_prefix("ttl-").map(str::parse) {
        let flags = CreateMode::PersistentTtl.code();
        return Ok(MultiOp::CreateTtl(CreateTtlRequest { path, data, acl, flags, ttl_ms }));
    }
    let request = |mode: CreateMode| CreateRequest { path, data, acl, flags: mode.code() };
    Ok(match mode {
        "persistent" => MultiOp::Create(request(CreateMode::Persistent)),
        "ephemeral" => MultiOp::Create(request(CreateMode::Ephemeral)),
        "sequential" => MultiOp::Create(request(CreateMode::PersistentSequential)),
        "container" => MultiOp::CreateContainer(request(CreateMode::Container)),
        other => return Err(format!("unknown create mode {other}")),
    })
}

/// Converts `joins-4 observes-5 leads-4 leaves-1` to the joining and leaving lists of `reconfig`.
fn members(words: &[&str]) -> (String, String) {
    let (mut joining, mut leaving) = (Vec::new(), Vec::new());
    for word in words {
        match word.split_once('-') {
            Some(("joins", id)) => joining.push(line(id, "participant")),
            Some(("observes", id)) => joining.push(line(id, "observer")),
            Some(("pads", bytes)) => joining.push(" ".repeat(bytes.parse().unwrap())),
            Some(("leads", id)) => joining.push(format!("leader={id}")),
            _ => leaving.push(word.trim_start_matches("leaves-")),
        }
    }
    (joining.join(","), leaving.join(","))
}

/// Returns the `server.N` line of a member, as a client writes it.
pub(crate) fn line(id: &str, role: &str) -> String {
    format!("server.{id}=s{id}:1:2:{role};3")
}

/// Converts a script's path notation to a znode path.
pub(crate) fn path(word: &str) -> String {
    if word == "root" { "/".to_owned() } else { format!("/{word}") }
}

/// Encodes the `setWatches` of a reconnected client, with its watches and the last zxid that it
/// saw.
pub(crate) fn set_watches(seen: i64, words: &[&str], out: &mut BytesMut) {
    let paths: Vec<String> = words.iter().map(|word| path(word)).collect();
    let data = Some(paths.iter().map(Text::from).collect());
    let (exist, child) = (Some(Vec::new()), Some(Vec::new()));
    let watches = SetWatches { relative_zxid: seen, data, exist, child };
    push_request(xid::SET_WATCHES, OpCode::SetWatches, &watches, out);
}

/// An empty request body.
struct EmptyBody;

impl Encode for EmptyBody {
    fn encode(&self, _: &mut BytesMut) {}
}

/// A request body that has the length of a path but not the path.
struct TruncatedBody;

impl Encode for TruncatedBody {
    fn encode(&self, out: &mut BytesMut) {
        5_i32.encode(out);
    }
}

/// Describes a frame from the server. `op_of_xid` returns the operation of a request.
pub(crate) fn describe_response(
    frame: &[u8],
    op_of_xid: impl FnOnce(i32) -> Option<OpCode>,
) -> (ReplyHeader, String) {
    let mut reader = Reader::new(frame);
    let header = ReplyHeader::decode(&mut reader).unwrap();
    let text = match header.xid {
        xid::NOTIFICATION => {
            let event = WatcherEvent::decode(&mut reader).unwrap();
            format!("{:?} {}", event.event, event.path)
        }
        xid::PING => "pong".to_owned(),
        xid::SET_WATCHES => "watches set".to_owned(),
        xid if header.err == 0 => {
            body(op_of_xid(xid).expect("the response matches a request"), &mut reader)
        }
        xid => {
            assert!(op_of_xid(xid).is_some(), "the response matches no request");
            ErrorCode::from_code(header.err).map_or("?".to_owned(), |it| format!("{it:?}"))
        }
    };
    (header, text)
}

fn body(op: OpCode, reader: &mut Reader<'_>) -> String {
    match op {
        OpCode::Create | OpCode::CreateContainer | OpCode::CreateTtl => {
            format!("created {}", PathResponse::decode(reader).unwrap().path)
        }
        OpCode::Multi => {
            let results = MultiResponse::decode(reader).unwrap().results;
            let members = results.iter().map(|result| match result {
                MultiResult::Create(created) => format!("created {}", created.path),
                MultiResult::Error(code) => format!("error {code}"),
                other => format!("{other:?}"),
            });
            format!("[{}]", members.collect::<Vec<_>>().join(", "))
        }
        OpCode::SetAcl => "ACL set".to_owned(),
        OpCode::SetData => format!("set v={}", StatResponse::decode(reader).unwrap().stat.version),
        OpCode::Delete => "deleted".to_owned(),
        OpCode::Sync => format!("synced {}", PathResponse::decode(reader).unwrap().path),
        OpCode::GetData => {
            let answer = GetDataResponse::decode(reader).unwrap();
            match answer.data {
                None => "nothing".to_owned(),
                Some(data) => String::from_utf8_lossy(data).into_owned(),
            }
        }
        OpCode::Exists => {
            format!("exists v={}", StatResponse::decode(reader).unwrap().stat.version)
        }
        OpCode::GetChildren => format!("{:?}", ListResponse::decode(reader).unwrap().items),
        OpCode::GetChildren2 => {
            format!("[{}]", GetChildren2Response::decode(reader).unwrap().children.join(" "))
        }
        OpCode::Ping => "pong".to_owned(),
        OpCode::CloseSession => "session closed".to_owned(),
        OpCode::Auth => "authenticated".to_owned(),
        OpCode::Reconfig => {
            let answer = GetDataResponse::decode(reader).unwrap();
            let text = String::from_utf8_lossy(answer.data.unwrap()).into_owned();
            let line = |line: &str| line.replace(":1:2:", " ").replace(";0.0.0.0:3", "");
            text.lines().map(line).collect::<Vec<_>>().join(", ")
        }
        other => panic!("unexpected response to {other:?}"),
    }
}

/// Formats a zxid as `epoch:counter`, or as `-` if the header has none.
pub(crate) fn zxid(zxid: i64) -> String {
    if zxid < 0 { "-".to_owned() } else { Zxid(zxid).to_string() }
}

/// Formats a session id as the id of the server that created it and its sequence number.
pub(crate) fn session(id: i64) -> String {
    match id >> 54 & 3 {
        1 => format!("{}.{:x} of generation {}", id >> 56, id & 0x3_ffff_ffff_ffff, id >> 50 & 15),
        _ => format!("{}.{:x}", id >> 56, id & 0x00ff_ffff_ffff_ffff),
    }
}
