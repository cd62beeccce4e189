//! `zab rebalance`: closes a few connections of the fullest voter at a time, until the voters have
//! about as many each. Each client then chooses its next server itself. The servers leave
//! ClickHouse connected, because it never resumes a session.

use std::time::Duration;

use anyhow::Result;
use api::top::{Report, SHED_PATH};
use futures::future::try_join_all;
use serde_json::{Map, json};

use super::servers::{Server, Servers};
use crate::console::{Confirmation, Console};
use crate::exit::Code;
use crate::invocation::Invocation;

/// The time for the clients of one step to connect again. Java clients wait up to a second.
const PAUSE: Duration = Duration::from_millis(1500);

/// The steps without a better balance after which the command gives up.
const STEPS_WITHOUT_PROGRESS_MAX: usize = 8;

const SHED_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct Rebalance {
    /// The most connections to close at a time [default: 1 % of them, and at least 5]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    step: Option<u64>,
    /// Only show the connections of each voter
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The report of each voter.
struct Balance<'a>(Vec<(&'a Server, Report)>);

impl<'a> Balance<'a> {
    /// Observers are left out, because their clients usually have other addresses.
    async fn read(servers: &'a Servers) -> Result<Self> {
        let reports = try_join_all(servers.all.iter().map(|it| servers.report(it, "none"))).await?;
        if !servers.missing.is_empty() || reports.iter().any(|it| it.role == "looking") {
            return Err(Code::Unhealthy.error(
                "a server is down, was not found, or has no leader. Try again when all serve",
            ));
        }
        let voters = servers.all.iter().zip(reports).filter(|(_, it)| it.role != "observer");
        Ok(Self(voters.collect()))
    }

    fn total(&self) -> u64 {
        self.0.iter().map(|(_, report)| report.connections).sum()
    }

    fn mean(&self) -> u64 {
        self.total().div_ceil(self.0.len().max(1) as u64)
    }

    /// Returns the connections that a voter has too many, as far as their clients can move.
    fn excess_of(&self, report: &Report) -> u64 {
        report.connections.saturating_sub(self.mean().max(report.unmovable_connections))
    }

    /// Returns the connections that must move for an even balance.
    fn excess(&self) -> u64 {
        self.0.iter().map(|(_, report)| self.excess_of(report)).sum()
    }

    /// Returns the voter with the highest excess, unless that is within a tenth of the mean.
    fn fullest(&self) -> Option<(&'a Server, u64)> {
        let each = self.0.iter().map(|(server, report)| (*server, self.excess_of(report)));
        each.max_by_key(|(_, excess)| *excess).filter(|(_, excess)| *excess > self.mean() / 10)
    }

    /// Returns the most connections to close. A client chooses any other voter, and only one of
    /// them may have room. This allows for twice the attempts that are needed on average.
    fn closes_max(&self) -> u64 {
        2 * self.excess() * (self.0.len() as u64 - 1)
    }

    fn show(&self, closed: u64, console: &Console) -> Result<()> {
        let counts = Map::from_iter(
            self.0.iter().map(|(it, report)| (it.name.clone(), json!(report.connections))),
        );
        console.show(&json!({ "connections": counts, "closed": closed }), || {
            let counts =
                self.0.iter().map(|(server, it)| format!("{}: {}", server.name, it.connections));
            format!("{} ({closed} closed)", Vec::from_iter(counts).join(", "))
        })
    }
}

impl Rebalance {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        let (runtime, console) = (invocation.runtime()?, invocation.console);
        let servers = &Servers::find(invocation, &runtime)?;
        let balance = runtime.block_on(Balance::read(servers))?;
        balance.show(0, console)?;
        if self.dry_run || balance.fullest().is_none() {
            return Ok(());
        }
        let question = format!(
            "Close up to {} connections, to move {}? Each client reconnects to a server of its own \
             choice, which may be full too.",
            balance.closes_max(),
            balance.excess()
        );
        console.confirm(self.confirmation, &question)?;
        runtime.block_on(self.even_out(servers, balance, console))
    }

    async fn even_out<'a>(
        &self,
        servers: &'a Servers,
        mut balance: Balance<'a>,
        console: &Console,
    ) -> Result<()> {
        let step = self.step.unwrap_or((balance.total() / 100).max(5));
        let (mut closed, mut best, mut steps_without_progress) = (0, balance.excess(), 0);
        let closes_max = balance.closes_max();
        while let Some((server, excess)) = balance.fullest() {
            if closed >= closes_max {
                return Err(Code::Incomplete.error(format!(
                    "stopped after {closed} connections, as announced. Run the command again to continue"
                )));
            }
            if steps_without_progress == STEPS_WITHOUT_PROGRESS_MAX {
                return Err(Code::Incomplete.error(format!(
                    "the clients keep returning to {}. Check that their connect strings name all voters",
                    server.name
                )));
            }
            let count = excess.min(step).min(closes_max - closed).to_string();
            closed +=
                servers.get::<u64>(server, SHED_PATH, &[("count", &count)], SHED_TIMEOUT).await?;
            tokio::time::sleep(PAUSE).await;
            balance = Balance::read(servers).await?;
            balance.show(closed, console)?;
            steps_without_progress =
                if balance.excess() < best { 0 } else { steps_without_progress + 1 };
            best = best.min(balance.excess());
        }
        Ok(())
    }
}
