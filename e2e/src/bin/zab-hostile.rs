//! `make hostile`: plays hostile clients against three servers of ours and three of Apache
//! ZooKeeper's, and prints what became of each.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use e2e::hostile::act::Act;
use e2e::hostile::judge::judge;
use e2e::hostile::{ACTS, table};
use e2e::machine::Machine;
use e2e::server::Kind;

#[derive(Debug, Parser)]
struct Arguments {
    /// Which acts; all when none is named.
    acts: Vec<String>,
    /// Name the acts and play none.
    #[arg(long)]
    list: bool,
    /// Write the table, with what it was measured on, to this file.
    #[arg(long)]
    output: Option<PathBuf>,
    /// Play them against servers of one kind only.
    #[arg(long, value_enum)]
    only: Option<Only>,
    /// Threads that serve clients in each server of ours (`zab.ioShards`).
    #[arg(long)]
    shards: Option<u16>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Only {
    /// Ours.
    Zab,
    /// Apache ZooKeeper's.
    Java,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.list {
        for act in ACTS {
            println!("{:<20} {}", act.name, act.what);
        }
        return Ok(());
    }
    let kinds: &[Kind] = match arguments.only {
        None => &[Kind::Zab, Kind::Java],
        Some(Only::Zab) => &[Kind::Zab],
        Some(Only::Java) => &[Kind::Java],
    };
    let (mut reports, mut unplayed) = (Vec::new(), 0);
    for act in named(&arguments.acts)? {
        for kind in kinds {
            eprintln!("{} against {kind:?}", act.name);
            let start = Instant::now();
            match judge(act, *kind, arguments.shards) {
                Ok(report) => {
                    eprint!("{}", table::row(&report));
                    eprintln!("took {} s", start.elapsed().as_secs());
                    reports.push(report);
                }
                // The others are worth knowing all the same.
                Err(error) => {
                    eprintln!("{} was not played: {error:#}", act.name);
                    unplayed += 1;
                }
            }
        }
    }
    print!("{}", table::head());
    reports.iter().for_each(|report| print!("{}", table::row(report)));
    if let Some(output) = &arguments.output {
        let machine = Machine::look(&std::env::temp_dir())?;
        std::fs::write(output, table::page(&machine, &reports))?;
    }
    let failed = reports.iter().filter(|it| it.kind == Kind::Zab && !it.wrongs.is_empty()).count();
    ensure!(failed + unplayed == 0, "{failed} acts hurt the ensemble, {unplayed} were not played");
    Ok(())
}

fn named(names: &[String]) -> Result<Vec<&'static Act>> {
    for name in names {
        ensure!(ACTS.iter().any(|act| act.name == name), "no act is called {name}; see --list");
    }
    let is_meant = |act: &&Act| names.is_empty() || names.iter().any(|name| name == act.name);
    Ok(ACTS.iter().filter(is_meant).collect())
}
