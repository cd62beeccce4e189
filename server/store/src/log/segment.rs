//! The format of one log file: a header, checksummed records, and durability watermarks.
//!
//! ```text
//! "ZKLG"  i32 2  i64 dbid                               header, 16 bytes
//! i64 adler32(payload)  i32 length  payload  0x42       record, repeated
//! 8-byte watermark  i32 0                               end record, of length 0
//! 0 0 0 …                                               padding to the end of the page
//! 8-byte watermark                                      guard
//! 0 0 0 …                                               preallocated space
//! ```
//!
//! This is Apache ZooKeeper's format. Apache ZooKeeper treats a length of 0 as the end of the file
//! and ignores the checksum field before it. zab-server stores a *watermark* in that field: the
//! offset up to which the file was durable when the watermark was written.
//!
//! The watermark distinguishes a torn tail from damage. A torn tail is what a crash leaves of the
//! last, unsynced write, and can be truncated. Damage affects durable records that may have been
//! acknowledged, and must not be truncated.
//!
//! A watermark can be lost together with the records it covers, so there are two more safeguards.
//! The *guard* is a copy of the watermark in the next page. And a *closed* file, to which nothing
//! more is appended, stores the end offset of its records in the header's dbid field, which Apache
//! ZooKeeper also ignores.

use zab::Zxid;

use crate::error::Defect;

/// The size of the file header.
pub(crate) const HEADER_BYTES: u64 = 16;
/// The size of the checksum and length that precede a payload.
pub(crate) const RECORD_HEAD_BYTES: u64 = 12;
/// The size of a record without its payload.
const RECORD_EXTRA_BYTES: u64 = RECORD_HEAD_BYTES + 1;
/// The size of the end record: a watermark and a length of 0.
pub(crate) const END_BYTES: u64 = 12;
/// The size of a watermark.
pub(crate) const WATERMARK_BYTES: u64 = 8;
/// The minimum size of a payload, which is that of a transaction header.
const PAYLOAD_BYTES_MIN: usize = 32;
/// The offset in a payload just after its zxid.
pub(crate) const ZXID_END: usize = 20;
/// The byte that follows every payload.
pub(crate) const TRAILER: u8 = 0x42;

pub(crate) const MAGIC: [u8; 4] = *b"ZKLG";
const VERSION: i32 = 2;
/// The dbid of a zab-server file that is open for appends. It shows that the file has watermarks.
/// Apache ZooKeeper writes a dbid of 0 and ignores the field when reading.
const DBID_OPEN: [u8; 8] = *b"zab\0\0\0\0\x01";
/// The prefix of the dbid of a closed zab-server file.
const DBID_CLOSED: [u8; 3] = *b"zac";

/// Returns the name of the log file whose first record is `first`.
pub(crate) fn name(first: Zxid) -> String {
    format!("log.{:x}", first.0)
}

/// Returns the zxid in the name of a log file, or `None` for any other name.
pub(crate) fn zxid_of(name: &str) -> Option<Zxid> {
    let digits = name.strip_prefix("log.")?;
    i64::from_str_radix(digits, 16).ok().filter(|z| *z >= 0 && !digits.starts_with('+')).map(Zxid)
}

/// Returns the header of a log file that is open for appends.
pub(crate) fn header() -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..4].copy_from_slice(&MAGIC);
    header[4..8].copy_from_slice(&VERSION.to_be_bytes());
    header[8..].copy_from_slice(&DBID_OPEN);
    header
}

/// Returns the offset and value of the dbid that marks a file as closed. All records must be
/// durable and end at `end`. Every storage medium writes these 8 bytes atomically.
pub(crate) fn closed(end: u64) -> (u64, [u8; 8]) {
    let end = u32::try_from(end).expect("a log file is shorter than 4 GiB");
    let mut dbid = [0; 8];
    dbid[..3].copy_from_slice(&DBID_CLOSED);
    dbid[3] = end_check(end);
    dbid[4..].copy_from_slice(&end.to_be_bytes());
    (HEADER_BYTES - 8, dbid)
}

/// Returns the bytes before and after `records_bytes` of records that make a complete log file.
/// Without watermarks, the file has Apache ZooKeeper's plain format.
pub(crate) fn frame(records_bytes: u64, has_watermarks: bool) -> (Vec<u8>, Vec<u8>) {
    /// The distance of the guard. Readers accept any page size.
    const PAGE_BYTES: u64 = 4096;
    let (mut head, mut tail, end) = (header().to_vec(), Vec::new(), HEADER_BYTES + records_bytes);
    let mut dbid = [0; 8];
    if has_watermarks {
        (_, dbid) = closed(end);
        push_tail(&mut tail, end, end, PAGE_BYTES);
    }
    head[8..].copy_from_slice(&dbid);
    (head, tail)
}

