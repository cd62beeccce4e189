//! Checks every object of an archive, in bounded memory.

use store::formats::scan_snapshot;
use tree::snapshot::EntryReader;

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::manifest::Backup;
use crate::restore::{Reader, decode};

/// The result of checking an archive.
#[derive(Debug)]
pub struct Verification {
    /// The archive without its damaged objects. Its ranges are the restorable ones.
    pub intact: Catalog,
    /// A sentence for each damaged or missing object, which starts with its location.
    pub problems: Vec<String>,
    /// The number of transactions in the intact log segments.
    pub transactions: u64,
}

/// Reads all objects of `catalog`. `progress` gets the bytes that are read.
///
/// # Errors
/// If the store fails. Damage is a result, not an error.
pub fn verify(reader: &Reader, catalog: &Catalog, progress: &dyn Fn(u64)) -> Result<Verification> {
    let missing = catalog.missing().into_iter().map(|missing| missing.to_string());
    let problems = catalog.backup_problems().into_iter().chain(missing).collect();
    let mut found = Verification { intact: catalog.clone(), problems, transactions: 0 };
    let mut vanished = Vec::new();
    let mut record = |found: &mut Verification, error: Error| {
        match &error {
            Error::Missing { location } => vanished.push(location.clone()),
            Error::Damaged { location, .. } => {
                reader.exclude(&mut found.intact, location);
                found.problems.push(error.to_string());
            }
            _ => return Err(error),
        }
        Ok(())
    };
    for backup in &catalog.backups {
        check_backup(reader, backup, progress).or_else(|error| record(&mut found, error))?;
    }
    for (segment, transactions) in reader.segments(&catalog.segments) {
        let decoded = transactions.and_then(|transactions| {
            transactions.iter().try_for_each(|it| decode(reader, segment, &it.1).map(|_| ()))?;
            Ok(transactions)
        });
        let errors = match decoded {
            Ok(transactions) => {
                found.transactions += transactions.len() as u64;
                let check = |backup| reader.check_history(backup, segment, &transactions).err();
                found.intact.backups.iter().filter_map(check).collect()
            }
            Err(error) => vec![error],
        };
        errors.into_iter().try_for_each(|error| record(&mut found, error))?;
        progress(segment.object.bytes);
    }
    if !vanished.is_empty() {
        // An archiver may have pruned them during the check. A new listing tells that from a loss.
        let current = reader.reload(catalog)?;
        let missing = current.missing().into_iter().map(|missing| missing.to_string());
        for problem in current.backup_problems().into_iter().chain(missing) {
            if !found.problems.contains(&problem) {
                found.problems.push(problem);
            }
        }
        for location in vanished {
            reader.exclude(&mut found.intact, &location);
        }
    }
    Ok(found)
}

fn check_backup(reader: &Reader, backup: &Backup, progress: &dyn Fn(u64)) -> Result<()> {
    let mut entries = EntryReader::default();
    let zxid = reader.snapshot(&backup.snapshot, progress, |input| {
        scan_snapshot(input, |chunk| entries.feed(chunk, |_| Ok(())))
    })?;
    reader.check_zxid(backup, zxid)
}
