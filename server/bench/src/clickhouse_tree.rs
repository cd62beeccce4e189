//! Generates a tree with the shape of a large ClickHouse installation's, and writes its snapshot.
//!
//! A published snapshot of ClickHouse Keeper has paths of 115 bytes, names of 24 and values of 46
//! on average, and a tenth of its znodes below one parent. This tree has those figures. A fifth of
//! its znodes are parents, most with one or two children.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use anyhow::Result;
use bytes::{BufMut as _, BytesMut};
use jute::Encode as _;
use jute::data::StatPersisted;
use simd_adler32::Adler32;

/// The znode that holds the whole tree.
pub const ROOT: &str = "/clickhouse";

/// The znodes that each table adds, apart from ten parents.
const TABLE_ZNODES: u32 = 10_000;

/// A table has a multiple of this many znodes of each kind.
const UNIT: u32 = TABLE_ZNODES / 20;

/// The number of the open ACL in a snapshot.
const OPEN_ACL: i64 = -1;

/// The time of the first write, in ms.
const START_MS: i64 = 1_798_761_600_000;

/// A generated znode.
#[derive(Clone, Copy, Debug)]
pub struct Znode<'a> {
    /// The full path.
    pub path: &'a str,
    /// The value.
    pub data: &'a [u8],
    /// The number of children.
    pub children: u32,
}

struct Generator<V> {
    visit: V,
    tables: u32,
    random: u64,
}

