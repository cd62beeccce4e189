//! The parameters of the backup benchmark, and the processes that it starts.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::local::server::{ADMIN_SERVER, Program, Server, Setup};
use e2e::scratch::free_port;
use jute::{Encode as _, OpCode};
use testkit::process;
use testkit::raw_client::RawClient;

use crate::namespace::{directories, key_path};
use crate::parts::tool::output_of;
use crate::requests::create;
use crate::workload::PathShape;

/// The size of each value, in bytes.
pub(super) const VALUE_BYTES: usize = 100;

pub(super) const SESSION_TIMEOUT_MS: i32 = 40_000;

/// The superuser of the servers, which listen only on loopback.
pub(super) const USER: &str = "super";
pub(super) const PASSWORD: &str = "bench";
const SUPER_DIGEST: &str = "super:cL126Z+IU/oqNpdKfBqjqSGtCms=";

/// The parameters of the backup benchmark.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupBench {
    /// The zab-server binary.
    #[serde(skip)]
    pub server: PathBuf,
    /// The `zab` binary.
    #[serde(skip)]
    pub cli: PathBuf,
    /// The directory for the data and the stores. Its contents are deleted.
    #[serde(skip)]
    pub directory: PathBuf,
    /// The number of znodes with data.
    pub znodes: u32,
    /// The number of runs of each load, and of restores.
    pub rounds: usize,
    /// The measured duration of each load.
    pub measured: Duration,
    /// How long the archiver is watched.
    pub watched: Duration,
    /// Whether Apache ZooKeeper is measured too.
    pub includes_java: bool,
}

impl BackupBench {
    /// Starts a standalone server on `cpu`, in the subdirectory `name`. Also returns the time until
    /// it served.
    pub(super) fn start(
        &self,
        program: &Program,
        name: &str,
        cpu: usize,
    ) -> Result<(Server, Duration)> {
        let zoo_cfg = format!(
            "tickTime=2000\nmaxClientCnxns=0\n{ADMIN_SERVER}\
             -Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n\
             -Dzookeeper.admin.snapshot.enabled=true\n-Dzookeeper.admin.rateLimiterIntervalInMS=0\n"
        );
        let setup = Setup {
            directory: &self.directory.join(name),
            client_port: free_port(),
            server_id: None,
            zoo_cfg: &zoo_cfg,
            prefix: &["taskset", "-c", &cpu.to_string()],
        };
        let start = Instant::now();
        let mut server = Server::start(program, &setup)?;
        server.wait_until_serving()?;
        Ok((server, start.elapsed()))
    }

    /// Creates the znodes. Their values differ, so that they do not compress to nothing.
    pub(super) fn fill(&self, address: SocketAddr) -> Result<()> {
        let mut client = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
        let parents = directories(PathShape::Deep, self.znodes);
        let parents = parents.iter().map(|path| create(path, None).to_bytes());
        let leaves = (0..self.znodes)
            .map(|key| create(&key_path(PathShape::Deep, key), Some(&value(key))).to_bytes());
        client.call_all(OpCode::Create, parents.chain(leaves), |_, response| {
            response.expect_ok(|| "create a znode".to_owned()).map(drop)
        })?;
        client.close()
    }

    /// Returns the command `zab backup <verb>` for `store` and `server`.
    pub(super) fn backup(&self, verb: &str, store: &Path, server: SocketAddr) -> Command {
        let mut command = idle_command(&self.cli);
        command.args(["backup", verb]).arg(store).env("ZABCLI_PASSWORD", PASSWORD);
        command.args(["--server", &server.to_string(), "--user", USER, "--digest"]);
        command
    }
}

/// Returns a command that never delays the load generator, whose CPU it shares. In production, a
/// backup does not run on the machine of the clients.
pub(super) fn idle_command(program: &Path) -> Command {
    let mut command = process::command("chrt");
    command.args(["--idle", "0"]).arg(program);
    command
}

/// Runs `command`. Returns its duration and its standard output.
pub(super) fn timed(command: &mut Command) -> Result<(Duration, String)> {
    let start = Instant::now();
    let output = output_of(command)?;
    Ok((start.elapsed(), output))
}

/// Returns hexadecimal digits that look random.
fn value(key: u32) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    let words = std::iter::repeat_with(|| {
        key.hash(&mut hasher);
        format!("{:016x}", hasher.finish()).into_bytes()
    });
    words.flatten().take(VALUE_BYTES).collect()
}
