//! Encodes requests cheaply: each operation has one template frame, which is copied and patched for
//! every request.

use bytes::BytesMut;
use jute::codec::Encode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{
    CheckVersionRequest, CreateRequest, DeleteRequest, GivenAcl, PathRequest, ReadRequest,
    RequestHeader, SetDataRequest, xid,
};
use jute::{OpCode, frame};

use crate::namespace::{created_path, key_path, multi_children};
use crate::workload::{Operation, Workload};

/// The offset of the xid in a frame, after the frame length.
const XID_AT: usize = 4;

/// The offset of the path in a frame, after the frame length, the header and the path length.
const PATH_AT: usize = 16;

/// The number of decimal digits at the end of a created znode's path.
const NUMBER_DIGITS: usize = 10;

/// The size of the stamp that identifies a write. It starts every value that is large enough to
/// hold it.
pub const STAMP_BYTES: usize = 8;

/// The parameters of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The operation to perform.
    pub operation: Operation,
    /// The number of the key, or of the created znode for create and delete. `Children` ignores it.
    pub target: u32,
    /// The prefix of the value, for set, create and multi.
    pub stamp: u64,
}

struct Template {
    frame: Vec<u8>,
    /// The offsets of the key's path.
    key_at: Vec<usize>,
    /// The offset of the value, if it holds a stamp.
    stamp_at: Option<usize>,
}

/// The request templates and key paths of a workload.
pub struct Requests {
    templates: [Template; Operation::ALL.len()],
    key_paths: Vec<u8>,
    key_path_bytes: usize,
    created_path_bytes: usize,
    value: Vec<u8>,
}

impl Requests {
    /// Encodes the templates for `workload`. `run` distinguishes its created znodes from those of
    /// other runs.
    #[must_use]
    pub fn new(workload: &Workload, run: u32) -> Self {
        let key = key_path(workload.paths, 0);
        let created = created_path(run, 0);
        let value = value(workload.value_bytes);
        let key_paths: Vec<u8> =
            (0..workload.keys).flat_map(|key| key_path(workload.paths, key).into_bytes()).collect();
        Self {
            templates: Operation::ALL
                .map(|operation| Template::new(operation, &key, &created, &value)),
            key_path_bytes: key.len(),
            created_path_bytes: created.len(),
            key_paths,
            value,
        }
    }

    /// Appends `request` as a frame.
    pub fn append(&self, out: &mut Vec<u8>, xid: i32, request: Request) {
        let template = &self.templates[request.operation as usize];
        let start = out.len();
        out.extend_from_slice(&template.frame);
        let frame = &mut out[start..];
        frame[XID_AT..XID_AT + 4].copy_from_slice(&xid.to_be_bytes());
        for &at in &template.key_at {
            let from = request.target as usize * self.key_path_bytes;
            frame[at..at + self.key_path_bytes]
                .copy_from_slice(&self.key_paths[from..from + self.key_path_bytes]);
        }
        if matches!(request.operation, Operation::Create | Operation::Delete) {
            let end = PATH_AT + self.created_path_bytes;
            write_digits(&mut frame[end - NUMBER_DIGITS..end], request.target);
        }
        if let Some(at) = template.stamp_at {
            frame[at..at + STAMP_BYTES].copy_from_slice(&request.stamp.to_be_bytes());
        }
    }

    /// Returns the value that a set or create with `stamp` writes.
    #[must_use]
    pub fn stamped_value(&self, stamp: u64) -> Vec<u8> {
        let mut value = self.value.clone();
        if let Some(head) = value.first_chunk_mut::<STAMP_BYTES>() {
            *head = stamp.to_be_bytes();
        }
        value
    }
}

impl Template {
    fn new(operation: Operation, key: &str, created: &str, value: &[u8]) -> Self {
        let data = Some(value);
        let mut out = BytesMut::new();
        frame::write(&mut out, |out| {
            RequestHeader { xid: 0, op: operation.op_code().code() }.encode(out);
            match operation {
                Operation::Get | Operation::Exists => read(key).encode(out),
                Operation::Children => {
                    let (parent, _) = key.rsplit_once('/').expect("a key has a parent");
                    read(parent).encode(out);
                }
                Operation::Multi => multi(key, &multi_children(key), value).encode(out),
                Operation::Sync => PathRequest { path: key.into() }.encode(out),
                Operation::Set => {
                    SetDataRequest { path: key.into(), data, version: -1 }.encode(out)
                }
                Operation::Create => create(created, data).encode(out),
                Operation::Delete => {
                    DeleteRequest { path: created.into(), version: -1 }.encode(out)
                }
            }
        });
        let starts = out.windows(key.len()).enumerate();
        let key_starts = starts.filter(|(_, bytes)| *bytes == key.as_bytes());
        let key_at = Vec::from_iter(key_starts.map(|(at, _)| at));
        let stamp_at = match operation {
            Operation::Set | Operation::Multi => Some(key_at[0] + key.len() + 4),
            Operation::Create => Some(PATH_AT + created.len() + 4),
            _ => None,
        };
        let stamp_at = stamp_at.filter(|_| value.len() >= STAMP_BYTES);
        Self { frame: out.to_vec(), key_at, stamp_at }
    }
}

