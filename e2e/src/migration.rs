//! From Apache ZooKeeper's servers to ours and back, while clients write: what it costs them,
//! beside a rolling restart of Apache ZooKeeper by itself.

use std::fmt;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use client::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::background::Background;
use crate::changing::{Change, Changing, SUPER};
use crate::clients::Clients;
use crate::ensemble::Ensemble;
use crate::server::Kind::{self, Java, Zab};
use crate::server::PATIENCE;
use crate::wait::wait_briefly_for;
use crate::workload::{self, Outcome, Plan};

/// A way to migrate, or what it is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Java's servers are restarted one by one and stay Java's.
    RollingRestart,
    /// Each server is replaced by one of the other kind on its own data directory.
    InPlace,
    /// Servers of the other kind join, and the old ones leave.
    ByJoining,
}

impl Form {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::RollingRestart, Self::InPlace, Self::ByJoining];

    /// What it is, in words.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::RollingRestart => "Apache ZooKeeper restarted one by one",
            Self::InPlace => "in place: to this server and back",
            Self::ByJoining => "by joining and leaving: to this server and back",
        }
    }

    /// Does it, while clients write and remember.
    ///
    /// # Errors
    /// When a server does not do its part, or trees differ at the end.
    pub fn play(self) -> Result<Report> {
        let outcome = match self {
            Self::RollingRestart => in_place("migration-restart", &[Java, Java]),
            Self::InPlace => in_place("migration-in-place", &[Zab, Java]),
            Self::ByJoining => by_joining(),
        };
        outcome.map(|outcome| Report { form: self, outcome })
    }
}

/// What became of it.
#[derive(Clone, Debug)]
pub struct Report {
    /// How it was done.
    pub form: Form,
    /// What the clients say.
    pub outcome: Outcome,
}

impl Report {
    /// Makes sure that nobody lost anything.
    ///
    /// # Errors
    /// What was lost.
    pub fn ensure_nothing_lost(&self) -> Result<()> {
        let Outcome { acknowledged, lost, sessions_lost, refused, .. } = self.outcome;
        ensure!(acknowledged > 0, "nothing was written");
        let is_whole = (lost, sessions_lost, refused) == (0, 0, 0);
        ensure!(is_whole, "{}: {:?}", self.form.name(), self.outcome);
        Ok(())
    }
}

/// A row of the table whose head is [`HEAD`].
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { acknowledged, lost, sessions_lost, .. } = self.outcome;
        let Outcome { longest_gap_ms, longest_session_gap_ms, duration_ms, .. } = self.outcome;
        let seconds = duration_ms / 1000;
        write!(
            f,
            "| {} | {acknowledged} | {lost} | {sessions_lost} | {longest_gap_ms} | \
             {longest_session_gap_ms} | {seconds} |",
            self.form.name()
        )
    }
}

/// The head of a table of reports.
pub const HEAD: &str = "| | writes acknowledged | writes lost | sessions lost | longest time \
                        without a write, ms | longest wait of a session, ms | seconds |\n\
                        |---|---|---|---|---|---|---|";

/// Clients that write.
struct Writers {
    background: Background,
    stop: watch::Sender<bool>,
    running: JoinHandle<Result<Outcome>>,
}

impl Writers {
    fn start(servers: String) -> Result<Self> {
        let background = Background::new()?;
        let (stop, stopped) = watch::channel(false);
        let plan = Plan {
            servers,
            root: "/written".to_owned(),
            sessions: 5,
            writes_per_second: 20,
            session_timeout_ms: 10_000,
        };
        let running = background.runtime().spawn(workload::run(plan, stopped));
        Ok(Self { background, stop, running })
    }

    fn finish(self) -> Result<Outcome> {
        self.stop.send_replace(true);
        self.background.runtime().block_on(self.running).context("the writers ended")?
    }
}

/// Three servers of Java's, each restarted once as each of these kinds, the leader last.
fn in_place(name: &str, kinds: &[Kind]) -> Result<Outcome> {
    let mut all = Ensemble::new(name, &[Java; 3])?;
    let ids: Vec<u8> = all.ids().collect();
    for id in &ids {
        all.start(*id)?;
    }
    all.wait_until_new_leader(&ids)?;
    let writers = Writers::start(all.addresses(&ids))?;
    for kind in kinds {
        let leader = all.wait_until_new_leader(&ids)?;
        let mut order = ids.clone();
        order.sort_by_key(|id| *id == leader);
        for id in order {
            let start = Instant::now();
            all.terminate(id)?;
            all.start_as(id, *kind)?;
            all.wait_until_new_leader(&ids)?;
            eprintln!("{name}: server {id} is {kind:?} after {} ms", start.elapsed().as_millis());
        }
    }
    let outcome = writers.finish()?;
    all.wait_until_level(&ids)?;
    all.ensure_same_tree(&Clients::new()?, &ids)?;
    Ok(outcome)
}

/// Three servers of Java's; three of ours join and those leave; three more of Java's join, and ours
/// leave.
fn by_joining() -> Result<Outcome> {
    let name = "migration-by-joining";
    let kinds = [[Java; 3], [Zab; 3], [Java; 3]].concat();
    let (clients, mut all) = (Clients::new()?, Changing::new(name, &kinds)?);
    let generations = [[1, 2, 3], [4, 5, 6], [7, 8, 9]];
    let founders = generations[0];
    for id in founders {
        all.start(id, &founders)?;
    }
    all.wait_for_leader(&founders)?;
    let everywhere = all.addresses(&generations.concat());
    let writers = Writers::start(everywhere.clone())?;
    let (admin, _events) = clients.connect(&everywhere)?;
    clients.wait(admin.add_auth("digest", SUPER))?;
    let mut members = founders.to_vec();
    for (old, new) in generations.iter().zip(&generations[1..]) {
        for id in new {
            let known = [&members[..], &[*id]].concat();
            all.start(*id, &known)?;
            all.wait_for_mode(*id, "follower")?;
            members.push(*id);
            let line = all.line(*id, "participant");
            let change = Change { joining: Some(&line), ..Change::NONE };
            change_members(&clients, &admin, &all, change, &members)?;
            eprintln!("{name}: server {id} has joined");
        }
        for id in old {
            members.retain(|member| member != id);
            let leaving = id.to_string();
            let change = Change { leaving: Some(&leaving), ..Change::NONE };
            change_members(&clients, &admin, &all, change, &members)?;
            all.terminate(*id)?;
            eprintln!("{name}: server {id} has left");
        }
    }
    let outcome = writers.finish()?;
    all.ensure_same_tree(&clients, &members)?;
    Ok(outcome)
}

/// Changes the members, and waits until all of them know. Whoever asks may lose the connection
/// before the answer, when the leader moves.
fn change_members(
    clients: &Clients,
    admin: &Client,
    all: &Changing,
    change: Change<'_>,
    members: &[u8],
) -> Result<()> {
    let lines: Vec<_> = members.iter().map(|id| all.line(*id, "participant")).collect();
    // It may never have been sent, and to ask twice does no harm.
    wait_briefly_for(PATIENCE, "the members to change", || {
        clients.wait(change.ask(admin)).inspect_err(|error| eprintln!("{error:#}")).map(Some)
    })?;
    all.wait_for_leader(members)?;
    all.wait_for_members(clients, members, &lines).map(drop)
}
