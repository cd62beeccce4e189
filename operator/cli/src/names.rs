//! The names of a znode's children. A string for each of a million would need 100 MB, so they stay
//! in the response.

use bytes::Bytes;
use client::Stat;
use jute::{Decode, DecodeError, Reader};

/// A sorted list of names.
#[derive(Debug, Default)]
pub(crate) struct Names {
    response: Bytes,
    /// The offsets of the names in the response. That of the first name is last.
    offsets: Vec<u32>,
}

impl Names {
    /// Decodes the response to `getChildren2`.
    pub(crate) fn decode(response: Bytes) -> Result<(Self, Stat), DecodeError> {
        let mut reader = Reader::new(&response);
        let mut offsets = Vec::new();
        for _ in 0..reader.length()?.unwrap_or(0) {
            offsets.push(reader.offset() as u32);
            <&str>::decode(&mut reader)?;
        }
        let stat = Stat::decode_all(reader.rest())?;
        if offsets.is_empty() {
            return Ok((Self::default(), stat));
        }
        offsets.sort_unstable_by_key(|offset| bytes_at(&response, *offset));
        offsets.reverse();
        Ok((Self { response, offsets }, stat))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.offsets.iter().rev().map(|offset| name_at(&self.response, *offset))
    }

    /// Removes and returns the first name.
    pub(crate) fn pop_first(&mut self) -> Option<&str> {
        self.offsets.pop().map(|offset| name_at(&self.response, offset))
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.offsets.retain(|offset| name_at(&self.response, *offset) != name);
    }
}

impl serde::Serialize for Names {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

fn bytes_at(response: &[u8], offset: u32) -> &[u8] {
    <&[u8]>::decode(&mut Reader::new(&response[offset as usize..])).expect("it was decoded before")
}

fn name_at(response: &[u8], offset: u32) -> &str {
    str::from_utf8(bytes_at(response, offset)).expect("it was decoded before")
}
