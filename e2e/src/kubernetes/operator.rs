//! Runs the operator as a local process behind an [`ApiProxy`]. Like a kubelet, the harness
//! restarts the process whenever it exits. An exit that the test did not cause is recorded in the
//! log, and fails the test.

use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::kubernetes::api_proxy::{ApiProxy, Upstream};
use crate::kubernetes::evidence::{LEASE_EXPIRED, UNEXPECTED_EXIT};
use crate::local::process::{Process, command};
use crate::scratch::free_port;
use testkit::background::Background;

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

/// The process that runs now.
#[derive(Default)]
struct Current {
    id: AtomicU32,
    /// The id of the last process that the test has killed.
    killed: AtomicU32,
}

impl Current {
    fn kill(&self) {
        let id = self.id.load(Ordering::Acquire);
        self.killed.store(id, Ordering::Release);
        if let Some(id) = i32::try_from(id).ok().and_then(Pid::from_raw) {
            // The process may have exited already.
            let _ = kill_process(id, Signal::KILL);
        }
    }

    /// Whether the test has caused an exit. An operator that loses its lease exits with code 1.
    fn is_expected(&self, status: ExitStatus, proxy: &ApiProxy) -> bool {
        match status.code() {
            None => self.killed.load(Ordering::Acquire) == self.id.load(Ordering::Acquire),
            Some(code) => code == 1 && proxy.has_delayed_lease(),
        }
    }
}

/// A supervised operator process. Dropping it kills the process.
pub struct Operator {
    /// The proxy between this operator and the API server.
    pub proxy: ApiProxy,
    /// The address of its `/metrics`.
    pub metrics: SocketAddr,
    starts: Arc<AtomicUsize>,
    is_stopping: Arc<AtomicBool>,
    process: Arc<Current>,
    thread: Option<JoinHandle<()>>,
    _background: Background,
}

impl Operator {
    /// Starts the operator. Its kubeconfig goes to `directory`, which no other operator may use.
    ///
    /// # Errors
    /// Fails if the binary or libfaketime is missing, or if the proxy cannot start.
    pub fn start(upstream: Upstream, clock: Clock, directory: &Path, log: PathBuf) -> Result<Self> {
        let program = binary()?;
        let faketime = match clock {
            Clock::Accurate => None,
            Clock::Fast => Some(faketime()?),
        };
        let background = Background::new()?;
        let process = Arc::new(Current::default());
        let current = process.clone();
        let kill = Box::new(move || current.kill());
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
            let proxy = proxy.clone();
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
                    let earlier_bytes = fs::metadata(&log).map_or(0, |it| it.len() as usize);
                    let mut running =
                        Process::start(command, &log).expect("the operator binary starts");
                    process.id.store(running.id(), Ordering::Release);
                    // `drop` may have killed the previous process just now.
                    if is_stopping.load(Ordering::Acquire) {
                        return;
                    }
                    let status = running.wait_for_exit(RUN_TIME_MAX).expect("the test ends");
                    let has_lost_lease = || {
                        running
                            .log()
                            .get(earlier_bytes..)
                            .is_some_and(|it| it.contains(LEASE_EXPIRED))
                    };
                    if !process.is_expected(status, &proxy) && !has_lost_lease() {
                        let log = fs::File::options().append(true).open(&log);
                        log.and_then(|mut log| writeln!(log, "{UNEXPECTED_EXIT}: {status}"))
                            .expect("the log is writable");
                    }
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
        self.process.kill();
    }

    /// Returns the id of the current process.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.process.id.load(Ordering::Acquire)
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
        self.process.kill();
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, it has already printed the reason.
            let _ = thread.join();
        }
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
