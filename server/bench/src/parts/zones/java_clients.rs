//! Drives `e2e/clients/java/Zones.java`, which runs one workload of the Java client at each
//! request. One JVM serves all ensembles and round trips, so it warms up only once.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::process::{Process, TIMEOUT, last_lines};
use testkit::wait::accept;

use crate::load::Target;
use crate::parts::java_client::{self, ClientRun};

pub(super) struct JavaClients {
    process: Process,
    connection: BufReader<TcpStream>,
}

impl JavaClients {
    /// Starts the JVM, and waits until it has spread its sessions over the servers of each target.
    pub(super) fn start(targets: &[Target], directory: &Path) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let mut command = java_client::command("Zones.java", directory)?;
        command.arg(listener.local_addr()?.port().to_string());
        for target in targets {
            let addresses = Vec::from_iter(target.servers.iter().map(ToString::to_string));
            command.args([addresses.join(","), target.processes[0].to_string()]);
        }
        let process = Process::start(command, &directory.join("client.log"))?;
        let connection = accept(&listener).with_context(|| failure(&process))?;
        Ok(Self { process, connection: BufReader::new(connection) })
    }

    /// Returns the operations per second of the synchronous clients and of the lock, on the target
    /// with the index `target`.
    pub(super) fn rates(&mut self, target: usize, duration: Duration) -> Result<[f64; 2]> {
        let mut rate =
            |workload| self.run(target, workload, duration).with_context(|| failure(&self.process));
        Ok([rate("synchronous")?, rate("Curator")?])
    }

    fn run(&mut self, target: usize, workload: &str, duration: Duration) -> Result<f64> {
        let socket = self.connection.get_mut();
        socket.set_read_timeout(Some(duration + TIMEOUT))?;
        socket.write_all(format!("{target} {workload} {}\n", duration.as_millis()).as_bytes())?;
        let mut line = String::new();
        self.connection.read_line(&mut line)?;
        Ok(serde_json::from_str::<ClientRun>(&line)?.rate)
    }
}

fn failure(process: &Process) -> String {
    format!("the Java client failed\n{}", last_lines(&process.log(), 20))
}
