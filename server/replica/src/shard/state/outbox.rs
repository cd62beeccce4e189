//! The inputs for the core and the lists of connections that the shard's caller collects.

use std::collections::BTreeMap;
use std::mem::{replace, take};

use crate::io::Input;
use crate::request::{ConnectionId, SessionId};
use crate::shard::connection::Connection;

type Connections = BTreeMap<ConnectionId, Box<Connection>>;

/// A connection is in each list at most once, because it has a flag for each.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    for_core: Vec<Input>,
    woken: Vec<ConnectionId>,
    /// Connections that were active since the last report to the core.
    touched: Vec<ConnectionId>,
    /// The sessions that were active without a required login, and whether they have logged in
    /// since. They are reported even if their connections have closed.
    logins: BTreeMap<SessionId, bool>,
}

impl Outbox {
    pub(crate) fn send(&mut self, input: Input) {
        self.for_core.push(input);
    }

    pub(crate) fn take_for_core(&mut self) -> Vec<Input> {
        if self.for_core.is_empty() {
            return Vec::new();
        }
        // Preallocate, because consecutive batches usually have a similar size.
        let next = Vec::with_capacity(self.for_core.len());
        replace(&mut self.for_core, next)
    }

    pub(crate) fn wake(&mut self, connection: &mut Connection) {
        if !replace(&mut connection.woken, true) {
            self.woken.push(connection.id);
        }
    }

    pub(crate) fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    pub(crate) fn take_woken(&mut self, connections: &mut Connections) -> Vec<ConnectionId> {
        for id in &self.woken {
            if let Some(connection) = connections.get_mut(id) {
                connection.woken = false;
            }
        }
        take(&mut self.woken)
    }

    pub(crate) fn touch(&mut self, connection: &mut Connection) {
        if connection.session.is_some() && !replace(&mut connection.touched, true) {
            self.touched.push(connection.id);
        }
    }

    /// Reports a connection that lacks a required login, or that has just logged in. A login stays
    /// in the report when its session reconnects, because the leader must restart its deadline.
    pub(crate) fn touch_with_login_state(&mut self, connection: &Connection) {
        if let Some(session) = connection.session {
            *self.logins.entry(session).or_default() |= connection.is_admitted;
        }
    }

    pub(crate) fn take_touched(&mut self, connections: &mut Connections) -> Option<Input> {
        let mut sessions = Vec::with_capacity(self.touched.len());
        for id in self.touched.drain(..) {
            if let Some(connection) = connections.get_mut(&id) {
                connection.touched = false;
                sessions.extend(connection.session);
            }
        }
        let mut without_login = Vec::new();
        for (session, is_admitted) in take(&mut self.logins) {
            let list = if is_admitted { &mut sessions } else { &mut without_login };
            list.push(session);
        }
        let is_empty = sessions.is_empty() && without_login.is_empty();
        (!is_empty).then_some(Input::Touched { sessions, without_login })
    }

    /// Forgets the active connections. The caller must close all connections.
    pub(crate) fn clear_touched(&mut self) {
        self.touched.clear();
        self.logins.clear();
    }
}
