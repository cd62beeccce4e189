//! Compares stray log files with the configured log. Stray files are usually left by a copy to a
//! new `dataLogDir`.
//!
//! File names and sizes do not show which of two logs is complete, so their records are compared.

use std::fs;
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};

use zab::Zxid;

use crate::error::{Error, Result};
use crate::log::log_marker;
use crate::log::segment::{self, HEADER_BYTES, RECORD_HEAD_BYTES, RecordHead};

/// How stray log files relate to the configured log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// The configured log and the snapshot hold every stray transaction.
    Redundant,
    /// The logs share no transaction and no file name, so together they are one log.
    Disjoint,
    /// The stray log holds the whole configured log, and also this transaction.
    Longer(Zxid),
    /// The logs diverge at this transaction: each has a transaction that the other lacks.
    Diverged(Zxid),
}

/// Compares the log files in `stray` with those in `configured`, given the newest snapshot.
pub(crate) fn compare(
    stray: &Path,
    configured: &Path,
    snapshot: Option<Zxid>,
) -> Result<Comparison> {
    let (mut strays, mut records) = (Records::open(stray)?, Records::open(configured)?);
    let shares_name = strays.files.iter().any(|first| records.files.contains(first));
    let mut current = records.next()?;
    // The server purges old log files, and drops all of them when it installs a leader's snapshot.
    let purged_before = match &current {
        Some((first, _)) => *first,
        None if configured.join(log_marker::MARKER).exists() => Zxid(i64::MAX),
        None => Zxid::ZERO,
    };
    let (mut missing, mut overlaps, mut has_more) = (None, shares_name, false);
    while let Some((zxid, payload)) = strays.next()? {
        while current.as_ref().is_some_and(|(other, _)| *other < zxid) {
            has_more = true;
            current = records.next()?;
        }
        match &current {
            Some((other, same)) if *other == zxid && *same == payload => {
                overlaps = true;
                current = records.next()?;
            }
            Some((other, _)) if *other == zxid => return Ok(Comparison::Diverged(zxid)),
            _ if zxid < purged_before && Some(zxid) <= snapshot => {}
            _ => missing = missing.or(Some(zxid)),
        }
    }
    Ok(match missing {
        None => Comparison::Redundant,
        Some(_) if !overlaps => Comparison::Disjoint,
        Some(zxid) if has_more || current.is_some() => Comparison::Diverged(zxid),
        Some(zxid) => Comparison::Longer(zxid),
    })
}

/// The intact records of all log files in a directory, oldest first.
struct Records {
    directory: PathBuf,
    /// The files that have not been opened yet, newest first.
    files: Vec<Zxid>,
    open: Option<(PathBuf, BufReader<fs::File>)>,
}

impl Records {
    fn open(directory: &Path) -> Result<Self> {
        let mut files =
            Vec::from_iter(names(directory)?.iter().filter_map(|it| segment::zxid_of(it)));
        files.sort_unstable_by(|one, other| other.cmp(one));
        Ok(Self { directory: directory.to_owned(), files, open: None })
    }

    fn next(&mut self) -> Result<Option<(Zxid, Vec<u8>)>> {
        loop {
            if let Some((path, file)) = &mut self.open {
                match read_record(file) {
                    Ok(Some(record)) => return Ok(Some(record)),
                    Err(source) if source.kind() != io::ErrorKind::UnexpectedEof => {
                        return Err(Error::Io { op: "read", path: path.clone(), source });
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            let Some(first) = self.files.pop() else { return Ok(None) };
            let path = self.directory.join(segment::name(first));
            let fail = |source| Error::Io { op: "read", path: path.clone(), source };
            let mut file = BufReader::new(fs::File::open(&path).map_err(fail)?);
            file.seek_relative(HEADER_BYTES.cast_signed()).map_err(fail)?;
            self.open = Some((path, file));
        }
    }
}

fn read_record(file: &mut BufReader<fs::File>) -> io::Result<Option<(Zxid, Vec<u8>)>> {
    let mut head = [0; RECORD_HEAD_BYTES as usize];
    file.read_exact(&mut head)?;
    let RecordHead::Length(length) = segment::parse_head(&head) else { return Ok(None) };
    // Do not allocate `length` bytes up front, because the length may be damaged.
    let mut payload = Vec::new();
    file.by_ref().take(length as u64).read_to_end(&mut payload)?;
    let mut trailer = [0];
    file.read_exact(&mut trailer)?;
    Ok(segment::check_record(&head, &payload, trailer[0]).ok().map(|zxid| (zxid, payload)))
}

/// Returns the names of the regular files in a directory. A missing directory has none.
pub(crate) fn names(directory: &Path) -> Result<Vec<String>> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    let fail = |source| Error::Io { op: "list", path: directory.to_owned(), source };
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        names.extend(entry.file_name().into_string().ok().filter(|_| entry.path().is_file()));
    }
    Ok(names)
}
