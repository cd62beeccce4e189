//! Runs the operator as a local process behind an [`ApiProxy`]. Like a kubelet, the harness
//! restarts the process whenever it exits.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::background::Background;
use crate::kubernetes::api_proxy::{ApiProxy, Upstream};
use crate::local::process::{Process, command};
use crate::scratch::free_port;

/// The delay before an operator that exited is restarted.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// A timeout for the operator process that is longer than any test.
const RUN_TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// The wall clock of an operator process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// The clock of this machine.
    Accurate,
    /// A clock that is seven minutes ahead, by libfaketime.
    Fast,
}

/// A supervised operator process. Dropping it kills the process.
pub struct Operator {
    /// The proxy between this operator and the API server.
    pub proxy: ApiProxy,
    /// The address of its `/metrics`.
    pub metrics: SocketAddr,
    starts: Arc<AtomicUsize>,
    is_stopping: Arc<AtomicBool>,
    process: Arc<AtomicU32>,
    thread: Option<JoinHandle<()>>,
    _background: Background,
}

impl Operator {
    /// Starts the operator. Its log and kubeconfig go to `directory`, which no other operator may
    /// use.
    ///
    /// # Errors
    /// Fails if the binary or libfaketime is missing, or if the proxy cannot start.
    pub fn start(upstream: Upstream, clock: Clock, directory: &Path) -> Result<Self> {
        let program = binary()?;
        let faketime = match clock {
            Clock::Accurate => None,
            Clock::Fast => Some(faketime()?),
        };
        let background = Background::new()?;
        let process = Arc::new(AtomicU32::new(0));
        let current = process.clone();
        let kill = Box::new(move || kill(&current));
        let proxy = background.runtime().block_on(ApiProxy::start(upstream.clone(), kill))?;
        fs::create_dir_all(directory)?;
        let kubeconfig = directory.join("kubeconfig");
        fs::write(&kubeconfig, kubeconfig_for(proxy.address()))?;
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let starts = Arc::new(AtomicUsize::new(0));
        let is_stopping = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let (starts, is_stopping, process) =
                (starts.clone(), is_stopping.clone(), process.clone());
            let log = directory.join("operator.log");
            move || {
                while !is_stopping.load(Ordering::Acquire) {
                    starts.fetch_add(1, Ordering::AcqRel);
                    let mut command = command(&program);
                    command.env("KUBECONFIG", &kubeconfig).args(arguments(&upstream, metrics));
                    if let Some(library) = &faketime {
                        command.env("LD_PRELOAD", library).env("FAKETIME", "+7m");
                        // Timers use the monotonic clock, which clock skew does not affect.
                        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
                    }
                    let mut running =
                        Process::start(command, &log).expect("the operator binary starts");
                    process.store(running.id(), Ordering::Release);
                    // Wait until the process exits or is killed.
                    let _ = running.wait_for_exit(RUN_TIME_MAX);
                    std::thread::sleep(RESTART_DELAY);
                }
            }
        });
        Ok(Self {
            proxy,
            metrics,
            starts,
            is_stopping,
            process,
            thread: Some(thread),
            _background: background,
        })
    }

    /// Kills the process with SIGKILL. It is then started again.
    pub fn kill(&self) {
        kill(&self.process);
    }

    /// Returns the id of the current process.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.process.load(Ordering::Acquire)
    }

    /// Returns the number of times that the process was started.
    #[must_use]
    pub fn starts(&self) -> usize {
        self.starts.load(Ordering::Acquire)
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Release);
        kill(&self.process);
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, it has already printed the reason.
            let _ = thread.join();
        }
    }
}

fn kill(process: &AtomicU32) {
    let id = i32::try_from(process.load(Ordering::Acquire)).ok().and_then(Pid::from_raw);
    if let Some(id) = id {
        // The process may have exited already.
        let _ = kill_process(id, Signal::KILL);
    }
}

/// Returns the operator binary for tests: `ZAB_OPERATOR` if it is set, or else
/// `target/debug/zab-operator`.
///
/// # Errors
/// Fails if the binary does not exist.
pub fn binary() -> Result<PathBuf> {
    let path = match std::env::var_os("ZAB_OPERATOR") {
        Some(path) => PathBuf::from(path),
        None => crate::repository().join("target/debug/zab-operator"),
    };
    ensure!(
        path.is_file(),
        "{} does not exist: run `cargo build --workspace`, or set ZAB_OPERATOR",
        path.display()
    );
    Ok(path)
}

/// Returns the path of libfaketime.
fn faketime() -> Result<PathBuf> {
    let directories = fs::read_dir("/usr/lib")?.flatten().map(|entry| entry.path());
    let mut libraries = directories.map(|directory| directory.join("faketime/libfaketime.so.1"));
    libraries
        .find(|library| library.is_file())
        .context("libfaketime is missing: apt-get install libfaketime")
}

fn arguments(upstream: &Upstream, metrics: SocketAddr) -> Vec<String> {
    let Upstream { namespace, operator_namespace: home, operator, site, .. } = upstream;
    vec![
        "run".to_owned(),
        format!("--watch-namespaces={namespace}"),
        format!("--namespace={home}"),
        format!("--lease-name={operator}"),
        format!("--identity={operator}"),
        format!("--site={site}"),
        format!("--metrics-address={metrics}"),
        "--server-image-repository=lab.local/zab-server".to_owned(),
        "--server-version=dev".to_owned(),
    ]
}

fn kubeconfig_for(proxy: SocketAddr) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: faults\n\
         clusters: [{{name: faults, cluster: {{server: \"http://{proxy}\"}}}}]\n\
         contexts: [{{name: faults, context: {{cluster: faults, user: anonymous}}}}]\n\
         users: [{{name: anonymous, user: {{}}}}]\n"
    )
}
