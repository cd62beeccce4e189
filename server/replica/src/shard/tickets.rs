//! Room for long requests, from their first byte until they are answered.
//!
//! Every connection may always have one request on its way, and half of one in its buffer. Were
//! each a megabyte, a thousand connections would take a gigabyte, and more than a link to the
//! leader holds. So no more of a long frame is read than a short one has until its connection has a
//! ticket. Frames of very different lengths have different tickets, for which addresses take turns:
//! a crowd makes those wait least who are not like it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::address_line::{AddressLine, Applicant};
use super::figures::Limits;
use crate::request::ConnectionId;

/// Of each class, its longest frame as a multiple of the longest that needs no ticket; and its room
/// as a multiple of what may be on its way.
const CLASSES: [(usize, usize); 3] = [(4, 1), (16, 1), (usize::MAX, 2)];

/// Where a connection stands with its ticket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Ticket {
    #[default]
    None,
    /// Nothing is read of it until it has one.
    Awaited,
    /// Its frame is coming.
    Held(Arrival),
    /// Its frame was taken.
    Used {
        /// The ticket goes back when so many more of its requests are answered.
        requests: usize,
        /// Looks at which these waited for its client to read, and others for the ticket.
        deaf_looks: usize,
    },
}

/// How fast a frame comes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrival {
    /// What has come of it.
    pub(super) bytes: usize,
    /// The same so many looks ago, during which others have waited.
    pub(super) bytes_before: usize,
    pub(super) looks: usize,
}

#[derive(Debug, Default)]
struct Class {
    /// Bytes of the frames that have tickets.
    bytes: usize,
    /// With the bytes of their frames.
    waiting: AddressLine<usize>,
}

/// A ticket that was given.
#[derive(Clone, Copy, Debug)]
struct Given {
    address: IpAddr,
    class: usize,
    /// Of its frame.
    bytes: usize,
    /// At which it has lingered while others waited.
    looks: usize,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    classes: [Class; CLASSES.len()],
    given: BTreeMap<ConnectionId, Given>,
    /// Whether any has come back since [`next`](Self::next) found nobody.
    has_news: bool,
}

fn class_of(bytes: usize, limits: &Limits) -> usize {
    let fits =
        |(times, _): &(usize, usize)| bytes <= limits.short_frame_bytes.saturating_mul(*times);
    CLASSES.iter().position(fits).expect("the last class takes all")
}

impl Tickets {
    fn has_room(&self, class: usize, limits: &Limits) -> bool {
        self.classes[class].bytes < (CLASSES[class].1 * limits.pending_of_all.bytes).max(1)
    }

    fn give(&mut self, (connection, address): Applicant, class: usize, bytes: usize) {
        self.classes[class].bytes += bytes;
        self.given.insert(connection, Given { address, class, bytes, looks: 0 });
    }

    /// Gives a connection a ticket for a frame at once, in place of the one it has, if nobody has
    /// to wait for that.
    pub(super) fn try_take(&mut self, applicant: Applicant, bytes: usize, limits: &Limits) -> bool {
        let class = class_of(bytes, limits);
        let is_free = self.classes[class].waiting.is_empty() && self.has_room(class, limits);
        if is_free {
            self.give_back(applicant.0);
            self.give(applicant, class, bytes);
        }
        is_free
    }

    /// Lets a connection wait that has none.
    pub(super) fn wait(&mut self, applicant: Applicant, bytes: usize, limits: &Limits) {
        self.classes[class_of(bytes, limits)].waiting.join(applicant, bytes);
    }

    /// A connection waits no more.
    pub(super) fn leave(&mut self, connection: ConnectionId) {
        for class in &mut self.classes {
            class.waiting.leave(connection);
        }
    }

    /// Takes the ticket of a connection back, if it has one.
    pub(super) fn give_back(&mut self, connection: ConnectionId) {
        if let Some(Given { class, bytes, .. }) = self.given.remove(&connection) {
            self.classes[class].bytes -= bytes;
            self.has_news = true;
        }
    }

    /// Gives a ticket to the next that there is room for.
    #[inline]
    pub(super) fn next(&mut self, limits: &Limits) -> Option<ConnectionId> {
        if !self.has_news {
            return None;
        }
        for class in 0..CLASSES.len() {
            if self.has_room(class, limits)
                && let Some((applicant, bytes)) = self.classes[class].waiting.next()
            {
                self.give(applicant, class, bytes);
                return Some(applicant.0);
            }
        }
        self.has_news = false;
        None
    }

    /// Those whose tickets others wait for, with the bytes of their frames.
    pub(super) fn wanted(&self) -> Vec<(ConnectionId, usize)> {
        let wanted = self.given.iter().filter(|(_, it)| !self.classes[it.class].waiting.is_empty());
        wanted.map(|(connection, it)| (*connection, it.bytes)).collect()
    }

    /// Counts a look at one of these that lingers.
    pub(super) fn count_look(&mut self, connection: ConnectionId) {
        self.given.entry(connection).and_modify(|it| it.looks += 1);
    }

    /// Finds one that `lingers` after so many looks and whose address has several tickets, while an
    /// address waits that has none of that class. That one is first now; the caller ends the other.
    pub(super) fn make_way(
        &mut self,
        lingers: impl Fn(ConnectionId, usize) -> bool,
    ) -> Option<ConnectionId> {
        let Self { classes, given, .. } = self;
        let mut wanted = classes.iter_mut().enumerate().filter(|(_, it)| !it.waiting.is_empty());
        wanted.find_map(|(class, Class { waiting, .. })| {
            let mut tickets = given.iter().filter(|(_, it)| it.class == class);
            let mut counts = BTreeMap::<_, usize>::new();
            tickets.clone().for_each(|(_, it)| *counts.entry(it.address).or_default() += 1);
            let (connection, _) =
                tickets.find(|(id, it)| counts[&it.address] > 1 && lingers(**id, it.looks))?;
            waiting.put_first(|address| !counts.contains_key(&address)).then_some(*connection)
        })
    }
}
