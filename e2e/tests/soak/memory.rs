//! Divides the resident memory of a process into large buffers and the rest.
//!
//! The test's large values repeat one byte, and an unused buffer has only zeros. In a server, such
//! pages take 25 to 80 MiB, mostly in free blocks that the allocator keeps. The rest has 6 to 14.
//! In one sum, the variation of the first part would hide a leak of small objects.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use e2e::commands::run;
use e2e::local::server::TIMEOUT;

/// Returns the size of the pages that repeat one byte, and that of the other pages.
pub(crate) fn resident_mib(process: u32) -> Result<(f64, f64)> {
    let path = |name: &str| format!("/proc/{process}/{name}");
    let (memory, page_map) = (File::open(path("mem"))?, File::open(path("pagemap"))?);
    let size: usize = run(TIMEOUT, "getconf", &["PAGESIZE"])?.trim().parse()?;
    let (mut page, mut large, mut other) = (vec![0; size], 0.0, 0.0);
    for line in fs::read_to_string(path("maps"))?.lines() {
        // The kernel may drop and reload the pages of files at any time, so they do not count.
        let Some((range, _)) = line.split_once(" rw-p 00000000 00:00 0") else { continue };
        let (start, end) = range.split_once('-').context("a mapping has no address range")?;
        let (start, end) = (u64::from_str_radix(start, 16)?, u64::from_str_radix(end, 16)?);
        // Each page has an entry of 8 bytes, whose highest bit says that it is resident.
        let mut entries = vec![0; usize::try_from(end - start)? / size * 8];
        page_map.read_exact_at(&mut entries, start / size as u64 * 8)?;
        for (entry, address) in entries.as_chunks().0.iter().zip((start..).step_by(size)) {
            let is_resident = u64::from_ne_bytes(*entry) >> 63 == 1;
            // The process may have unmapped the page meanwhile.
            if is_resident && memory.read_exact_at(&mut page, address).is_ok() {
                let part = if page[1..] == page[..size - 1] { &mut large } else { &mut other };
                *part += size as f64 / 1_048_576.0;
            }
        }
    }
    Ok((large, other))
}