/// Returns a check byte that changes if any single byte of `end` changes.
fn end_check(end: u32) -> u8 {
    end.to_be_bytes().iter().fold(0x80, |check, byte| check ^ byte)
}

/// The server that wrote a log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// zab-server, whose files have watermarks.
    ZabServer {
        /// The end offset of the records, if the file is closed.
        closed_at: Option<u64>,
    },
    /// Apache ZooKeeper, whose files have no watermarks.
    ApacheZooKeeper,
}

/// Parses a file header.
pub(crate) fn parse_header(bytes: &[u8; HEADER_BYTES as usize]) -> Result<Origin, Defect> {
    let [magic @ .., _, _, _, _, _, _, _, _, _, _, _, _] = bytes;
    if *magic != MAGIC {
        return Err(Defect(format!("the file starts with {magic:02x?}, expected \"ZKLG\"")));
    }
    let version = be_i32(&bytes[4..8]);
    if version != VERSION {
        return Err(Defect(format!("the log format version is {version}, expected {VERSION}")));
    }
    let dbid: [u8; 8] = array(&bytes[8..]);
    let end = u32::from_be_bytes(array(&dbid[4..]));
    let is_closed = dbid[..3] == DBID_CLOSED && dbid[3] == end_check(end);
    if dbid == [0; 8] {
        Ok(Origin::ApacheZooKeeper)
    } else if dbid == DBID_OPEN {
        Ok(Origin::ZabServer { closed_at: None })
    } else if is_closed && u64::from(end) >= HEADER_BYTES {
        Ok(Origin::ZabServer { closed_at: Some(u64::from(end)) })
    } else {
        let what =
            format!("the header has dbid {dbid:02x?}, expected 0 or a valid zab-server dbid");
        Err(Defect(what))
    }
}

/// Returns the size on disk of a record with a payload of this length.
pub(crate) fn record_bytes(payload: usize) -> u64 {
    payload as u64 + RECORD_EXTRA_BYTES
}

/// Appends a record to `out`.
///
/// # Panics
/// If the payload is shorter than a transaction header or longer than `i32::MAX`.
pub(crate) fn push_record(out: &mut Vec<u8>, payload: &[u8]) {
    assert!(payload.len() >= PAYLOAD_BYTES_MIN, "a payload starts with a transaction header");
    let length = i32::try_from(payload.len()).expect("a payload is shorter than 2 GiB");
    let checksum = i64::from(simd_adler32::adler32(&payload));
    out.extend_from_slice(&checksum.to_be_bytes());
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(payload);
    out.push(TRAILER);
}

/// The length field of a possible record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RecordHead {
    /// A plausible payload length.
    Length(usize),
    /// A length of 0, which means the end of the records or a hole.
    Zero,
    /// A length that no record can have.
    Invalid(i32),
}

/// Parses the 12 bytes that precede a payload.
pub(crate) fn parse_head(head: &[u8; RECORD_HEAD_BYTES as usize]) -> RecordHead {
    let length = be_i32(&head[8..]);
    match usize::try_from(length) {
        Ok(0) => RecordHead::Zero,
        Ok(length) if length >= PAYLOAD_BYTES_MIN => RecordHead::Length(length),
        _ => RecordHead::Invalid(length),
    }
}

/// Verifies a record's trailer and checksum, and returns its zxid.
pub(crate) fn check_record(
    head: &[u8; RECORD_HEAD_BYTES as usize],
    payload: &[u8],
    trailer: u8,
) -> Result<Zxid, Defect> {
    if trailer != TRAILER {
        let what = format!("the record ends with byte {trailer:#04x}, expected {TRAILER:#04x}");
        return Err(Defect(what));
    }
    let stored = u64::from_be_bytes(array(&head[..8]));
    let computed = u64::from(simd_adler32::adler32(&payload));
    if stored != computed {
        return Err(Defect(format!(
            "the record has checksum {stored:#x}, but its payload has checksum {computed:#x}"
        )));
    }
    Ok(zxid(payload))
}

/// Returns the zxid of a payload. It follows the session id (8 bytes) and the cxid (4 bytes).
pub(crate) fn zxid(payload: &[u8]) -> Zxid {
    Zxid(i64::from_be_bytes(array(&payload[12..ZXID_END])))
}

/// Returns the end record to write at offset `at`, for a file that is durable up to `durable`.
///
/// The last byte of a watermark is never 0, so the last non-zero byte of a file locates its last
/// watermark.
pub(crate) fn end(at: u64, durable: u64) -> [u8; END_BYTES as usize] {
    let durable = u32::try_from(durable).expect("a log file is shorter than 4 GiB");
    let mut end = [0; END_BYTES as usize];
    end[..4].copy_from_slice(&durable.to_be_bytes());
    end[4..8].copy_from_slice(&watermark_check(at, durable));
    end
}

