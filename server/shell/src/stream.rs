//! One client connection between its socket and its shard, a turn at a time.
//!
//! A turn takes in what has come, and gives out what there is to say. A client that does not read
//! is not read either; and however much there is to do for one, others have their turn in between.

use bytes::BytesMut;
use jute::request::RequestHeader;
use jute::{Decode as _, OpCode, Reader};
use replica::ConnectionId;
use replica::shard::{Fault, Load, Micros, Received, Standing, stands_for_many};

use crate::shard_driver::ShardDriver;

/// Bytes that are written in one turn, and a piece more: well under a millisecond.
const TURN_BYTES: usize = 512 * 1024;

/// Room that an idle connection keeps. What was longer once gives its memory back.
const KEPT_BYTES: usize = 64 * 1024;

/// Requests that take a third of a millisecond, if each is as costly as can be.
const LITTLE: Load = Load { requests: 8, bytes: 1024 };

/// What a connection waits for after a turn. Whatever it is, it may also be woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// For nothing: it has another turn when others had theirs.
    Turn,
    /// More from its client.
    Input,
    /// Room in its socket.
    Room,
    /// The core's word, and nothing else: nothing more is read until then.
    Word,
    /// It ends.
    End,
}

/// See the module.
#[derive(Debug)]
pub struct Stream {
    connection: ConnectionId,
    /// What has come and is not taken yet. The caller adds to it when the turn says so.
    pub input: BytesMut,
    /// The most bytes that it had since its memory was given back.
    most_input: usize,
    received: Received,
    /// Whether the last turn has left output with the shard.
    has_output: bool,
}

impl Stream {
    /// The stream of a connection that was opened; `first` was read already.
    #[must_use]
    pub fn new(connection: ConnectionId, first: BytesMut) -> Self {
        Self { connection, input: first, most_input: 0, received: Received::All, has_output: false }
    }

    /// The connection.
    #[must_use]
    pub fn connection(&self) -> ConnectionId {
        self.connection
    }

    /// Whether a turn begins with [`Stream::take_in`].
    #[must_use]
    pub fn has_input(&self) -> bool {
        !self.has_output && (!self.input.is_empty() || self.received != Received::All)
    }

    /// Whether what a turn would take in is sure to cost little: a few short requests, none of
    /// which stands for many.
    #[must_use]
    pub fn asks_for_little(&self) -> bool {
        if self.has_output {
            return true;
        }
        let mut input = &self.input[..];
        for _ in 0..=LITTLE.requests {
            let Ok(Some(frame)) = jute::frame::peek(input, LITTLE.bytes) else {
                return self.input.len() <= LITTLE.bytes;
            };
            let header = RequestHeader::decode(&mut Reader::new(frame));
            let op = header.ok().and_then(|header| OpCode::from_code(header.op));
            if op.is_some_and(stands_for_many) {
                return false;
            }
            input = &input[4 + frame.len()..];
        }
        false
    }

    /// Whether there is more to take in at once. How much of it fits into a turn is for whoever has
    /// a clock: what a request costs shows only then.
    #[must_use]
    pub fn has_more_input(&self) -> bool {
        self.received == Received::Some
    }

    /// The first half of a turn, if there is input: a piece of it, or several. Then the caller
    /// tells the core what the shard has for it.
    ///
    /// # Errors
    /// As [`ShardDriver::receive`].
    pub fn take_in(&mut self, now: Micros, driver: &mut ShardDriver) -> Result<(), Fault> {
        self.most_input = self.most_input.max(self.input.len());
        self.received = driver.receive(now, self.connection, &mut self.input)?;
        // What is split off a buffer leaves all of its memory with the rest.
        if self.most_input > KEPT_BYTES && self.input.len() <= KEPT_BYTES {
            (self.input, self.most_input) = (BytesMut::from(&self.input[..]), 0);
        }
        Ok(())
    }

    /// The second half. `write` says how many bytes the socket has taken, 0 when it is full. What
    /// the connection waits for then, and how it stands.
    ///
    /// # Errors
    /// Those of `write`.
    pub fn give_out<E>(
        &mut self,
        driver: &mut ShardDriver,
        mut write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(Next, Standing), E> {
        driver.served(self.connection);
        let mut written = 0;
        let standing = driver.give_out(self.connection, |bytes| {
            let taken = if written < TURN_BYTES { write(bytes)? } else { 0 };
            written += taken;
            Ok(taken)
        })?;
        if std::mem::replace(&mut self.has_output, standing.has_output) && written > 0 {
            driver.touch(self.connection);
        }
        let next = match standing {
            Standing { has_output: true, .. } if written < TURN_BYTES => Next::Room,
            Standing { has_output: true, .. } => Next::Turn,
            Standing { is_closing: true, .. } => Next::End,
            Standing { has_more_to_say: true, .. } => self.again(),
            Standing { may_receive: false, .. } => Next::Word,
            _ if self.received == Received::All => Next::Input,
            _ => self.again(),
        };
        Ok((next, standing))
    }

    fn again(&mut self) -> Next {
        self.received = Received::Some;
        Next::Turn
    }
}
