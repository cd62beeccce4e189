//! Reads the znodes of one side, from a running ensemble or from a server's files.

use std::collections::VecDeque;
use std::path::Path;

use ::backup::error::Error as BackupError;
use ::backup::restore::{self, EnsembleMember, Volumes};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use client::{Error, ErrorCode, OwnedAcl};
use futures::future::try_join;
use tree::{ChildNames, DataTree};

use super::options::Source;
use super::znode::{Found, Znode};
use crate::backup::failure::convert;
use crate::console::Console;
use crate::data::path;
use crate::data::walk::{self, VisitedZnode, Walk};
use crate::exit::Code;
use crate::files::format;
use crate::request_error::Explain as _;
use crate::session::{self, Session};

pub(super) struct Side {
    /// `left` or `right`.
    name: &'static str,
    tree: Tree,
}

enum Tree {
    Running(Session),
    Files(Files),
}

/// The tree that a server would start with.
struct Files {
    tree: Box<DataTree>,
    chroot: String,
}

impl Side {
    pub(super) async fn open(
        name: &'static str,
        source: Source,
        console: &Console,
    ) -> Result<Self> {
        let tree = match source {
            Source::Ensemble(endpoint, settings) => {
                let opened = Session::open(&endpoint, settings, console).await;
                opened.map(|(session, _)| Tree::Running(session))
            }
            Source::Files { directory, log_directory, chroot } => {
                let tree = load(name, &directory, log_directory.as_deref(), console);
                tree.map(|tree| Tree::Files(Files { tree: Box::new(tree), chroot }))
            }
        };
        Ok(Self { name, tree: tree.with_context(|| format!("{name} side"))? })
    }

    pub(super) async fn close(&self) {
        if let Tree::Running(session) = &self.tree {
            session.close().await;
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.tree, Tree::Running(_))
    }

    /// Waits until the server has every write that its leader has committed.
    pub(super) async fn sync(&self) -> Result<()> {
        let Tree::Running(session) = &self.tree else { return Ok(()) };
        // A server in read-only mode has no leader.
        if session.client.is_read_only() {
            return Ok(());
        }
        self.named(session.sync().await.explain("sync", "/"))
    }

    pub(super) async fn read(&self, path: &str) -> Result<Found> {
        match &self.tree {
            Tree::Files(files) => Ok(files.get(path).map_or(Found::Absent, |it| files.copy(it))),
            Tree::Running(session) => {
                let read = try_join(session.acl(path), session.data(path)).await;
                let is_verifier = session.contains_verifier(path);
                let znode =
                    read.map(|((acl, _), (data, stat))| Znode { data, acl, stat, is_verifier });
                self.named(found(znode, path))
            }
        }
    }

    fn named<T>(&self, result: Result<T>) -> Result<T> {
        result.with_context(|| format!("{} side", self.name))
    }
}

/// Fails for an error that concerns more than this znode.
fn found(result: client::Result<Znode>, path: &str) -> Result<Found> {
    match result {
        Err(Error::Zookeeper(ErrorCode::NoNode)) => Ok(Found::Absent),
        Err(Error::Zookeeper(ErrorCode::NoAuth)) => Ok(Found::Denied),
        result => result.explain("read", path).map(Found::Znode),
    }
}

/// Takes the files of any member, even with a wrong digest, because those are the ones to examine.
fn load(name: &str, root: &Path, log_root: Option<&Path>, console: &Console) -> Result<DataTree> {
    if root.is_file() {
        let problem = format!("{} is a file. Name the server's dataDir", root.display());
        return Err(Code::Usage.error(problem));
    }
    let volumes = Volumes { root, log_root, path: None, log_path: None };
    let state = restore::read_server(&volumes, EnsembleMember::Accept).map_err(|error| {
        match error {
        // Such a message can name the options of `zab restore`.
        BackupError::NotRestorable(problem) if root.exists() => Code::NotFound.error(format!(
            "{problem}\nWith `zab diff`, give a copy of one dataDir as the side, and a separate \
             dataLogDir in --{name}-log-dir"
        )),
        error => convert(error),
    }
    })?;
    let zxid = format::id(state.tree.last_zxid());
    console.note(format_args!("{} ends at zxid {zxid}.", state.directory.display()));
    if state.digest_mismatch.is_some() {
        console.warn(format_args!("the {name} tree differs from the digest in its own files"));
    }
    Ok(state.tree)
}