/// Appends everything that follows records that end at offset `at`: the end record, zeros up to the
/// next page, and the guard.
pub(crate) fn push_tail(out: &mut Vec<u8>, at: u64, durable: u64, page_bytes: u64) {
    let guard_at = guard_offset(at, page_bytes);
    out.extend_from_slice(&end(at, durable));
    out.resize(out.len() + (guard_at - at - END_BYTES) as usize, 0);
    out.extend_from_slice(&end(guard_at, durable)[..WATERMARK_BYTES as usize]);
}

/// Returns the length of a closed file whose records end at offset `at`.
///
/// The length includes the guard. The rest of the file may fit in one sector, and if that sector
/// were zeroed, the file would look as if it had never been written.
pub(crate) fn closed_bytes(at: u64, page_bytes: u64) -> u64 {
    guard_offset(at, page_bytes) + WATERMARK_BYTES
}

/// Returns the offset of the guard for records that end at `at`: the first page boundary after the
/// end record.
pub(crate) fn guard_offset(at: u64, page_bytes: u64) -> u64 {
    (at + END_BYTES).next_multiple_of(page_bytes)
}

/// Parses a watermark that was read at offset `at`. Returns its durable offset, or `None` if the
/// bytes are not a valid watermark.
pub(crate) fn parse_watermark(at: u64, watermark: &[u8; WATERMARK_BYTES as usize]) -> Option<u64> {
    let durable = u32::from_be_bytes(array(&watermark[..4]));
    (watermark[4..] == watermark_check(at, durable) && u64::from(durable) <= at)
        .then_some(u64::from(durable))
}

/// Returns the check bytes of a watermark: three that depend on every bit of both offsets, and one
/// non-zero constant.
fn watermark_check(at: u64, durable: u32) -> [u8; 4] {
    let mixed = (at.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(durable))
        .wrapping_mul(0xd6e8_feb8_6659_fd93);
    let [a, b, c, ..] = mixed.to_be_bytes();
    [a, b, c, b'Z']
}

fn be_i32(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(array(bytes))
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.try_into().expect("the caller passes exactly N bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_is_the_first_zxid_in_hexadecimal() {
        assert_eq!(name(Zxid(0x1_0000_0001)), "log.100000001");
        assert_eq!(zxid_of("log.100000001"), Some(Zxid(0x1_0000_0001)));
        for other in ["log.", "log.x", "log.5.tmp", "log.-5", "log.+5", "snapshot.5"] {
            assert_eq!(zxid_of(other), None, "{other}");
        }
    }

    #[test]
    fn watermark_is_valid_only_intact_and_at_its_offset() {
        let end = end(1000, 16);
        let watermark: [u8; 8] = array(&end[..8]);
        assert_eq!(parse_watermark(1000, &watermark), Some(16));
        assert_eq!(parse_watermark(1001, &watermark), None);
        for byte in 0..8 {
            let mut torn = watermark;
            torn[byte] ^= 1;
            assert_eq!(parse_watermark(1000, &torn), None);
        }
        assert_eq!(end[8..], [0; 4]);
    }

    fn closed_header(end: u64) -> [u8; HEADER_BYTES as usize] {
        let (mut header, (offset, dbid)) = (header(), closed(end));
        header[offset as usize..].copy_from_slice(&dbid);
        header
    }

    #[test]
    fn header_with_any_changed_byte_is_rejected() {
        for header in [header(), closed_header(16), closed_header(0x1234), closed_header(70_000)] {
            for byte in 0..header.len() {
                for change in 1..=255 {
                    let mut damaged = header;
                    damaged[byte] ^= change;
                    assert!(parse_header(&damaged).is_err(), "{damaged:02x?}");
                }
            }
        }
        assert_eq!(parse_header(&header()), Ok(Origin::ZabServer { closed_at: None }));
        assert_eq!(parse_header(&closed_header(16)), Ok(Origin::ZabServer { closed_at: Some(16) }));
    }

    #[test]
    fn record_with_a_flipped_bit_is_rejected() {
        let payload: Vec<u8> = (0..40).collect();
        let mut record = Vec::new();
        push_record(&mut record, &payload);
        assert_eq!(record.len() as u64, record_bytes(payload.len()));
        let head: [u8; 12] = array(&record[..12]);
        assert_eq!(parse_head(&head), RecordHead::Length(40));
        assert!(check_record(&head, &record[12..52], record[52]).is_ok());
        let mut flipped = payload.clone();
        flipped[20] ^= 4;
        let error = check_record(&head, &flipped, TRAILER).unwrap_err();
        assert!(error.0.contains("checksum"), "{error}");
    }
}
