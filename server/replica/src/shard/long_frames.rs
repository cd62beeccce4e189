//! Connections and their [tickets](super::tickets) for long frames: who waits, who goes on, and who
//! has kept one for too long.

use tree::DataTree;

use super::Shard;
use super::books::Books;
use super::connection::{Connection, State};
use super::figures::{Fault, Limits, Load};
use super::pending::{Answerer, Pending};
use super::tickets::{Arrival, Ticket};
use crate::request::ConnectionId;

/// Looks that make a tick.
const TICK_LOOKS: usize = 4;

/// While others wait for its ticket, a frame has to come in so many ticks, and evenly.
const ARRIVAL_TICKS: usize = 8;

/// So many make way for other addresses at one look; each is searched among all.
const MAKING_WAY_MAX: usize = 8;

impl Shard {
    /// Lets those go on for whom a ticket has come back.
    #[inline]
    pub(super) fn hand_out_tickets(&mut self) {
        let Self { books, connections, .. } = self;
        while let Some(connection) = books.tickets.next(&books.limits) {
            let it = connections.get_mut(&connection).expect("who is gone has left the line");
            it.ticket = Ticket::Held(Arrival::default());
            books.wake(it);
        }
    }

    /// Closes those whose tickets others wait for in vain. To be called four times per tick.
    pub fn look_at_long_frames(&mut self, tree: &DataTree) {
        let Self { books, connections, .. } = self;
        // Then nobody is listened to.
        if !books.may_read(tree) {
            return;
        }
        for (connection, frame_bytes) in books.tickets.wanted() {
            let Some(it) = connections.get_mut(&connection) else { continue };
            if lingers(it, &books.limits, books.load) {
                books.tickets.count_look(connection);
            }
            if books.keeps_ticket_in_vain(it, frame_bytes) {
                books.counters.long_frames_closed += 1;
                books.close(it);
            }
        }
        self.hand_out_tickets();
        for _ in 0..MAKING_WAY_MAX {
            let Some(connection) = self.next_to_make_way() else { return };
            self.books.counters.long_frames_closed += 1;
            self.close(connection);
            self.hand_out_tickets();
        }
    }

    /// One address could take all tickets, and keep each for as long as is allowed.
    fn next_to_make_way(&mut self) -> Option<ConnectionId> {
        let Books { tickets, limits, load, .. } = &mut self.books;
        tickets.make_way(|connection, looks| {
            let it = self.connections.get(&connection);
            looks > TICK_LOOKS && it.is_some_and(|it| lingers(it, limits, *load))
        })
    }
}

/// Whether it keeps a ticket for something else than the core.
fn lingers(it: &Connection, limits: &Limits, all: Load) -> bool {
    match it.ticket {
        Ticket::Held(_) => !it.is_held_back(limits, all),
        Ticket::Used { .. } => is_read_in_pieces(it),
        Ticket::None | Ticket::Awaited => false,
    }
}

fn is_read_in_pieces(it: &Connection) -> bool {
    matches!(it.pending.first(), Some(Pending::Read { answerer: Answerer::Pieces, .. }))
}

/// Counts a look at a frame of so many bytes.
fn is_too_slow(arrival: &mut Arrival, frame_bytes: usize) -> bool {
    arrival.looks += 1;
    if arrival.looks <= TICK_LOOKS {
        return false;
    }
    let Arrival { bytes, bytes_before, .. } = *arrival;
    *arrival = Arrival { bytes, bytes_before: bytes, looks: 1 };
    bytes - bytes_before < frame_bytes / ARRIVAL_TICKS
}

impl Books {
    /// Whether a long frame may come, of which a connection has so many bytes.
    ///
    /// # Errors
    /// When it would be a handshake.
    pub(super) fn admit(
        &mut self,
        it: &mut Connection,
        frame_bytes: usize,
        bytes: usize,
    ) -> Result<bool, Fault> {
        if it.state == State::Fresh {
            return Err(Fault(format!("frame length {frame_bytes}: expected a handshake")));
        }
        self.return_used_ticket(it);
        match &mut it.ticket {
            Ticket::Held(arrival) => arrival.bytes = bytes,
            ticket if self.tickets.try_take((it.id, it.address), frame_bytes, &self.limits) => {
                *ticket = Ticket::Held(Arrival { bytes, ..Arrival::default() });
            }
            Ticket::Used { .. } => it.pending.hold_back(),
            ticket => {
                self.tickets.wait((it.id, it.address), frame_bytes, &self.limits);
                *ticket = Ticket::Awaited;
            }
        }
        Ok(matches!(it.ticket, Ticket::Held(_)))
    }

    /// Takes a ticket back whose frame is answered. One that is read in pieces is still kept.
    #[inline]
    pub(super) fn return_used_ticket(&mut self, it: &mut Connection) {
        if matches!(it.ticket, Ticket::Used { requests: 0, .. }) && !is_read_in_pieces(it) {
            self.return_ticket(it);
        }
    }

    /// Counts a look at a connection whose ticket others wait for.
    fn keeps_ticket_in_vain(&self, it: &mut Connection, frame_bytes: usize) -> bool {
        let is_deaf = it.has_more_to_say() && !it.output.is_empty();
        let is_own_fault = is_deaf || !it.is_held_back(&self.limits, self.load);
        match &mut it.ticket {
            Ticket::Held(arrival) => is_own_fault && is_too_slow(arrival, frame_bytes),
            Ticket::Used { deaf_looks, .. } => {
                *deaf_looks += usize::from(is_deaf);
                *deaf_looks > TICK_LOOKS
            }
            Ticket::None | Ticket::Awaited => false,
        }
    }
}
