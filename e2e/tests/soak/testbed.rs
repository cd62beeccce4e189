//! Five servers with TLS, each with a small disk of its own and a group id that marks its traffic.
//!
//! This mounts file systems and changes the firewall, so the stage runs the test in mount and
//! network namespaces of its own.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use client::{Client, Config, Events, Options, Tls};
use e2e::commands::run;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::{Kind, TIMEOUT};
use e2e::local::stall;
use testkit::pki::Authority;

pub(crate) const MEMBERS: [u8; 5] = [1, 2, 3, 4, 5];

/// The servers that no fault restarts, because a restart would hide a leak. The highest id wins a
/// tied election, so server 5 often leads, and server 1 rarely does.
pub(crate) const NEVER_RESTARTED: [u8; 2] = [1, 5];

/// The group of server N has this id plus N.
const GROUP_BASE: u32 = 61_000;

/// The timers are the defaults. The sizes are small, so that the logs and the history in memory
/// reach their limits during the warm-up.
const SETTINGS: [(&str, &str); 11] = [
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("preAllocSize", "8192"),
    ("zab.memoryBytes", "536870912"),
    ("maxClientCnxns", "0"),
    ("extendedTypesEnabled", "true"),
    ("znode.container.checkIntervalMs", "1000"),
    // A lost connection can leave a container without a child.
    ("znode.container.maxNeverUsedIntervalMs", "60000"),
    ("sslQuorum", "true"),
    // The harness asks for a server's mode in plaintext. All clients use TLS.
    ("client.portUnification", "true"),
];

/// Runs a command whose arguments contain no spaces.
pub(crate) fn run_line(line: &str) -> Result<()> {
    let words: Vec<_> = line.split_whitespace().collect();
    run(TIMEOUT, words[0], &words[1..]).map(drop)
}

/// Opens TLS sessions. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connector {
    servers: Vec<String>,
    options: Options,
}

impl Connector {
    /// Opens a session that tries the server with the index `first` first, and then the others.
    pub(crate) async fn open(
        &self,
        first: usize,
        session_timeout_ms: u32,
    ) -> client::Result<(Client, Events)> {
        let mut servers = self.servers.clone();
        servers.rotate_left(first % self.servers.len());
        let config = Config {
            session_timeout_ms,
            connect_timeout_ms: 30_000,
            ..Config::new(&servers.join(","))
        };
        Client::connect_with(config, self.options.clone()).await
    }
}

pub(crate) struct Testbed {
    pub(crate) ensemble: Ensemble,
    pub(crate) connector: Connector,
    pub(crate) clients: Clients,
    authority: Authority,
    /// The command that preloads the libraries into a server.
    preload: Vec<String>,
}

impl Testbed {
    /// Starts the servers, and waits until they serve. With `leaks`, server 1 gets `leak.c`.
    pub(crate) fn start(leaks: bool) -> Result<Self> {
        let interfaces = fs::read_to_string("/proc/self/net/route")?;
        ensure!(
            interfaces.lines().count() <= 1,
            "this test needs namespaces of its own; run `make soak`"
        );
        let mut ensemble = Ensemble::reconfigurable("soak", &[Kind::Zab; 5])?;
        SETTINGS.iter().for_each(|(key, value)| ensemble.set(&MEMBERS, key, value));
        let mut preload = stall::prefix(ensemble.directory())?;
        // With huge pages, the resident memory changes in steps of 2 MiB, which exceed the margin.
        preload.push("MIMALLOC_ALLOW_THP=0".to_owned());
        let build = || stall::build_library(ensemble.directory(), "leak.c", include_str!("leak.c"));
        let leak = leaks.then(build).transpose()?;
        let authority = Authority::new("Soak");
        let own = authority.issue("CN=client", &[]).pem();
        let tls = Tls::trusting(authority.pem().as_bytes())?
            .with_certificate(own.as_bytes(), own.as_bytes())?;
        let connector = Connector {
            servers: MEMBERS.map(|id| ensemble.address(id)).into(),
            options: Options::new().tls(tls),
        };
        let mut testbed =
            Self { ensemble, connector, clients: Clients::new()?, authority, preload };
        for id in MEMBERS {
            testbed.prepare(id)?;
            testbed.set_prefix(id);
            if let (1, Some(library)) = (id, &leak) {
                testbed.ensemble.prefix.push(format!("{}:{library}", testbed.preload[1]));
            }
            testbed.ensemble.start_among(id, &MEMBERS)?;
        }
        testbed.ensemble.wait_until_new_leader(&MEMBERS)?;
        Ok(testbed)
    }

    fn prepare(&mut self, id: u8) -> Result<()> {
        let (disk, group) = (self.disk(id), GROUP_BASE + u32::from(id));
        fs::create_dir_all(&disk)?;
        run(
            TIMEOUT,
            "mount",
            &["-t", "tmpfs", "-o", "size=256m", "soak", &disk.display().to_string()],
        )?;
        run_line(&format!(
            "iptables -t mangle -A OUTPUT -p tcp --syn -m owner --gid-owner {group} -j CONNMARK --set-mark {id}"
        ))?;
        self.renew_certificate(id)?;
        let keys = self.ensemble.directory_of(id).join("keys.pem");
        let trust = self.ensemble.write_file(id, "trust.pem", self.authority.pem())?;
        for prefix in ["ssl", "ssl.quorum"] {
            let (keys, trust) = (keys.display(), trust.display());
            let lines = format!(
                "{prefix}.keyStore.location={keys}\n{prefix}.trustStore.location={trust}\n"
            );
            self.ensemble.add_lines(id, &lines);
        }
        Ok(())
    }

    fn set_prefix(&mut self, id: u8) {
        // A change of the group clears the signal that ends the server with the test.
        let group = format!("--regid={}", GROUP_BASE + u32::from(id));
        let words = ["setpriv", &group, "--clear-groups", "--pdeathsig=KILL"].map(str::to_owned);
        self.ensemble.prefix = [&words[..], &self.preload].concat();
    }

    pub(crate) fn restart(&mut self, id: u8) -> Result<()> {
        self.set_prefix(id);
        self.ensemble.restart(id)
    }

    /// Returns the mount point of a server's disk.
    pub(crate) fn disk(&self, id: u8) -> PathBuf {
        self.ensemble.directory_of(id).join("data")
    }

    /// Gives a server a new key and certificate, and returns the certificate's digest.
    pub(crate) fn renew_certificate(&self, id: u8) -> Result<String> {
        let own = self.authority.issue(&format!("CN=zk{id}"), &["127.0.0.1"]);
        self.ensemble.write_file(id, "keys.pem", own.pem())?;
        Ok(tls::Certificate::from_der(&own.certificate_der)?.sha256())
    }

    /// Opens a session, preferably with the server `id`.
    pub(crate) fn session(&self, id: u8) -> Result<Client> {
        Ok(self.clients.wait(self.connector.open(usize::from(id) - 1, 10_000))?.0)
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        for id in MEMBERS {
            // A server may not be running, and the namespace releases the disks in any case.
            let _ = self.ensemble.kill(id);
            let _ = run(TIMEOUT, "umount", &[&self.disk(id).display().to_string()]);
        }
    }
}
