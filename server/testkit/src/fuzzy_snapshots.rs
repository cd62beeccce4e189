//! Checks the loading of snapshots that Apache ZooKeeper wrote while its tree changed.
//!
//! `e2e/clients/java/FuzzySnapshots.java` prints a sequence of cases. Each has the fields of
//! [`Case`] in their order, with a length of four bytes before each file and each text.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use jute::{Decode as _, Reader};
use store::{Dir, Options, Store};
use tree::{DataTree, path};

use crate::disk::CrashDisk;

/// The releases whose snapshots or transactions differ in what a replay can know.
pub const RELEASES: [&str; 4] = ["3.4.14", "3.5.10", "3.6.4", "3.10.0"];

/// A snapshot with its log, and the trees that ZooKeeper had.
#[derive(Clone, Debug)]
pub struct Case {
    /// The seed of the random transactions.
    pub seed: i64,
    snapshot_zxid: i64,
    snapshot: Vec<u8>,
    log: Vec<u8>,
    /// The tree of the server that wrote the files, in the form of [`print`].
    live: String,
    /// The tree that ZooKeeper loads from the files. It is empty if ZooKeeper refuses them.
    loaded_by_java: String,
    /// The zxids of the session closes that do not list their ephemeral znodes.
    unlisted_closes: String,
}

/// How a loaded tree compares with the live one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The trees are equal.
    Equal,
    /// A `pzxid` lacks a session close, and ZooKeeper loads the same `pzxid`.
    PzxidAsInJava,
}

impl Case {
    /// Decodes the output of the Java program.
    ///
    /// # Errors
    /// If it is incomplete.
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<Self>> {
        let mut reader = Reader::new(bytes);
        let mut cases = Vec::new();
        while !reader.rest().is_empty() {
            cases.push(Self {
                seed: i64::decode(&mut reader)?,
                snapshot_zxid: i64::decode(&mut reader)?,
                snapshot: <&[u8]>::decode(&mut reader)?.to_owned(),
                log: <&[u8]>::decode(&mut reader)?.to_owned(),
                live: <&str>::decode(&mut reader)?.to_owned(),
                loaded_by_java: <&str>::decode(&mut reader)?.to_owned(),
                unlisted_closes: <&str>::decode(&mut reader)?.to_owned(),
            });
        }
        Ok(cases)
    }

    /// Returns the cases of one of the [`RELEASES`] that are recorded in the repository.
    ///
    /// # Errors
    /// If there is no such recording.
    pub fn recorded(release: &str) -> Result<Vec<Self>> {
        let name = format!("../store/testdata/fuzzy-snapshots/{release}.gz");
        let file = std::fs::File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join(name))?;
        let mut bytes = Vec::new();
        std::io::copy(&mut flate2::read::GzDecoder::new(file), &mut bytes)?;
        Self::decode_all(&bytes)
    }

    fn snapshot_name(&self) -> String {
        format!("snapshot.{:x}", self.snapshot_zxid)
    }

    /// Writes the files into the `version-2` of `data_dir`.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn write(&self, data_dir: &Path) -> Result<()> {
        let directory = data_dir.join("version-2");
        std::fs::create_dir_all(&directory)?;
        std::fs::write(directory.join(self.snapshot_name()), &self.snapshot)?;
        Ok(std::fs::write(directory.join("log.1"), &self.log)?)
    }

    /// Returns the tree that a start loads from the files.
    ///
    /// # Errors
    /// If the start refuses the files, or finds another digest than the log has.
    pub fn load(&self) -> Result<DataTree> {
        let disk = CrashDisk::default();
        disk.put(Dir::Data, &self.snapshot_name(), &self.snapshot);
        disk.put(Dir::Log, "log.1", &self.log);
        let (_, recovered) = Store::open(Arc::new(disk), Options::default())?;
        ensure!(!recovered.report.digest_differs, "the digest differs");
        Ok(recovered.tree)
    }

    /// Whether ZooKeeper itself loads the live tree.
    #[must_use]
    pub fn is_loaded_exactly_by_java(&self) -> bool {
        self.loaded_by_java == self.live
    }

    /// Compares the loaded tree with the live one.
    ///
    /// Before release 3.6, a session close does not list its znodes. If the snapshot lacks such a
    /// znode, but has its parent from before the close, no file shows that the parent has changed.
    ///
    /// # Errors
    /// If the trees differ in anything else.
    pub fn check(&self) -> Result<Outcome> {
        let loaded = print(&self.load()?);
        let is_as_long = loaded.lines().count() == self.live.lines().count();
        ensure!(is_as_long, "loaded:\n{loaded}live:\n{}", self.live);
        let mut outcome = Outcome::Equal;
        for (loaded, live) in loaded.lines().zip(self.live.lines()).filter(|(a, b)| a != b) {
            ensure!(self.is_unknowable(loaded, live), "loaded {loaded}\nlive   {live}");
            outcome = Outcome::PzxidAsInJava;
        }
        Ok(outcome)
    }

    /// Whether a znode lacks only the `pzxid` of an unlisted close, and has the one that ZooKeeper
    /// loads.
    fn is_unknowable(&self, loaded: &str, live: &str) -> bool {
        let (fields, pzxid) = loaded.rsplit_once(' ').unwrap_or_default();
        let (live_fields, live_pzxid) = live.rsplit_once(' ').unwrap_or_default();
        let path = fields.split(' ').next();
        let in_java = self.loaded_by_java.lines().find(|line| line.split(' ').next() == path);
        fields == live_fields
            && self.unlisted_closes.split(' ').any(|zxid| zxid == live_pzxid)
            && in_java.and_then(|line| line.rsplit(' ').next()) == Some(pzxid)
    }
}

/// Prints the sessions, and a line for each znode, as the Java program does.
fn print(tree: &DataTree) -> String {
    let sessions = Vec::from_iter(tree.sessions().map(|(id, _)| id));
    let mut text = format!("sessions {sessions:?}\n");
    print_subtree(tree, path::ROOT, &mut text);
    text
}

fn print_subtree(tree: &DataTree, path: &str, text: &mut String) {
    let Some(node) = tree.get(path).filter(|_| path != path::CONFIG) else { return };
    let data = node.data().map_or("null".into(), String::from_utf8_lossy);
    let _ = write!(text, "{path} {data} ");
    for entry in tree.acl(node).to_wire() {
        let _ = write!(text, "{}:{}:{},", entry.id.scheme, entry.id.id, entry.perms);
    }
    let stat = node.persisted();
    let _ = writeln!(
        text,
        " {} {} {} {} {} {} {} {} {}",
        stat.czxid,
        stat.mzxid,
        stat.ctime_ms,
        stat.mtime_ms,
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.ephemeral_owner,
        stat.pzxid
    );
    for name in BTreeSet::from_iter(node.children().map(|name| name.to_string())) {
        print_subtree(tree, &format!("{}/{name}", path.trim_end_matches('/')), text);
    }
}
