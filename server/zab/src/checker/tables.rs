//! Numbers the distinct states of a server, and remembers the result of each event in each of them.
//! The core then runs once for each such pair, however many states of the ensemble contain it.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::fingerprint::Map;
use super::member::{Context, Event, Member, Summary};
use super::properties::Violation;

pub(super) type MemberId = u32;

/// The result of an event on one server.
#[derive(Clone)]
pub(super) struct Outcome {
    /// The server's state after the event.
    pub(super) member: MemberId,
    /// The position of the event's effects in [`Context::effects`].
    pub(super) effects: Range<usize>,
}

#[derive(Default)]
pub(super) struct Tables {
    pub(super) context: Context,
    pub(super) summaries: Vec<Summary>,
    #[expect(clippy::vec_box, reason = "a member is large, and the vector may be half empty")]
    members: Vec<Box<Member>>,
    ids: Map<u64, MemberId>,
    results: Map<(MemberId, Event), Outcome>,
}

impl Tables {
    pub(super) fn id(&mut self, member: Box<Member>) -> MemberId {
        *self.ids.entry(member.fingerprint()).or_insert_with(|| {
            self.summaries.push(member.summary());
            self.members.push(member);
            self.members.len() as MemberId - 1
        })
    }

    /// Runs an event on the state `id`, unless its result is known.
    pub(super) fn handle(&mut self, id: MemberId, event: Event) -> Result<Outcome, Violation> {
        if !self.context.is_replay
            && let Some(known) = self.results.get(&(id, event))
        {
            return Ok(known.clone());
        }
        let mut member = self.members[id as usize].clone();
        let first = self.context.effects.len();
        let run = AssertUnwindSafe(|| member.handle(event, &mut self.context));
        catch_unwind(run).map_err(|panic| {
            let literal = panic.downcast_ref::<&str>().map(|it| it.to_string());
            Violation::Assertion(literal.or(panic.downcast_ref().cloned()).unwrap_or_default())
        })?;
        let result =
            Outcome { member: self.id(member), effects: first..self.context.effects.len() };
        self.results.insert((id, event), result.clone());
        Ok(result)
    }
}
