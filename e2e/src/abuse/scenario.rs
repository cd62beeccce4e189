//! The definition of an abuse scenario, and the ensemble that it targets.

use std::net::SocketAddr;
use std::pin::Pin;

use anyhow::Result;

use super::tally::Tally;

/// One way in which a client can misbehave.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// A one-line description of the client's behaviour.
    pub summary: &'static str,
    /// One or two sentences on why this is hard for a server.
    pub description: &'static str,
    /// Which of the two abuse tests runs the scenario.
    pub length: Length,
    /// Runs the scenario. An error names an expectation that the servers did not meet.
    pub run: fn(Target) -> ScenarioFuture,
}

/// A running scenario. It yields the responses that the abusive client received.
pub type ScenarioFuture = Pin<Box<dyn Future<Output = Result<Tally>>>>;

/// The duration class of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// Takes seconds.
    Short,
    /// Takes up to minutes, so its test is ignored by default.
    Long,
}

/// The addresses of the ensemble under test.
#[derive(Clone, Debug)]
pub struct Target {
    /// The client address of the server that led when the scenario started.
    pub leader: SocketAddr,
    /// The client addresses of the followers.
    pub followers: Vec<SocketAddr>,
    /// The leader's HTTP address.
    pub http: SocketAddr,
}

impl Target {
    /// Returns the client addresses of all servers, the leader first.
    pub fn servers(&self) -> impl Iterator<Item = SocketAddr> {
        [self.leader].into_iter().chain(self.followers.iter().copied())
    }
}
