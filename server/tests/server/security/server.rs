//! Runs a server on free loopback ports, and sends it words and HTTP requests.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;
use testkit::free_port;

/// The timeout for any wait. It is far above the normal duration, to allow for a busy machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The credentials of every server's superuser.
pub(crate) const SUPERUSER: &str = "super:kestrel-password";

/// A server process, which is killed on drop. Its AdminServer shares the HTTP port.
pub(crate) struct Server {
    pub(crate) client_port: u16,
    http_port: u16,
    process: Child,
    directory: TempDir,
}

impl Server {
    /// Starts a server whose `zoo.cfg` also has `lines`, and waits until it serves.
    pub(crate) fn start(lines: &str) -> Self {
        let mut server = Self::spawn(tempfile::tempdir().unwrap(), lines, &[]);
        server.wait_until_serving();
        server
    }

    /// Starts a server that has `directory` as its working directory.
    pub(crate) fn spawn(directory: TempDir, lines: &str, variables: &[(&str, &str)]) -> Self {
        let digest = tree::acl::digest_id(SUPERUSER);
        let lines = format!("DigestAuthenticationProvider.superDigest={digest}\n{lines}");
        Self::spawn_with_only(directory, &lines, variables)
    }

    pub(crate) fn start_without_superuser() -> Self {
        let mut server = Self::spawn_with_only(tempfile::tempdir().unwrap(), "", &[]);
        server.wait_until_serving();
        server
    }

    fn spawn_with_only(directory: TempDir, lines: &str, variables: &[(&str, &str)]) -> Self {
        let [client_port, http_port] = [(); 2].map(|()| free_port(Ipv4Addr::LOCALHOST));
        let zoo_cfg = format!(
            "dataDir=data\npreAllocSize=1024\nclientPortAddress=127.0.0.1\nclientPort={client_port}\n\
             metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={http_port}\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={http_port}\n\
             admin.rateLimiterIntervalInMS=0\n{lines}"
        );
        fs::write(directory.path().join("zoo.cfg"), zoo_cfg).unwrap();
        let log = fs::File::create(directory.path().join("server.log")).unwrap();
        let mut command = command(directory.path());
        command.arg("zoo.cfg").envs(variables.iter().copied());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        Self { client_port, http_port, process: command.spawn().unwrap(), directory }
    }

    pub(crate) fn wait_until_serving(&mut self) {
        self.wait_until("it serves", |server| {
            assert!(server.process.try_wait().unwrap().is_none(), "{}", server.log());
            let answers = |port, request: &str| exchange(port, request.as_bytes());
            answers(server.client_port, "srvr").contains("Mode: ")
                && answers(server.http_port, "GET /commands HTTP/1.0\r\n\r\n").contains("ruok")
        });
    }

    pub(crate) fn terminate(&self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
    }

    /// Stops all threads of the server. Its connections stay open.
    pub(crate) fn pause(&self) {
        let process = Pid::from_child(&self.process);
        kill_process(process, Signal::STOP).unwrap();
        waitpid(Some(process), WaitOptions::UNTRACED).unwrap();
    }

    pub(crate) fn wait_for_exit(&mut self) {
        self.wait_until("it exits", |server| server.process.try_wait().unwrap().is_some());
    }

    pub(crate) fn wait_for_log(&mut self, text: &str) {
        self.wait_until(&format!("it logs {text:?}"), |server| server.log().contains(text));
    }

    fn wait_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        let start = Instant::now();
        while !is_done(self) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "timed out until {what}: {}", self.log());
            sleep(Duration::from_millis(20));
        }
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("server.log")).unwrap()
    }

    /// Returns the response to a four-letter word.
    pub(crate) fn word(&self, word: &str) -> String {
        exchange(self.client_port, word.as_bytes())
    }

    /// Sends a request such as `GET /status`. Returns the status and the whole response.
    pub(crate) fn http(&self, request: &str, headers: &[&str]) -> (u16, String) {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let request = format!("{request} HTTP/1.0\r\n{headers}Content-Length: 0\r\n\r\n");
        let response = exchange(self.http_port, request.as_bytes());
        (response[9..12].parse().unwrap(), response)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns a command that runs the server in `directory`, with an empty environment.
pub(crate) fn command(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zab-server"));
    command.current_dir(directory).env_clear().stdin(Stdio::null());
    command
}

pub(crate) fn dial(port: u16) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Sends `request`, and returns what arrives until the connection ends or fails.
pub(crate) fn exchange(port: u16, request: &[u8]) -> String {
    let mut response = Vec::new();
    let _ = dial(port).and_then(|mut stream| {
        stream.write_all(request)?;
        stream.read_to_end(&mut response)
    });
    String::from_utf8_lossy(&response).into_owned()
}
