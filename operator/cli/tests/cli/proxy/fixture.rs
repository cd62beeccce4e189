//! A running `zab proxy`.

use std::net::{Ipv4Addr, SocketAddr};

use tempfile::TempDir;
use testkit::process::{self, Process, TIMEOUT};
use testkit::raw_client::{RawClient, http_get, http_text};
use testkit::wait::poll_for;

use crate::server::Server;

pub(super) const SESSION_TIMEOUT_MS: i32 = 60_000;

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    pub(super) process: Process,
    pub(super) http: SocketAddr,
    _directory: TempDir,
}

impl Proxy {
    pub(super) fn start(options: &[&str]) -> Self {
        let host = Ipv4Addr::LOCALHOST;
        let [address, http] = [(); 2].map(|()| SocketAddr::from((host, testkit::free_port(host))));
        let mut command = process::command(env!("CARGO_BIN_EXE_zab"));
        command.env_clear().arg("proxy").args(options);
        command.args([format!("--listen={address}"), format!("--http={http}")]);
        let directory = tempfile::tempdir().unwrap();
        let process = Process::start(command, &directory.path().join("log")).unwrap();
        process.wait_for_line(&["the proxy is listening"]).unwrap();
        Self { address, process, http, _directory: directory }
    }

    pub(super) fn before(servers: &[Server]) -> Self {
        Self::start(&["--server", &Vec::from_iter(servers.iter().map(|it| &*it.address)).join(",")])
    }

    /// Opens a session whose client never reconnects.
    pub(super) fn connect(&self) -> RawClient {
        RawClient::connect(self.address, SESSION_TIMEOUT_MS).unwrap()
    }

    pub(super) fn get(&self, path: &str) -> String {
        http_get(self.http, path).unwrap()
    }

    pub(super) fn metric(&self, name: &str) -> u64 {
        let (text, name) = (self.get("/metrics"), format!("zab_proxy_{name} "));
        text.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
    }

    pub(super) fn closes(&self, reason: &str) -> u64 {
        self.metric(&format!("closes_total{{reason=\"{reason}\"}}"))
    }

    pub(super) fn wait_for_moves(&self, count: u64) {
        poll_for(TIMEOUT, "moves", || Ok((self.metric("moves_total") >= count).then_some(())))
            .unwrap();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        println!("{}", self.process.log());
    }
}

/// Returns the setting for the superuser `super` with the password `secret`.
pub(super) fn superuser() -> String {
    format!("DigestAuthenticationProvider.superDigest={}\n", tree::acl::digest_id("super:secret"))
}

/// Makes a server give up at most `count` clients, with the request that `zab rebalance` sends. If
/// it has fewer, a session that returns at once may be moved twice.
pub(super) fn shed(server: &Server, count: usize) {
    let request = format!("GET {}?count={count}", api::top::SHED_PATH);
    let login = "Authorization: Basic c3VwZXI6c2VjcmV0\r\n";
    let response = http_text(server.address.parse().unwrap(), &request, login, "").unwrap();
    assert!(response.contains(" 200 "), "{response}");
}
