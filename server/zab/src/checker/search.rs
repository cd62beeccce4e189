//! The depth-first search, and the replay of a path that it has found.

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::bounds::Bounds;
use super::fingerprint::{SplitMix, fingerprint};
use super::properties::Violation;
use super::tables::Tables;
use super::world::{Action, World};

/// Paths have up to a few hundred actions. A path of this length probably never ends.
const PATH_LENGTH_MAX: usize = 1_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Violation(Violation),
    /// The search reached its limit of states, or [`PATH_LENGTH_MAX`].
    Unfinished,
}

/// What a complete search has reached.
#[derive(Debug, Default)]
pub(super) struct Reached {
    pub(super) states: usize,
    /// The most transactions that were committed on one path.
    pub(super) commits: u32,
    /// The most epochs that were established on one path.
    pub(super) epochs: u32,
}

#[derive(Default)]
struct Search {
    tables: Tables,
    seen: HashSet<u64, BuildHasherDefault<SplitMix>>,
    states_max: usize,
    reached: Reached,
    path: Vec<Action>,
    /// The possible actions of all states on the path.
    actions: Vec<Action>,
}

/// Visits every state within the bounds. A failure comes with the trace that leads to it.
pub(super) fn search(bounds: Bounds, states_max: usize) -> Result<Reached, (Failure, String)> {
    let mut search = Search { states_max, ..Search::default() };
    let start = World::new(&mut search.tables, bounds).map_err(Failure::Violation);
    match start.and_then(|world| search.visit(&world)) {
        Ok(()) => Ok(search.reached),
        Err(failure) => {
            let names: Vec<_> = search.path.iter().map(name).collect();
            Err((failure, names.join(" ")))
        }
    }
}

impl Search {
    fn visit(&mut self, world: &World) -> Result<(), Failure> {
        if !self.seen.insert(fingerprint(world)) {
            return Ok(());
        }
        let reached = &mut self.reached;
        reached.states += 1;
        reached.commits = reached.commits.max(world.observed.committed.0.count_ones());
        reached.epochs = reached.epochs.max(world.observed.epochs.count_ones());
        if reached.states > self.states_max || self.path.len() > PATH_LENGTH_MAX {
            return Err(Failure::Unfinished);
        }
        let first = self.actions.len();
        world.list_actions(&self.tables, &mut self.actions);
        for index in first..self.actions.len() {
            let action = self.actions[index];
            let mut next = *world;
            self.path.push(action);
            next.apply(&mut self.tables, action).map_err(Failure::Violation)?;
            self.visit(&next)?;
            self.path.pop();
        }
        self.actions.truncate(first);
        Ok(())
    }
}

fn name(action: &Action) -> String {
    format!("{action:?}").replace(' ', "")
}

/// Performs the actions of a trace, and prints them with the inputs and outputs of the servers.
pub(super) fn replay(bounds: Bounds, trace: &str) -> Result<(), Violation> {
    let tables = &mut Tables::default();
    let mut world = World::new(tables, bounds)?;
    tables.context.is_replay = true;
    for word in trace.split_whitespace() {
        println!("{word}");
        let mut actions = Vec::new();
        world.list_actions(tables, &mut actions);
        let action = actions.into_iter().find(|action| name(action) == word);
        world.apply(tables, action.expect("the trace has only possible actions"))?;
    }
    Ok(())
}
