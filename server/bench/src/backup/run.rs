//! Runs the steps of the backup benchmark in order.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::{Program, Server};
use e2e::machine::Machine;
use testkit::process;

use super::bench::{BackupBench, timed};
use super::results::{Results, ServerResults};
use super::{at_risk, latency};
use crate::cpu;
use crate::parts::tool::output_of;
use crate::process::delete_directory;
use crate::statistics::median;

/// The subdirectory of the server that starts on restored data.
const RESTORED: &str = "restored";

const JAVA_OPTIONS: [&str; 3] = ["-Xms3g", "-Xmx3g", "-XX:+UseG1GC"];

impl BackupBench {
    /// Runs the benchmark, and prints progress to standard error.
    ///
    /// # Errors
    /// Fails if a command or a request fails, or if a restore lacks data that was archived.
    pub fn run(&self) -> Result<Results> {
        ensure!(self.rounds > 0 && self.znodes > 0, "--rounds and --znodes: expected at least 1");
        if self.includes_java {
            // Download the jars first, so that a failure shows before the long run.
            e2e::local::java::jars()?;
            let compressor = latency::COMPRESSOR[0];
            output_of(process::command(compressor).arg("--version")).with_context(|| {
                format!("install {compressor}, which is in Debian's package isal")
            })?;
        }
        delete_directory(&self.directory)?;
        fs::create_dir_all(&self.directory)?;
        let (machine, cpus) = (Machine::detect(&self.directory)?, cpu::allowed()?);
        let (&first, &last) = cpus.first().zip(cpus.last()).context("no CPU is available")?;
        let (program, store) = (Program::Zab(self.server.clone()), self.directory.join("store"));
        cpu::pin_to(last)?;

        eprintln!("creating {} znodes", self.znodes);
        let (server, _) = self.start(&program, "source", first)?;
        self.fill(server.client_address())?;
        eprintln!("watching the archiver for {:?}", self.watched);
        let (at_risk, archived) = at_risk::measure(self, server.client_address(), &store)?;
        eprintln!("measuring the latency of zab-server");
        let latency = latency::of_zab(self, &server)?;
        drop(server);
        delete_directory(&self.directory.join("source"))?;

        eprintln!("restoring");
        let restores = (0..self.rounds).map(|_| Ok(self.restore(&store, archived)?.as_secs_f64()));
        let restore = Duration::from_secs_f64(median(&restores.collect::<Result<Vec<_>>>()?));
        let zab = ServerResults { latency, startup: self.start_restored(&program, first)?.1 };
        let java = self.includes_java.then(|| self.java(&store, archived, first)).transpose()?;
        delete_directory(&self.directory)?;
        Ok(Results { parameters: self.clone(), machine, zab, java, at_risk, restore })
    }

    fn java(&self, store: &Path, archived: i64, cpu: usize) -> Result<ServerResults> {
        eprintln!("measuring the latency of Apache ZooKeeper");
        self.restore(store, archived)?;
        let program = Program::Java(JAVA_OPTIONS.map(str::to_owned).into());
        let (server, startup) = self.start_restored(&program, cpu)?;
        Ok(ServerResults { latency: latency::of_java(self, &server)?, startup })
    }

    /// Restores the newest state, which must include the transaction `archived`.
    fn restore(&self, store: &Path, archived: i64) -> Result<Duration> {
        let directory = self.directory.join(RESTORED);
        delete_directory(&directory)?;
        let mut command = process::command(&self.cli);
        command.arg("restore").arg(store).args(["--to", "latest", "--json", "--data-dir"]);
        let (took, output) = timed(command.arg(directory.join("data")))?;
        let restored =
            at_risk::zxid_field(output.as_bytes(), "zxid").context("zab restore gave no zxid")?;
        ensure!(restored >= archived, "restored {restored:#x}, but {archived:#x} was archived");
        Ok(took)
    }

    fn start_restored(&self, program: &Program, cpu: usize) -> Result<(Server, Duration)> {
        let (server, startup) = self.start(program, RESTORED, cpu)?;
        let statistics = server.four_letter_word("srvr")?;
        let count = statistics.lines().find_map(|line| line.strip_prefix("Node count: "));
        let count: u32 = count.context("srvr gave no node count")?.parse()?;
        ensure!(count > self.znodes, "restored {count} znodes, expected over {}", self.znodes);
        Ok((server, startup))
    }
}
