//! The launcher of servers and other child processes. They log to a file and never outlive the test
//! that started them.

use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::raw_client::exchange;
pub use crate::wait::TIMEOUT;
use crate::wait::poll_for;

/// The timeout of a four-letter word.
pub const WORD_TIMEOUT: Duration = Duration::from_secs(5);

/// The polling interval. It is short compared with the startup time of a server.
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// How long the kernel may take to stop all threads of a process.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of log lines that an error includes.
const LOG_TAIL_LINES: usize = 30;

/// Returns a command whose process the kernel kills when the spawning thread exits. Even a test run
/// that is killed leaves no process behind. Only Linux can do this.
#[must_use]
pub fn command(program: impl AsRef<OsStr>) -> Command {
    if !cfg!(target_os = "linux") {
        return Command::new(program);
    }
    // Calling `prctl` directly would need unsafe code. `setpriv` is part of util-linux, like
    // `taskset`.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Returns the line that gives a server with `zoo_cfg` the default shards of a host with many CPUs,
/// unless `zoo_cfg` sets them. A test then does not depend on the host that runs it.
#[must_use]
pub fn large_host(zoo_cfg: &str) -> String {
    if zoo_cfg.contains("zab.ioShards=") {
        return String::new();
    }
    let memory = zoo_cfg.lines().find_map(|it| it.strip_prefix("zab.memoryBytes=")?.parse().ok());
    format!("zab.ioShards={}\n", (memory.unwrap_or(u64::MAX) / (128 << 20)).clamp(1, 4))
}

/// Returns the peak resident memory of a process in MiB, or `None` if it has exited.
#[must_use]
pub fn peak_mib(process_id: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process_id}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib / 1024)
}