/// Passes about `znodes` znodes to `visit`, depth-first and in the order of their names.
pub fn generate(znodes: u32, visit: impl FnMut(Znode<'_>) -> Result<()>) -> Result<()> {
    let tables = znodes.div_ceil(TABLE_ZNODES);
    let mut generator = Generator { visit, tables, random: 1 };
    generator.parent(ROOT, 2)?;
    generator.parent(&format!("{ROOT}/tables"), tables)?;
    (0..tables).try_for_each(|table| generator.table(table))?;
    generator.parent(&format!("{ROOT}/zero_copy"), 1)?;
    generator.parent(&format!("{ROOT}/zero_copy/zero_copy_s3"), tables)?;
    (0..tables).try_for_each(|table| generator.locks(table))
}

impl<V: FnMut(Znode<'_>) -> Result<()>> Generator<V> {
    /// Writes a replicated table. The first also has the parent with a tenth of all znodes.
    fn table(&mut self, table: u32) -> Result<()> {
        let path = format!("{ROOT}/tables/{}", uuid(table));
        self.parent(&path, 1)?;
        let shard = format!("{path}/shard-01");
        self.parent(&shard, 3)?;

        let blocks = UNIT + if table == 0 { 2 * UNIT * self.tables } else { 0 };
        self.parent(&format!("{shard}/blocks"), blocks)?;
        let step = u64::MAX / u64::from(blocks);
        for block in 0..blocks {
            let high = u64::from(block) * step + self.random() % step;
            let path = format!("{shard}/blocks/202701_{high:020}_{:020}", self.random());
            self.leaf(&path, &part(block))?;
        }

        self.parent(&format!("{shard}/log"), 3 * UNIT)?;
        for entry in 0..3 * UNIT {
            let (time, block, part) = (entry % 60, self.random(), part(entry));
            let data = format!(
                "format version: 4\ncreate_time: 2027-01-01 00:00:{time:02}\nsource replica: \
                 clickhouse-0-1\nblock_id: 202701_{block:020}\nget\n{part}"
            );
            self.leaf(&format!("{shard}/log/log-{entry:010}"), &data)?;
        }

        self.parent(&format!("{shard}/replicas"), 2)?;
        for replica in 0..2 {
            let path = format!("{shard}/replicas/clickhouse-0-{replica}");
            self.parent(&path, 1)?;
            self.parent(&format!("{path}/parts"), 7 * UNIT / 2)?;
            for number in 0..7 * UNIT / 2 {
                let data = format!("part header format version: 1\n{}", &self.digits()[2..]);
                self.leaf(&format!("{path}/parts/{}", part(number)), &data)?;
            }
        }
        Ok(())
    }

    /// Writes the locks with which the replicas of a table share its parts in an object store.
    fn locks(&mut self, table: u32) -> Result<()> {
        let path = format!("{ROOT}/zero_copy/zero_copy_s3/{}", uuid(table));
        self.parent(&path, 2 * UNIT)?;
        for number in 0..2 * UNIT {
            let part = format!("{path}/{}", part(number));
            self.parent(&part, 1)?;
            let object = format!("{part}/{}", self.digits());
            let replicas = 1 + number % 2;
            self.parent(&object, replicas)?;
            for replica in 0..replicas {
                self.leaf(&format!("{object}/clickhouse-0-{replica}"), "")?;
            }
        }
        Ok(())
    }

    fn parent(&mut self, path: &str, children: u32) -> Result<()> {
        (self.visit)(Znode { path, data: b"", children })
    }

    fn leaf(&mut self, path: &str, data: &str) -> Result<()> {
        (self.visit)(Znode { path, data: data.as_bytes(), children: 0 })
    }

    /// Returns 32 random hexadecimal digits.
    fn digits(&mut self) -> String {
        format!("{:016x}{:016x}", self.random(), self.random())
    }

    fn random(&mut self) -> u64 {
        self.random = scramble(self.random);
        self.random
    }
}

/// One step of Marsaglia's xorshift generator.
const fn scramble(mut state: u64) -> u64 {
    state ^= state << 13;
    state ^= state >> 7;
    state ^ state << 17
}

fn uuid(table: u32) -> String {
    format!("{table:08x}-7c1e-4b5a-9d3f-{:012x}", scramble(u64::from(table) + 1) & 0xffff_ffff_ffff)
}

fn part(number: u32) -> String {
    format!("202701_{number:06}_{number:06}_0")
}

/// Writes the snapshot of about `znodes` znodes into the `dataDir` of a standalone server, in the
/// format that every release of both servers reads. Returns the number of znodes.
pub fn write_snapshot(znodes: u32, data_dir: &Path) -> Result<u32> {
    let directory = data_dir.join("version-2");
    fs::create_dir_all(&directory)?;
    let last_zxid = u64::from(znodes) * 4;
    let mut file = BufWriter::new(File::create(directory.join(format!("snapshot.{last_zxid:x}")))?);
    // The magic number, the version, the database id, and no sessions or ACLs.
    let mut entry = BytesMut::from(&b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff"[..]);
    entry.put_u64(0);
    let (mut adler, mut count, mut random) = (Adler32::new(), 0, 1);
    let mut write = |Znode { path, data, children }: Znode<'_>| {
        // Siblings in a real tree were created at unrelated times.
        random = scramble(random);
        path.encode(&mut entry);
        Some(data).encode(&mut entry);
        entry.put_i64(OPEN_ACL);
        stat((random % last_zxid).cast_signed(), children).encode(&mut entry);
        adler.write(&entry);
        file.write_all(&entry)?;
        entry.clear();
        count += 1;
        Ok(())
    };
    write(Znode { path: "", data: b"", children: 2 })?;
    generate(znodes, &mut write)?;
    write(Znode { path: "/zookeeper", data: b"", children: 1 })?;
    write(Znode { path: "/zookeeper/quota", data: b"", children: 0 })?;
    let end = "/".to_bytes();
    adler.write(&end);
    file.write_all(&[&end, &u64::from(adler.finish()).to_be_bytes()[..], &end].concat())?;
    file.into_inner()?.sync_all()?;
    Ok(count)
}

fn stat(zxid: i64, children: u32) -> StatPersisted {
    StatPersisted {
        czxid: zxid,
        mzxid: zxid,
        ctime_ms: START_MS + zxid,
        mtime_ms: START_MS + zxid,
        version: 0,
        cversion: children.cast_signed(),
        aversion: 0,
        ephemeral_owner: 0,
        pzxid: zxid + i64::from(children > 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_has_the_published_shape_and_is_sorted() {
        let (mut count, mut parents, mut widest) = (0, 0, 0);
        let (mut path_bytes, mut data_bytes, mut last) = (0, 0, String::new());
        let visit = |Znode { path, data, children }: Znode<'_>| {
            assert!(last.split('/').lt(path.split('/')), "{path} follows {last}");
            path.clone_into(&mut last);
            count += 1;
            parents += usize::from(children > 0);
            widest = widest.max(children);
            path_bytes += path.len();
            data_bytes += data.len();
            Ok(())
        };
        generate(50_000, visit).unwrap();
        let shape = (count, parents * 100 / count, widest, path_bytes / count, data_bytes / count);
        assert_eq!(shape, (50_054, 20, 5_500, 114, 46));
    }
}
