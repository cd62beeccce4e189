//! Keeps the session open, and the Stats of the znodes on the screen current.
//!
//! The page asks every second, but a znode is read again only after its watch has fired or
//! [`REFRESH`] has passed. The watches fire once, so a busy znode costs one read per second.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use client::{Error, ErrorCode, Event, Events, Watch, WatcherType};
use futures::future::{join_all, try_join_all};
use jute::OpCode;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, timeout};

use crate::console::Console;
use crate::data::stat_text;
use crate::endpoint::Endpoint;
use crate::exit::Code;
use crate::request_error::Explain as _;
use crate::session::Session;

/// No watch reports a new ACL or a change deep in a subtree, so those show after this time. A znode
/// that no page has asked for in this time loses its watches.
const REFRESH: Duration = Duration::from_secs(5);

/// How often the session and the watches are checked. The client usually reconnects sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A znode on the screen.
struct Shown {
    row: Value,
    /// `None` after a change.
    read_at: Option<Instant>,
    asked_at: Instant,
    /// Another number tells the page that the znode has lost its watches in the meantime.
    watch_id: u64,
}

pub(super) struct Live {
    session: RefCell<Session>,
    /// Whether the session's server is zab-server. `None` while there is no connection.
    is_zab: Cell<Option<bool>>,
    session_id: Cell<i64>,
    /// Why the last attempt to open a session failed.
    problem: RefCell<Option<String>>,
    shown: RefCell<BTreeMap<String, Shown>>,
    /// How often the unused watches have been removed.
    removals: Cell<u64>,
}

impl Live {
    pub(super) fn new(session: Session) -> Self {
        let (is_zab, session_id, problem, shown, removals) = Default::default();
        Self { session: RefCell::new(session), is_zab, session_id, problem, shown, removals }
    }

    pub(super) fn session(&self) -> Session {
        self.session.borrow().clone()
    }

    /// Whether the server is zab-server. Fails while there is no connection.
    fn is_zab(&self) -> Result<bool> {
        let problem = || self.problem.borrow().clone().unwrap_or("no server is connected".into());
        self.is_zab.get().ok_or_else(|| Code::Unavailable.error(problem()))
    }

    /// Apache ZooKeeper 3.4 cannot remove a watch, so it gets none. Its changes show after
    /// [`REFRESH`].
    pub(super) fn watch(&self) -> Watch {
        let can_remove = !self.session.borrow().unimplemented.contains(&OpCode::RemoveWatches);
        if can_remove { Watch::Set } else { Watch::No }
    }

    /// Returns the Stat and the size of the subtree for each path, or why there is none.
    pub(super) async fn rows(&self, paths: &[String]) -> Result<Value> {
        let is_zab = self.is_zab()?;
        let session = format!("{:#x}", self.session_id.get());
        let rows = try_join_all(paths.iter().map(|path| self.row(path, is_zab))).await?;
        Ok(json!({"rows": rows, "isZab": is_zab, "session": session}))
    }

    async fn row(&self, path: &str, is_zab: bool) -> Result<Value> {
        // The address bar can name anything.
        if !tree::path::is_valid(path) {
            return Ok(json!({"problem": "invalid"}));
        }
        let (session, now) = (self.session(), Instant::now());
        {
            let mut shown = self.shown.borrow_mut();
            let watch_id = self.removals.get();
            let new = Shown { row: Value::Null, read_at: None, asked_at: now, watch_id };
            let shown = shown.entry(path.to_owned()).or_insert(new);
            shown.asked_at = now;
            if !shown.row.is_null() && shown.read_at.is_some_and(|at| now - at < REFRESH) {
                return Ok(shown.row.clone());
            }
            // Setting the time before the read lets an event during the read clear it again.
            (shown.row, shown.read_at) = (Value::Null, Some(now));
        }
        let mut row = match session.client.exists(&session.absolute(path), self.watch()).await {
            Ok(None) => json!({"problem": "missing"}),
            Err(Error::Zookeeper(ErrorCode::NoAuth)) => json!({"problem": "denied"}),
            result => {
                let stat = result.explain("read", path)?.unwrap_or_default();
                let descendants = match stat.num_children {
                    0 => Some(0),
                    _ if is_zab => session.descendants(path).await.ok(),
                    // Apache ZooKeeper would scan its whole tree.
                    _ => None,
                };
                json!({"stat": stat_text::json(&stat), "descendants": descendants})
            }
        };
        if let Some(shown) = self.shown.borrow_mut().get_mut(path) {
            row["watchId"] = shown.watch_id.into();
            shown.row = row.clone();
        }
        Ok(row)
    }