/// Returns the last `count` lines of `log`.
#[must_use]
pub fn last_lines(log: &str, count: usize) -> String {
    let lines: Vec<_> = log.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

/// Waits until the file `log` has a line with all of `words`, after the byte offset `from`.
///
/// # Errors
/// Fails after [`TIMEOUT`], with the end of the log.
pub fn wait_for_line(log: &Path, from: usize, words: &[&str]) -> Result<()> {
    poll_for(TIMEOUT, &format!("a line with {words:?} in {}", log.display()), || {
        let log = fs::read_to_string(log)?;
        let tail = log.get(from..).unwrap_or_default();
        let is_logged = tail.lines().any(|line| words.iter().all(|word| line.contains(word)));
        ensure!(is_logged, "\n{}", last_lines(tail, LOG_TAIL_LINES));
        Ok(Some(()))
    })
}

/// A child process. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command`, which should come from [`command`]. Its output is appended to the file
    /// `log`.
    ///
    /// # Errors
    /// Fails if the command cannot start or the log cannot be opened.
    pub fn start(mut command: Command, log: &Path) -> Result<Self> {
        let output = fs::OpenOptions::new().create(true).append(true).open(log);
        let output = output.with_context(|| format!("failed to open {}", log.display()))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("failed to start {command:?}"))?;
        Ok(Self { child, log: log.to_owned() })
    }

    /// Returns the process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the contents of the log file, including the output of earlier processes.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Polls `condition` until it is true. `what` describes the condition in errors.
    ///
    /// # Errors
    /// Fails with the end of the log if the process exits or `timeout` expires first.
    pub fn wait_until(
        &mut self,
        what: &str,
        timeout: Duration,
        mut condition: impl FnMut() -> bool,
    ) -> Result<()> {
        let deadline = Instant::now() + timeout;
        while !condition() {
            self.ensure_running()
                .map_err(|error| anyhow!("while waiting until {what}, {error}"))?;
            if deadline < Instant::now() {
                bail!("timed out after {timeout:?} waiting until {what}:\n{}", self.log_tail());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits until the process serves ZooKeeper clients at `address`.
    ///
    /// # Errors
    /// Fails with the end of the log if the process exits or [`TIMEOUT`] expires first.
    pub fn wait_until_serving(&mut self, address: SocketAddr) -> Result<()> {
        self.wait_until(&format!("{address} serves clients"), TIMEOUT, || {
            exchange(address, "srvr", WORD_TIMEOUT).is_ok_and(|text| text.contains("\nMode: "))
        })
    }

    /// Waits until the process logs a line that contains all of `words`.
    ///
    /// # Errors
    /// As [`wait_for_line`].
    pub fn wait_for_line(&self, words: &[&str]) -> Result<()> {
        wait_for_line(&self.log, 0, words)
    }

    /// Checks that the process has not exited.
    ///
    /// # Errors
    /// Fails with the exit status and the end of the log.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => bail!("the process exited with {status}:\n{}", self.log_tail()),
        }
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// Fails after `timeout`, with the end of the log.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if deadline < Instant::now() {
                bail!("the process did not exit within {timeout:?}:\n{}", self.log_tail());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends SIGTERM and returns the exit status.
    ///
    /// # Errors
    /// Fails if the process is still running after [`TIMEOUT`].
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_for_exit(TIMEOUT)
    }

    /// Sends a signal, such as `Signal::STOP`.
    ///
    /// # Errors
    /// Fails if the process has exited.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Sends SIGSTOP and waits until all threads have stopped. The kernel stops threads one at a
    /// time, and the process can still respond until then.
    ///
    /// # Errors
    /// Fails if the process has exited or does not stop.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        // The kernel tells the parent only when the last thread has stopped.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        poll_for(PAUSE_TIMEOUT, "all threads to stop", || {
            Ok(waitid(WaitId::Pid(Pid::from_child(&self.child)), options)?.map(drop))
        })
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the system call fails.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    fn log_tail(&self) -> String {
        last_lines(&self.log(), LOG_TAIL_LINES)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.kill();
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn shell(scratch: &TempDir, script: &str) -> Process {
        let mut command = command("sh");
        command.args(["-c", script]);
        Process::start(command, &scratch.path().join("log")).unwrap()
    }

    fn is_running(id: u32) -> bool {
        rustix::process::test_kill_process(Pid::from_raw(id.cast_signed()).unwrap()).is_ok()
    }

    #[test]
    fn error_includes_the_end_of_the_log() {
        let scratch = TempDir::new().unwrap();
        let mut process = shell(&scratch, "echo no luck; exit 7");
        let error = process.wait_until("it serves", TIMEOUT, || false).unwrap_err().to_string();
        assert!(error.contains("it serves") && error.contains("exit status: 7"), "{error}");
        assert!(error.ends_with("no luck"), "{error}");
        assert_eq!(process.wait_for_exit(TIMEOUT).unwrap().code(), Some(7));
    }

    #[test]
    fn paused_process_makes_no_progress() {
        let scratch = TempDir::new().unwrap();
        let mut process = shell(&scratch, "while :; do echo on; done");
        process.wait_until("it writes", TIMEOUT, || scratch.path().join("log").exists()).unwrap();
        process.pause().unwrap();
        let written = process.log().len();
        std::thread::sleep(Duration::from_millis(20));
        assert_eq!(process.log().len(), written);
        process.kill().unwrap();
    }

    #[test]
    fn process_is_killed_on_drop() {
        let scratch = TempDir::new().unwrap();
        let process = shell(&scratch, "exec sleep 60");
        let id = process.id();
        assert!(is_running(id));
        drop(process);
        assert!(!is_running(id));
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs setpriv")]
    fn process_is_killed_when_its_parent_thread_exits() {
        let scratch = TempDir::new().unwrap();
        let start = || {
            let process = shell(&scratch, "echo up; exec sleep 600");
            process.wait_for_line(&["up"]).unwrap();
            process
        };
        let mut process = std::thread::scope(|scope| scope.spawn(start).join().unwrap());
        let id = process.id();
        process.wait_for_exit(TIMEOUT).unwrap();
        assert!(!is_running(id));
    }
}