impl Files {
    fn get(&self, path: &str) -> Option<tree::Znode<'_>> {
        self.tree.get(&session::absolute(&self.chroot, path))
    }

    fn copy(&self, node: tree::Znode<'_>) -> Found {
        Found::Znode(Znode {
            data: node.data().map(Bytes::copy_from_slice),
            acl: self.tree.acl(node).to_wire().iter().map(OwnedAcl::from).collect(),
            stat: node.stat(),
            is_verifier: session::is_verifier(&node.path()),
        })
    }
}

/// Reads a subtree depth-first and in name order.
pub(super) struct Reader<'a> {
    side: &'a Side,
    position: Position<'a>,
    /// The next znodes.
    ready: VecDeque<(String, Found)>,
}

enum Position<'a> {
    Running(RunningWalk<'a>),
    Files(FilesWalk<'a>),
}

impl<'a> Reader<'a> {
    pub(super) fn new(side: &'a Side, root: &str, has_system_znodes: bool) -> Self {
        let position = match &side.tree {
            Tree::Running(session) => {
                let walk = Walk::new(session, root).with_acls();
                let walk = if has_system_znodes { walk } else { walk.without_system_znodes() };
                Position::Running(RunningWalk { session, walk, listed: Vec::new() })
            }
            Tree::Files(files) => {
                let root = Some(root.to_owned());
                Position::Files(FilesWalk { files, root, has_system_znodes, stack: Vec::new() })
            }
        };
        Self { side, position, ready: VecDeque::new() }
    }

    /// Reads more znodes if none is ready.
    pub(super) async fn fill(&mut self) -> Result<()> {
        if self.ready.is_empty() {
            self.ready.extend(self.side.named(match &mut self.position {
                Position::Running(walk) => walk.session.naming_chroot(walk.next()).await,
                Position::Files(walk) => walk.next().map(Vec::from_iter),
            })?);
        }
        Ok(())
    }

    /// Returns the path of the next znode. After [`Self::fill`], `None` is the end.
    pub(super) fn peek(&self) -> Option<&str> {
        self.ready.front().map(|(path, _)| path.as_str())
    }

    /// Takes the next znode if it has this path.
    pub(super) fn take(&mut self, path: &str) -> Found {
        let next = self.ready.pop_front_if(|(next, _)| next == path);
        next.map_or(Found::Absent, |(_, found)| found)
    }
}

struct RunningWalk<'a> {
    session: &'a Session,
    walk: Walk<'a>,
    /// The znodes whose data is still to be read.
    listed: Vec<VisitedZnode>,
}

impl RunningWalk<'_> {
    async fn next(&mut self) -> Result<Vec<(String, Found)>> {
        if self.listed.is_empty() {
            self.listed = self.walk.next().await?.unwrap_or_default();
        }
        let session = self.session;
        let read = async |VisitedZnode { path, stat, acl, .. }| {
            let data = match stat {
                Ok(_) => session.data(&path).await,
                Err(error) => Err(error),
            };
            let is_verifier = session.contains_verifier(&path);
            let znode = data.map(|(data, stat)| Znode { data, acl, stat, is_verifier });
            found(znode, &path).map(|found| (path, found))
        };
        let batch = self.listed.drain(..walk::batch_length(&self.listed));
        walk::join_batch(batch.map(read)).await.into_iter().collect()
    }
}

struct FilesWalk<'a> {
    files: &'a Files,
    /// The root, until it has been read.
    root: Option<String>,
    has_system_znodes: bool,
    /// The ancestors of the next znode, each with its remaining children.
    stack: Vec<(String, ChildNames)>,
}

impl FilesWalk<'_> {
    fn next(&mut self) -> Result<Option<(String, Found)>> {
        let Some(path) = self.root.take().or_else(|| self.next_child()) else { return Ok(None) };
        let node = self.files.get(&path).ok_or(Error::Zookeeper(ErrorCode::NoNode));
        let node = node.explain("read", &path)?;
        self.stack.push((path.clone(), node.children()));
        Ok(Some((path, self.files.copy(node))))
    }

    fn next_child(&mut self) -> Option<String> {
        loop {
            let (parent, names) = self.stack.last_mut()?;
            let Some(name) = names.next() else {
                self.stack.pop();
                continue;
            };
            let path = path::join(parent, &name);
            let is_system = self.files.chroot.is_empty() && path == tree::path::ZOOKEEPER;
            if self.has_system_znodes || !is_system {
                return Some(path);
            }
        }
    }
}
