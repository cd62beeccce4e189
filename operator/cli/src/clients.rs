//! The commands about the clients of all servers: who causes the load, who changed a znode, and
//! where the clients are connected.

mod paths;

mod growth;

mod load;
pub(crate) mod servers;

mod history;
mod rebalance;
mod top;

use anyhow::Result;

use crate::invocation::Invocation;
use crate::kubernetes::Target;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show which clients cause the load, the growth and the watches, and on which paths
    Top {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        command: top::Top,
    },
    /// Show who created, changed and deleted a znode, newest first
    History(Box<history::History>),
    /// Even out the client connections of the voters, a few at a time
    Rebalance {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        command: rebalance::Rebalance,
    },
}

pub(crate) fn run(command: &Command, invocation: &Invocation<'_>) -> Result<()> {
    match command {
        Command::Top { target, command } => command.run(&invocation.select(target)?),
        Command::History(command) => command.run(invocation),
        Command::Rebalance { target, command } => command.run(&invocation.select(target)?),
    }
}
