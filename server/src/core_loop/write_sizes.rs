//! Reads the paths and data sizes of a transaction, for the metric `write_per_namespace`.
//!
//! A full decode would allocate for every ACL, so this reads only the leading fields.

use jute::codec::{Decode, DecodeError, Reader};
use jute::op_code::OpCode;
use jute::txn::{TxnHeader, is_bodiless};
use replica::shard::NamespaceTallies;

/// Adds the size of the path and the data of each znode that the transaction creates, changes or
/// deletes. Returns the header of the transaction.
pub(super) fn tally(
    payload: &[u8],
    sizes: &mut NamespaceTallies,
) -> Result<TxnHeader, DecodeError> {
    let mut reader = Reader::new(payload);
    let header = TxnHeader::read(&mut reader)?;
    match header.op {
        OpCode::Multi => tally_multi(&reader, sizes)?,
        OpCode::CloseSession if !is_bodiless(reader.rest()) => {
            for _ in 0..i32::decode(&mut reader)? {
                tally_write(OpCode::Delete, &mut reader, sizes)?;
            }
        }
        op => tally_write(op, &mut reader, sizes)?,
    }
    Ok(header)
}

fn tally_multi(reader: &Reader<'_>, sizes: &mut NamespaceTallies) -> Result<(), DecodeError> {
    let mut has_failed = false;
    for_each_member(reader.clone(), |op, _| {
        has_failed |= op == OpCode::Error;
        Ok(())
    })?;
    if has_failed {
        return Ok(());
    }
    for_each_member(reader.clone(), |op, body| tally_write(op, &mut Reader::new(body), sizes))
}

fn for_each_member(
    mut reader: Reader<'_>,
    mut visit: impl FnMut(OpCode, &[u8]) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    for _ in 0..i32::decode(&mut reader)? {
        visit(OpCode::decode(&mut reader)?, reader.buffer()?.unwrap_or_default())?;
    }
    Ok(())
}

fn tally_write(
    op: OpCode,
    reader: &mut Reader<'_>,
    sizes: &mut NamespaceTallies,
) -> Result<(), DecodeError> {
    let has_data = match op {
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateTtl
        | OpCode::CreateContainer
        | OpCode::SetData
        | OpCode::Reconfig => true,
        OpCode::Delete | OpCode::DeleteContainer => false,
        _ => return Ok(()),
    };
    let path = reader.buffer()?.unwrap_or_default();
    let data = if has_data { reader.buffer()? } else { None };
    sizes.add(path, (path.len() + data.map_or(0, <[u8]>::len)) as u64);
    Ok(())
}
