//! Shows an administrator which client does what: it returns the samples of requests, and surveys
//! the watches and the ephemeral znodes of the connections.
//!
//! The submodules describe requests to the sampler, and keep the position of a survey.

mod sampling;
pub(super) mod survey_cursor;

use tree::DataTree;
use zab::Zxid;

use self::survey_cursor::SurveyCursor;
use super::Shard;
use super::connection::{Connection, ConnectionState, watcher};
use super::io::Micros;
use super::state::ShardState;
use super::state::notices::{LastContact, Notice};
use super::state::samples::{Caller, Sample, Subject};
use crate::reads::KeeperUse;
use crate::request::SessionId;

/// The connections, watches and znodes in one page of a survey, which takes about 1 ms.
const PAGE_STEPS: usize = 4096;

impl Shard {
    /// Returns the samples of the requests after `since`, and the time from which they are
    /// complete.
    #[must_use]
    pub fn request_samples(&self, since: Micros) -> (Vec<Sample>, Micros) {
        self.state.sampler.after(since)
    }

    /// Returns samples of one page of the watches and the ephemeral znodes of this shard's
    /// connections, and the start of the next page unless this is the last.
    #[must_use]
    pub fn survey(
        &self,
        tree: &DataTree,
        mut cursor: SurveyCursor,
    ) -> (Vec<Sample>, Option<SurveyCursor>) {
        let (mut samples, mut steps, watches) = (Vec::new(), 0, &self.state.watches);
        for (id, connection) in self.connections.range(cursor.connection..) {
            if std::mem::replace(&mut cursor.connection, *id) != *id {
                (cursor.watch_position, cursor.ephemeral) = (0, None);
            }
            steps += 1;
            for (position, kind, path) in watches.watches_from(watcher(*id), cursor.watch_position)
            {
                // The watches on one path share their position, so they belong on one page.
                if steps >= PAGE_STEPS && position >= cursor.watch_position {
                    return (samples, Some(cursor));
                }
                (cursor.watch_position, steps) = (position + 1, steps + 1);
                let weight = cursor.watches.count(|| watches.watch_count());
                samples.extend(
                    weight.map(|it| Sample::new(connection, Subject::Watch(kind), path, it)),
                );
            }
            let Some(SessionId(session)) = connection.session else { continue };
            while steps < PAGE_STEPS
                && let Some(path) =
                    tree.next_ephemeral(session, cursor.ephemeral.as_deref().unwrap_or(""))
            {
                (cursor.ephemeral, steps) = (Some(path.clone()), steps + 1);
                let weight = cursor.ephemerals.count(|| tree.ephemeral_count());
                samples
                    .extend(weight.map(|it| Sample::new(connection, Subject::Ephemeral, path, it)));
            }
            if steps >= PAGE_STEPS {
                return (samples, Some(cursor));
            }
        }
        (samples, None)
    }

    /// Returns the notices since the last call. With `takes_outliers`, they include the slowest
    /// request and the largest response since the last such call.
    pub fn take_notices(&mut self, now: Micros, takes_outliers: bool) -> Vec<Notice> {
        let ShardState { notices, sampler, .. } = &mut self.state;
        let mut taken = std::mem::take(&mut notices.waiting);
        if takes_outliers {
            notices.forget_moved(now);
            taken.extend(sampler.slowest.take().map(Notice::Slow));
            taken.extend(sampler.largest.take().map(Notice::Large));
        }
        taken
    }

    /// Returns the clients of those `sessions` that are connected to this shard.
    #[must_use]
    pub fn callers(&self, sessions: &[SessionId]) -> Vec<Caller> {
        let connection = |session| self.connections.get(self.sessions.get(session)?);
        sessions.iter().filter_map(connection).map(|it| Caller::of(it)).collect()
    }

    /// Makes the next write of each connection report its client again.
    pub fn forget_writers(&mut self) {
        self.connections.values_mut().for_each(|connection| connection.is_known_writer = false);
    }

    /// Returns the number of connections whose clients never resume a session, as ClickHouse
    /// without a proxy.
    #[must_use]
    pub fn unmovable_connections(&self) -> usize {
        self.connections.values().filter(|it| !self.state.is_movable(it)).count()
    }

    /// Closes `count` connections, so that their clients move to other servers. It prefers the
    /// oldest of those that wait for no response. Clients that never resume a session come last,
    /// and only if it `may_end_sessions`. A proxy first gets its last responses. Returns how many
    /// it has closed.
    pub fn shed(&mut self, count: usize, may_end_sessions: bool) -> usize {
        let is_movable = |connection: &Connection| self.state.is_movable(connection);
        let ready = self.connections.values_mut().filter(|it| it.state == ConnectionState::Ready);
        let ready = ready.filter(|it| !self.state.proxies.shed.contains(&it.id));
        let mut chosen = Vec::from_iter(ready.filter(|it| may_end_sessions || is_movable(it)));
        chosen.sort_by_key(|connection| (!is_movable(connection), !connection.pending.is_empty()));
        chosen.truncate(count);
        for connection in &mut chosen {
            if self.state.proxies.connections.contains(&connection.id) {
                self.state.proxies.shed.insert(connection.id);
                connection.pending.block_until_empty();
                self.state.close_if_drained(connection);
            } else {
                self.state.close(connection);
            }
        }
        chosen.len()
    }

    /// Reports the client of an expired session, if its last connection was to this shard.
    pub(super) fn on_expired(&mut self, session: SessionId) {
        let connected = self.sessions.get(&session).and_then(|id| self.connections.get(id));
        let contact = connected.filter(|it| !it.has_closed_session()).map(|it| LastContact::of(it));
        let ShardState { notices, now, core, .. } = &mut self.state;
        if let Some(contact) = contact.or(notices.forget(session)) {
            notices.on_expired(*now, contact, Zxid(core.last_processed().0 - 1));
        }
    }
}

impl ShardState {
    /// Whether the session outlives its connection. A proxy resumes even that of ClickHouse.
    fn is_movable(&self, connection: &Connection) -> bool {
        connection.keeper == KeeperUse::None || self.proxies.connections.contains(&connection.id)
    }

    /// Reports the client behind a write, unless it was reported with its current users.
    #[inline]
    pub(super) fn note_writer(&mut self, tree: &DataTree, connection: &mut Connection) {
        if !connection.is_known_writer {
            let (caller, after) = (Caller::of(connection), Zxid(tree.last_zxid()));
            connection.is_known_writer = self.notices.push(Notice::Writer { caller, after });
        }
    }
}
