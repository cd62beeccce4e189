//! A real standalone server in a thread of the test process.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::JoinHandle;

use tempfile::TempDir;
use tokio::sync::oneshot;
use zab_server::config::Config;

use crate::command::{Outcome, run, zab};

pub(crate) struct Server {
    /// The plaintext client port, as `host:port`.
    pub(crate) address: String,
    directory: TempDir,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Server {
    /// Starts a server with the additional lines `settings` in its `zoo.cfg`, and waits for it.
    pub(crate) fn start(settings: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let [port, http_port] = [(); 2].map(|()| testkit::free_port(Ipv4Addr::LOCALHOST));
        let mut server = Self { address: format!("127.0.0.1:{port}"), directory, running: None };
        let config = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nforceSync=no\n\
             metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={http_port}\n\
             admin.enableServer=false\n{settings}\n",
            server.data_directory().display()
        );
        server.write("zoo.cfg", config);
        if settings.contains("server.1=") {
            std::fs::create_dir(server.data_directory()).expect("the directory is writable");
            server.write("data/myid", "1");
            server.write("data/initialize", "");
        }
        server.resume();
        server
    }

    /// Starts the server again after [`Self::stop`].
    pub(crate) fn resume(&mut self) {
        let config = Config::load(&self.directory().join("zoo.cfg"), &BTreeMap::new());
        let config = config.expect("the configuration is valid");
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            tokio::task::LocalSet::new().block_on(&runtime(), async {
                tokio::select! {
                    ended = zab_server::server::run(config, BTreeMap::new()) => {
                        ended.expect("the server runs");
                    }
                    _ = stopped => {}
                }
            });
        });
        self.running = Some((stop, thread));
        let config =
            client::Config { connect_timeout_ms: 120_000, ..client::Config::new(&self.address) };
        runtime().block_on(async {
            let (client, _) = client::Client::connect(config).await.expect("the server starts");
            // A server that requires authentication refuses even this request.
            let _ = client.close().await;
        });
    }

    /// Stops the server without a graceful shutdown.
    pub(crate) fn stop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            let _ = stop.send(());
            assert!(thread.join().is_ok() || std::thread::panicking(), "the server panicked");
        }
    }

    /// Returns the directory with `zoo.cfg`. A test may put its own files there.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn data_directory(&self) -> PathBuf {
        self.directory().join("data")
    }

    /// Writes a file into [`Self::directory`], and returns its path.
    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        let path = self.directory().join(name);
        std::fs::write(&path, contents).expect("the directory is writable");
        path.display().to_string()
    }

    /// Returns a command that connects to this server.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = zab(arguments);
        command.env("ZABCLI_SERVER", &self.address).env("ZABCLI_CONNECT_TIMEOUT", "2m");
        command
    }

    /// Runs a command that connects to this server.
    pub(crate) fn run(&self, arguments: &[&str]) -> Outcome {
        run(&mut self.command(arguments), b"")
    }

    /// Pipes zkCli commands into `zab shell`.
    pub(crate) fn shell(&self, script: &str) -> Outcome {
        run(&mut self.command(&["shell"]), script.as_bytes())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts")
}
