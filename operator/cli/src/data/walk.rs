//! Visits a subtree depth-first and in name order, with many reads in flight.
//!
//! The walk holds the names of the children of the current znode's ancestors, and reads at most
//! [`AHEAD_MAX`] znodes ahead for each level.

use anyhow::Result;
use client::{Error, ErrorCode, OwnedAcl, Stat};
use futures::future::join_all;
use tokio::task::coop::unconstrained;

use super::path;
use crate::console::{Console, Progress};
use crate::exit::{Cause, Code};
use crate::names::Names;
use crate::request_error::{self, Explain};
use crate::session::{Session, UNIMPLEMENTED};

/// The number of znodes in flight. It hides the latency of a forwarded port, and stays below the
/// 1000 outstanding requests at which Apache ZooKeeper throttles all clients.
pub(crate) const WINDOW: usize = 256;

/// The most znodes that one step examines. Those that wait for the children of an earlier one have
/// been read already, and must leave room for a whole window.
const AHEAD_MAX: usize = 4 * WINDOW;

/// The most futures that `join_all` polls in place. For more, it allocates a task for each.
const JOINED_IN_PLACE: usize = 30;

/// The data in flight at one time. It bounds the memory of both the command and the server.
pub(crate) const BATCH_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub(crate) struct VisitedZnode {
    pub(crate) path: String,
    /// The distance from the walk's root.
    pub(crate) depth: usize,
    /// Whether this is the last child of its parent.
    pub(crate) is_last: bool,
    /// The Stat, or why the znode could not be read. Its children are then not visited.
    pub(crate) stat: client::Result<Stat>,
    /// The ACL, if the walk is [`Walk::with_acls`] and the znode could be read.
    pub(crate) acl: Vec<OwnedAcl>,
}

enum Pending {
    Unread(VisitedZnode),
    Read(VisitedZnode),
    Children { parent: String, depth: usize, names: Names },
}

impl Pending {
    fn unread(path: String, depth: usize, is_last: bool) -> Self {
        let stat = Err(Error::ConnectionLoss);
        Self::Unread(VisitedZnode { path, depth, is_last, stat, acl: Vec::new() })
    }
}

pub(crate) struct Walk<'a> {
    session: &'a Session,
    depth_max: usize,
    has_system_znodes: bool,
    has_acls: bool,
    /// The remaining znodes that are known so far. The next one is last.
    stack: Vec<Pending>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(session: &'a Session, root: &str) -> Self {
        let stack = vec![Pending::unread(root.to_owned(), 0, true)];
        Self { session, depth_max: usize::MAX, has_system_znodes: true, has_acls: false, stack }
    }

    pub(crate) fn with_depth(self, depth_max: Option<usize>) -> Self {
        Self { depth_max: depth_max.unwrap_or(usize::MAX), ..self }
    }

    /// Leaves out `/zookeeper`, unless the walk starts there.
    pub(crate) fn without_system_znodes(self) -> Self {
        Self { has_system_znodes: false, ..self }
    }

    /// Also reads the ACLs. That costs no request for a leaf, which is then not listed.
    pub(crate) fn with_acls(self) -> Self {
        Self { has_acls: true, ..self }
    }

    /// Returns the next znodes, parents first. It fails if the root cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<VisitedZnode>>> {
        let mut window = self.take_window();
        let unread = window.iter_mut().filter_map(|pending| match pending {
            Pending::Unread(entry) => Some(entry),
            Pending::Read(_) | Pending::Children { .. } => None,
        });
        let mut children = join_batch(unread.map(|entry| self.read(entry))).await;
        while let Some(pending) = window.pop() {
            let Pending::Unread(entry) = pending else {
                self.stack.push(pending);
                continue;
            };
            if entry.depth == 0 {
                entry.stat.clone().explain("read", &entry.path)?;
            }
            if let Some(names) = children.pop().filter(|names| !names.is_empty()) {
                let (parent, depth) = (entry.path.clone(), entry.depth + 1);
                self.stack.push(Pending::Children { parent, depth, names });
            }
            self.stack.push(Pending::Read(entry));
        }
        let mut entries = Vec::with_capacity(WINDOW);
        let is_read = |pending: &mut Pending| matches!(pending, Pending::Read(_));
        while let Some(Pending::Read(entry)) = self.stack.pop_if(is_read) {
            entries.push(entry);
        }
        Ok((!entries.is_empty()).then_some(entries))
    }

    /// Removes the next znodes, until a window of them is unread.
    fn take_window(&mut self) -> Vec<Pending> {
        let (mut window, mut unread) = (Vec::with_capacity(AHEAD_MAX), 0);
        while unread < WINDOW
            && window.len() < AHEAD_MAX
            && let Some(pending) = self.pop()
        {
            unread += usize::from(matches!(pending, Pending::Unread(_)));
            window.push(pending);
        }
        window
    }

    fn pop(&mut self) -> Option<Pending> {
        let Some(Pending::Children { parent, depth, names }) = self.stack.last_mut() else {
            return self.stack.pop();
        };
        let path = path::join(parent, names.pop_first().expect("an empty list is removed"));
        let (depth, is_last) = (*depth, names.is_empty());
        if is_last {
            self.stack.pop();
        }
        Some(Pending::unread(path, depth, is_last))
    }

    /// Completes `entry`, and returns the children to visit.
    async fn read(&self, entry: &mut VisitedZnode) -> Names {
        let mut names = Names::default();
        entry.stat = self.read_parts(entry, &mut names).await;
        names
    }

    async fn read_parts(
        &self,
        entry: &mut VisitedZnode,
        names: &mut Names,
    ) -> client::Result<Stat> {
        let path = &entry.path;
        if self.has_acls {
            let (acl, stat) = self.session.acl(path).await?;
            entry.acl = acl;
            if stat.num_children == 0 {
                return Ok(stat);
            }
        }
        if entry.depth >= self.depth_max {
            return self.session.stat(path).await;
        }
        let (found, stat) = self.session.names(path).await?;
        *names = found;
        if !self.has_system_znodes && self.session.on_server(path) == tree::path::ROOT {
            names.remove(path::name(tree::path::ZOOKEEPER));
        }
        Ok(stat)
    }
}

