//! What telling watchers may cost while others wait for it.
//!
//! A change costs as much as there are watches that it meets, and one transaction may be a hundred
//! thousand changes. Mostly writers just wait for that. But nobody reads at a shard that is amid a
//! transaction or behind the tree, and at a server that is behind with applying all writes wait:
//! if that lasts, sessions end, and a leader loses its majority. So each such *spell* has a bound,
//! and beyond it those watchers are sent away that have taken more than their part.

use crate::io::Pace;

/// The time since a shard last could read, and its core kept up.
#[derive(Debug, Default)]
pub(super) struct Spell {
    /// Counts the spells.
    number: u64,
    /// Of all connections: see [`Limits::spell_effort`](super::Limits::spell_effort).
    effort: usize,
    /// Those that have taken any of it.
    takers: usize,
    /// What the core has last said of itself.
    pub(super) core: Pace,
}

/// What a connection has taken of a spell.
#[derive(Debug, Default)]
pub(super) struct Part {
    spell: u64,
    effort: usize,
}

impl Spell {
    pub(super) fn effort(&self) -> usize {
        self.effort
    }

    /// Whether there is something to forget as soon as the shard can read.
    pub(super) fn may_end(&self) -> bool {
        self.effort > 0 && self.core == Pace::KeepsUp
    }

    /// Begins the next one.
    pub(super) fn end(&mut self) {
        self.number += 1;
        (self.effort, self.takers) = (0, 0);
    }

    /// Counts what an event has cost. False when all have taken more than `effort_max`, and this
    /// one more than an equal part of that among those who took any; and for everybody at twice as
    /// much, which it comes to when those that were closed come back for a new part.
    pub(super) fn bear(&mut self, part: &mut Part, effort: usize, effort_max: usize) -> bool {
        if part.spell != self.number {
            *part = Part { spell: self.number, effort: 0 };
        }
        self.takers += usize::from(part.effort == 0);
        part.effort += effort;
        self.effort += effort;
        self.effort <= effort_max
            || (part.effort <= effort_max / self.takers && self.effort - effort_max <= effort_max)
    }
}
