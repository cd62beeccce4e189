//! The commands that write and inspect archives.

use anyhow::Result;

use crate::invocation::Invocation;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {}

pub(crate) fn run(command: Command, _invocation: &Invocation<'_>) -> Result<()> {
    match command {}
}