/// Returns the request of [`Operation::Multi`]. The set comes first, so that its result is at a
/// fixed offset in the reply.
fn multi<'a>(key: &'a str, children: &'a [String], value: &'a [u8]) -> MultiRequest<'a> {
    let mut ops = vec![
        MultiOp::SetData(SetDataRequest { path: key.into(), data: Some(value), version: -1 }),
        MultiOp::Check(CheckVersionRequest { path: key.into(), version: -1 }),
    ];
    for child in children {
        ops.push(MultiOp::Delete(DeleteRequest { path: child.into(), version: -1 }));
    }
    for child in children {
        ops.push(MultiOp::Create(create(child, Some(value))));
    }
    MultiRequest { ops }
}

/// Returns a request that creates a persistent znode with an open ACL.
#[must_use]
pub fn create<'a>(path: &'a str, data: Option<&'a [u8]>) -> CreateRequest<'a> {
    CreateRequest { path: path.into(), data, acl: Some(vec![GivenAcl::OPEN]), flags: 0 }
}

/// Returns a read request without a watch.
#[must_use]
pub fn read(path: &str) -> ReadRequest<'_> {
    ReadRequest { path: path.into(), watch: false }
}

/// Returns a ping frame.
#[must_use]
pub fn ping() -> Vec<u8> {
    bare(xid::PING, OpCode::Ping)
}

/// Returns a `closeSession` frame.
#[must_use]
pub fn close_session(xid: i32) -> Vec<u8> {
    bare(xid, OpCode::CloseSession)
}

fn bare(xid: i32, op: OpCode) -> Vec<u8> {
    let mut out = BytesMut::new();
    frame::write(&mut out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
    });
    out.to_vec()
}

fn value(size: usize) -> Vec<u8> {
    (b'a'..=b'z').cycle().take(size).collect()
}

fn write_digits(out: &mut [u8], number: u32) {
    let mut rest = number;
    for digit in out.iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jute::{Decode, Text};

    use super::*;
    use crate::workload::{Mix, Pace, PathShape};

    fn workload(paths: PathShape) -> Workload {
        Workload {
            mix: Mix::only(Operation::Get),
            sessions: 1,
            pace: Pace::Outstanding(1),
            value_bytes: 20,
            keys: 100,
            paths,
            warm_up: Duration::ZERO,
            measured: Duration::from_secs(1),
        }
    }

    fn sent(requests: &Requests, operation: Operation, target: u32, stamp: u64) -> Vec<u8> {
        let mut out = b"before".to_vec();
        let request = Request { operation, target, stamp };
        requests.append(&mut out, 77, request);
        let frame = frame::peek(&out[6..], 1 << 20).unwrap().unwrap();
        assert_eq!(out.len(), 6 + 4 + frame.len());
        let header = RequestHeader::decode_all(&frame[..8]).unwrap();
        assert_eq!((header.xid, header.op), (77, operation.op_code().code()));
        frame[8..].to_vec()
    }

    #[test]
    fn patched_template_equals_the_fully_encoded_request() {
        for shape in [PathShape::Short, PathShape::Deep] {
            let requests = Requests::new(&workload(shape), 0xbeef);
            let key = key_path(shape, 42);
            let created = created_path(0xbeef, 1_234_567);

            for operation in [Operation::Get, Operation::Exists] {
                let body = sent(&requests, operation, 42, 0);
                assert_eq!(ReadRequest::decode_all(&body).unwrap(), read(&key));
            }
            let body = sent(&requests, Operation::Sync, 42, 0);
            assert_eq!(PathRequest::decode_all(&body).unwrap().path, Text::from(&key));

            let value = requests.stamped_value(0x0102_0304_0506_0708);
            assert_eq!(value, b"\x01\x02\x03\x04\x05\x06\x07\x08ijklmnopqrst");
            let body = sent(&requests, Operation::Set, 42, 0x0102_0304_0506_0708);
            let set = SetDataRequest { path: Text::from(&key), data: Some(&value), version: -1 };
            assert_eq!(SetDataRequest::decode_all(&body).unwrap(), set);

            let body = sent(&requests, Operation::Create, 1_234_567, 0x0102_0304_0506_0708);
            let expected = create(&created, Some(&value));
            assert_eq!(CreateRequest::decode_all(&body).unwrap(), expected);

            let body = sent(&requests, Operation::Delete, 1_234_567, 0);
            assert_eq!(DeleteRequest::decode_all(&body).unwrap().path, Text::from(&created));

            let body = sent(&requests, Operation::Children, 0, 0);
            assert_eq!(
                ReadRequest::decode_all(&body).unwrap(),
                read(key.rsplit_once('/').unwrap().0)
            );

            let body = sent(&requests, Operation::Multi, 42, 0x0102_0304_0506_0708);
            let children = multi_children(&key);
            let mut expected = multi(&key, &children, &requests.value);
            expected.ops[0] = MultiOp::SetData(set);
            assert_eq!(expected.ops.len(), 10);
            assert_eq!(MultiRequest::decode_all(&body).unwrap(), expected);
        }
    }

    #[test]
    fn values_too_short_for_a_stamp_are_left_alone() {
        let requests = Requests::new(&Workload { value_bytes: 7, ..workload(PathShape::Short) }, 0);
        let body = sent(&requests, Operation::Set, 1, !0);
        let set = SetDataRequest::decode_all(&body).unwrap();
        assert_eq!(set.data, Some(&b"abcdefg"[..]));
        assert_eq!(requests.stamped_value(!0), b"abcdefg");
    }
}
