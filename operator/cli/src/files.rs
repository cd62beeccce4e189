//! The commands that read and repair a server's files.

pub(crate) mod format;
mod location;

pub(crate) mod transaction;

mod log_dump;
mod snapshot_dump;
mod verify;

mod plan_text;
mod repair;

use anyhow::Result;

use crate::console::Console;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Read transaction log files
    #[command(subcommand)]
    Log(Log),
    /// Read snapshot files
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Check a server's files, and show what the server would do at startup
    Verify(verify::Verify),
    /// Repair the files of a stopped server
    Repair(repair::Options),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Log {
    /// Print the transactions in log files, oldest first
    Dump(log_dump::Dump),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Snapshot {
    /// Print the sessions and znodes in a snapshot
    Dump(snapshot_dump::Dump),
}

pub(crate) fn run(command: Command, console: &Console) -> Result<()> {
    match command {
        Command::Log(Log::Dump(dump)) => dump.run(console),
        Command::Snapshot(Snapshot::Dump(dump)) => dump.run(console),
        Command::Verify(verify) => verify.run(console),
        Command::Repair(repair) => repair.run(console),
    }
}