    /// Makes the next request read `path` again, and its ancestors, whose counts include it.
    pub(super) fn invalidate(&self, path: &str) {
        let mut shown = self.shown.borrow_mut();
        for path in std::iter::once(path).chain(tree::path::ancestors(path)) {
            if let Some(shown) = shown.get_mut(path) {
                shown.read_at = None;
            }
        }
    }

    /// Handles the session's events, and never returns.
    pub(super) async fn maintain(
        &self,
        mut events: Events,
        endpoint: &Endpoint,
        console: &Console,
    ) {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(event) = events.recv() => match event {
                    Event::Watch { path, .. } => self.invalidate(self.session().relative(&path)),
                    Event::Connected { server, session_id } => {
                        let summary = client::server_summary(&server, endpoint.tls.as_ref());
                        let answer = timeout(REFRESH, summary).await;
                        let version = answer.ok().and_then(Result::ok).unwrap_or_default();
                        self.session.borrow_mut().unimplemented = unimplemented(&version);
                        self.shown.borrow_mut().values_mut().for_each(|it| it.read_at = None);
                        self.problem.take();
                        self.session_id.set(session_id);
                        self.is_zab.set(Some(version.contains("zab")));
                    }
                    Event::Disconnected | Event::Expired => self.is_zab.set(None),
                },
                _ = checks.tick() => match self.is_zab.get() {
                    Some(_) => self.remove_unused_watches().await,
                    None => events = self.reopen(endpoint, console).await.unwrap_or(events),
                },
            }
        }
    }

    async fn remove_unused_watches(&self) {
        let session = self.session();
        let is_unused = |_: &String, it: &mut Shown| it.asked_at.elapsed() > REFRESH;
        let unused = Vec::from_iter(self.shown.borrow_mut().extract_if(.., is_unused));
        if self.watch() == Watch::No {
            return;
        }
        self.removals.update(|count| count + 1);
        let paths = Vec::from_iter(unused.iter().map(|(path, _)| session.absolute(path)));
        // A watch that has fired is gone already, which is an error that does not matter.
        join_all(paths.iter().map(|it| session.client.remove_watches(it, WatcherType::Any))).await;
    }

    /// Replaces the session, which owns no znodes. The old one cannot be resumed if it has expired,
    /// or if the server has restarted with older data.
    async fn reopen(&self, endpoint: &Endpoint, console: &Console) -> Option<Events> {
        let opened = Session::open(endpoint, self.session().settings, console).await;
        let opened = opened.map_err(|error| self.problem.replace(Some(format!("{error:#}"))));
        let (session, events) = opened.ok()?;
        let old = self.session.replace(session);
        tokio::task::spawn_local(async move { old.close().await });
        Some(events)
    }
}

/// Returns the page's requests that this release lacks. Sending one would end the connection.
fn unimplemented(version: &str) -> &'static [OpCode] {
    let release = version.strip_prefix("Zookeeper version: 3.").and_then(|it| it.split_once('.'));
    match release {
        Some(("4", _)) => &[OpCode::WhoAmI, OpCode::GetAllChildrenNumber, OpCode::RemoveWatches],
        Some(("5", _)) => &[OpCode::WhoAmI, OpCode::GetAllChildrenNumber],
        Some(("6", _)) => &[OpCode::WhoAmI],
        _ => &[],
    }
}