/// Like `join_all`, at a fraction of its cost for a window of requests.
pub(crate) async fn join_batch<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut futures = futures.into_iter().peekable();
    let mut groups = Vec::new();
    while futures.peek().is_some() {
        groups.push(join_all(futures.by_ref().take(JOINED_IN_PLACE)));
    }
    // tokio would end each poll after 128 responses.
    unconstrained(join_all(groups)).await.into_iter().flatten().collect()
}

/// Returns how many of `entries` to read the data of together: at least one.
pub(crate) fn batch_length(entries: &[VisitedZnode]) -> usize {
    let mut bytes = 0;
    let fits = |entry: &&VisitedZnode| {
        let fits = bytes < BATCH_BYTES;
        bytes += entry.stat.as_ref().map_or(0, |stat| stat.data_length.unsigned_abs() as usize);
        fits
    };
    entries.iter().take(WINDOW).take_while(fits).count()
}

/// Counts and reports the znodes that a recursive command had to leave out.
pub(crate) struct Skipped<'a> {
    console: &'a Console,
    vanished: u64,
    failed: u64,
    first_warning: String,
    cause: Option<Cause>,
    /// Whether the first failure is a znode with children that the walk has not seen.
    pub(crate) has_new_children: bool,
}

impl<'a> Skipped<'a> {
    pub(crate) fn new(console: &'a Console) -> Self {
        Self {
            console,
            vanished: 0,
            failed: 0,
            first_warning: String::new(),
            cause: None,
            has_new_children: false,
        }
    }

    /// Returns `None` for a failure that concerns only this znode, and an error for any other.
    pub(crate) fn tolerate<T>(
        &mut self,
        result: client::Result<T>,
        action: &str,
        path: &str,
    ) -> Result<Option<T>> {
        match result {
            Err(Error::Zookeeper(ErrorCode::NoNode)) => self.vanished += 1,
            Err(
                error @ Error::Zookeeper(
                    ErrorCode::NoAuth | ErrorCode::NotEmpty | ErrorCode::BadVersion,
                ),
            ) => {
                self.has_new_children |=
                    self.failed == 0 && error == Error::Zookeeper(ErrorCode::NotEmpty);
                self.add(&request_error::describe(&error, action, path));
                self.remember(Cause::request(error, action, path));
            }
            other => return other.explain(action, path).map(Some),
        }
        Ok(None)
    }

    /// Keeps the failure that zkCli would report: the first read, at which it stops, or else the
    /// last write, which is the closest to the root.
    pub(crate) fn remember(&mut self, cause: Cause) {
        if !matches!(self.cause, Some(Cause::Request { is_read: true, .. })) {
            self.cause = Some(cause);
        }
    }

    pub(crate) fn add(&mut self, warning: &str) {
        if self.failed == 0 {
            warning.clone_into(&mut self.first_warning);
        }
        self.failed += 1;
        self.console.warn(warning);
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed
    }

    /// Fails if the result is incomplete. A znode that another client has deleted is no failure.
    pub(crate) fn finish(self) -> Result<()> {
        self.finish_with(|znodes, _| {
            format!("the result is incomplete: see the warnings for {znodes}")
        })
    }

    /// Like [`Self::finish`]. `describe` gets the number of failed znodes, and the first warning.
    pub(crate) fn finish_with(self, describe: impl FnOnce(&str, &str) -> String) -> Result<()> {
        if self.vanished > 0 {
            let vanished = path::znodes(self.vanished);
            self.console.warn(format_args!("{vanished} vanished while the command ran"));
        }
        match self.failed {
            0 => Ok(()),
            count => {
                let message = describe(&path::znodes(count), &self.first_warning);
                Err(Code::Incomplete.error_with(message, self.cause))
            }
        }
    }
}

/// Returns the size of a subtree, for a question. It walks the subtree if the server cannot count.
pub(crate) async fn count(session: &Session, root: &str) -> Result<u64> {
    if let Progress::Items(total) = progress(session, root).await? {
        return Ok(total);
    }
    let mut walk = Walk::new(session, root);
    let mut total = 0;
    while let Some(entries) = walk.next().await? {
        total += entries.len() as u64;
    }
    Ok(total)
}

/// Returns what the progress bar of a walk counts. It fails if the root does not exist.
pub(crate) async fn progress(session: &Session, root: &str) -> Result<Progress> {
    let progress = match session.descendants(root).await {
        Err(UNIMPLEMENTED) => session.stat(root).await.map(|_| Progress::Counter),
        counted => counted.map(|below| Progress::Items(below + 1)),
    };
    progress.explain("read", root)
}
