//! Microsoft's emulator of Azure Blob Storage for tests: Azurite, which `e2e/tool` installs on
//! first use.
//!
//! It checks signatures. `cargo test` needs only Rust, so a test that uses it is ignored and lives
//! in a module named `azure`, which the stage `azure` runs.

use std::net::{Ipv4Addr, SocketAddr};

use tempfile::TempDir;

use crate::ports::free_port;
use crate::process::{self, Process, WORD_TIMEOUT};
use crate::raw_client::exchange;
use crate::s3::{START_TIMEOUT, TOOL};

/// The only storage account.
pub const ACCOUNT: &str = "testaccount";

/// The key of [`ACCOUNT`], which is `test-account-key` in Base64.
pub const ACCOUNT_KEY: &str = "dGVzdC1hY2NvdW50LWtleQ==";

/// A shared access signature (SAS) that allows everything in [`ACCOUNT`] until 2100. It is what
/// `generate_account_sas` of Microsoft's Python SDK returns for [`ACCOUNT_KEY`].
pub const SAS_TOKEN: &str = "se=2100-01-01T00%3A00%3A00Z&sp=rwdlac&sv=2026-10-06&ss=b&srt=sco&sig=o2gbziGC/m45tyW/KKHCOXM2wbVc8/UfBfjQhEJcLd8%3D";

/// The container that exists when the server has started.
pub const CONTAINER: &str = "backups";

/// A running server. Dropping it kills the server and deletes its blobs.
#[derive(Debug)]
pub struct AzureServer {
    address: SocketAddr,
    _process: Process,
    _directory: TempDir,
}

impl AzureServer {
    /// Starts a server on 127.0.0.1, with the empty container [`CONTAINER`].
    ///
    /// # Panics
    /// If Azurite cannot be installed or does not start. The message includes its log.
    #[must_use]
    pub fn start() -> Self {
        let directory = TempDir::with_prefix("zab-azure-").expect("a temporary directory");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port(Ipv4Addr::LOCALHOST)));
        let mut command = process::command(TOOL);
        command.args(["azurite-blob", "--disableTelemetry", "--skipApiVersionCheck"]);
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &address.port().to_string()]);
        command.current_dir(&directory).env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{ACCOUNT_KEY}"));
        let log = directory.path().join("log");
        let mut process = Process::start(command, &log).expect("Azurite starts");
        let create = format!(
            "PUT /{ACCOUNT}/{CONTAINER}?restype=container&{SAS_TOKEN} HTTP/1.1\r\n\
             Host: {address}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
        // An attempt that timed out may have created the container.
        let exists = |response: String| {
            response.starts_with("HTTP/1.1 201") || response.contains("ContainerAlreadyExists")
        };
        let has_container = || exchange(address, &create, WORD_TIMEOUT).is_ok_and(exists);
        process
            .wait_until("the container exists", START_TIMEOUT, has_container)
            .expect("it starts");
        Self { address, _process: process, _directory: directory }
    }

    /// Returns the URL of the account, such as `http://127.0.0.1:12000/testaccount`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}/{ACCOUNT}", self.address)
    }
}
