//! A real S3 server for tests: SeaweedFS, which `e2e/tool` installs on first use.
//!
//! It checks signatures, and supports multipart uploads and conditional puts. Starting it takes
//! about three seconds. `cargo test` needs only Rust, so a test that uses this server is ignored
//! and lives in a module named `s3`, which the stage `s3` runs.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::ports::free_port;
use crate::process::{self, Process};

/// The bucket that exists when the server has started.
pub const BUCKET: &str = "backups";

/// The only access key that the server accepts.
pub const ACCESS_KEY_ID: &str = "test-access-key";

/// The secret of [`ACCESS_KEY_ID`].
pub const SECRET_ACCESS_KEY: &str = "test-secret-key";

/// The region that requests are signed for.
pub const REGION: &str = "us-east-1";

/// The script that installs and runs the pinned servers.
pub(crate) const TOOL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../e2e/tool");

/// How long a start may take. It includes the first download, on an overloaded machine.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(300);

/// The components of SeaweedFS. Each has an HTTP port and a gRPC port.
const COMPONENTS: [&str; 4] = ["s3", "master", "volume", "filer"];

/// The ports of one component.
#[derive(Debug)]
struct Ports {
    component: &'static str,
    http: u16,
    grpc: u16,
}

/// A running or stopped S3 server. Dropping it kills the server and deletes its objects.
///
/// The kernel also kills the server when the thread that started it exits.
#[derive(Debug)]
pub struct S3Server {
    host: IpAddr,
    ports: [Ports; 4],
    directory: TempDir,
    process: Option<Process>,
}

impl S3Server {
    /// Starts a server on 127.0.0.1, with the empty bucket [`BUCKET`].
    ///
    /// # Panics
    /// If SeaweedFS cannot be installed or does not start. The message includes its log.
    #[must_use]
    pub fn start() -> Self {
        Self::start_on(Ipv4Addr::LOCALHOST.into())
    }

    /// Starts a server whose S3 port listens on `host`. Its other ports stay on 127.0.0.1.
    ///
    /// # Panics
    /// Like [`Self::start`].
    #[must_use]
    pub fn start_on(host: IpAddr) -> Self {
        let port = || free_port(Ipv4Addr::LOCALHOST);
        let ports = COMPONENTS.map(|component| Ports { component, http: port(), grpc: port() });
        let directory = TempDir::with_prefix("zab-s3-").expect("a temporary directory");
        let mut server = Self { host, ports, directory, process: None };
        server.restart();
        server.wait_until("the bucket exists", |server| {
            server.request("PUT", BUCKET, None).is_ok()
                || server.request("GET", BUCKET, None).is_ok()
        });
        server
    }

    /// Returns the address of the S3 port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.ports[0].http)
    }

    /// Returns the URL of the server, such as `http://127.0.0.1:12000`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address())
    }

    /// Returns the environment variables that point an S3 client at this server.
    #[must_use]
    pub fn environment(&self) -> [(&'static str, String); 5] {
        [
            ("AWS_ENDPOINT_URL", self.endpoint()),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY.to_owned()),
        ]
    }

    /// Kills the server with SIGKILL. Its objects and its address stay for [`Self::restart`].
    pub fn stop(&mut self) {
        self.process = None;
        // SeaweedFS has no option for the place of these sockets.
        for Ports { component, grpc, .. } in &self.ports {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{component}-grpc-{grpc}.sock"));
        }
    }

    /// Kills the server if it runs, starts it again, and waits until it serves.
    ///
    /// # Panics
    /// Like [`Self::start`].
    pub fn restart(&mut self) {
        self.stop();
        let log = self.directory.path().join("log");
        self.process = Some(Process::start(self.command(), &log).expect("SeaweedFS starts"));
        self.wait_until("it serves", |server| server.request("GET", "", None).is_ok());
    }

    /// Sends a signed request for `path`, such as `backups/key`, and returns the response body.
    /// `path` must be URL-encoded.
    ///
    /// # Errors
    /// Fails if the server is unreachable or responds with an error.
    ///
    /// # Panics
    /// If curl is not installed.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&[u8]>,
    ) -> Result<Vec<u8>, String> {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*"])
            .args(["--max-time", "120", "--request", method])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3")])
            .args(["--user", &format!("{ACCESS_KEY_ID}:{SECRET_ACCESS_KEY}")])
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .arg(format!("{}/{path}", self.endpoint()));
        let upload = tempfile::NamedTempFile::new().expect("a temporary file");
        if let Some(body) = body {
            fs::write(upload.path(), body).expect("the temporary file is writable");
            curl.arg("--upload-file").arg(upload.path());
        }
        let output = curl.output().expect("curl is installed");
        if output.status.success() {
            return Ok(output.stdout);
        }
        let [error, body] = [&output.stderr, &output.stdout].map(|it| String::from_utf8_lossy(it));
        Err(format!("{method} /{path} failed: {error}{body}"))
    }

    /// Returns the sorted keys of all objects in [`BUCKET`].
    ///
    /// # Errors
    /// Fails like [`Self::request`], or if the bucket has more objects than one response lists.
    pub fn keys(&self) -> Result<Vec<String>, String> {
        let listing = self.request("GET", &format!("{BUCKET}?list-type=2"), None)?;
        let listing = String::from_utf8_lossy(&listing);
        if listing.contains("<IsTruncated>true") {
            return Err(format!("the bucket {BUCKET} has more than 1000 objects"));
        }
        let keys = listing.split("<Key>").skip(1).filter_map(|rest| rest.split_once("</Key>"));
        let mut keys: Vec<String> = keys.map(|(key, _)| key.to_owned()).collect();
        keys.sort();
        Ok(keys)
    }

    fn command(&self) -> Command {
        let directory = self.directory.path();
        let mut command = process::command(TOOL);
        command.args(["weed", "server", "-dir=."]);
        // Without `-ip`, SeaweedFS listens on the machine's public address.
        command.args(["-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none"]);
        command.args(["-s3", &format!("-s3.ip.bind={}", self.host), "-s3.port.iceberg=0"]);
        command.args(["-s3.localSocket=s3.socket", "-filer.localSocket=filer.socket"]);
        // The defaults expect large disks that are mostly empty.
        command.args(["-master.volumeSizeLimitMB=256", "-volume.max=100"]);
        command.arg("-volume.minFreeSpace=64MiB");
        for Ports { component, http, grpc } in &self.ports {
            command.arg(format!("-{component}.port={http}"));
            command.arg(format!("-{component}.port.grpc={grpc}"));
        }
        command
            .current_dir(directory)
            .env("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID)
            .env("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY);
        command
    }

    fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let mut process = self.process.take().expect("the server is running");
        process.wait_until(what, START_TIMEOUT, || condition(self)).expect("SeaweedFS starts");
        self.process = Some(process);
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.stop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs SeaweedFS; the stage s3 runs it"]
    fn objects_survive_a_restart() {
        let mut server = S3Server::start();
        server.request("PUT", "backups/a/b", Some(b"first")).unwrap();
        server.stop();
        server.keys().unwrap_err();
        server.restart();
        server.request("PUT", "backups/c", Some(b"second")).unwrap();
        assert_eq!(server.keys().unwrap(), ["a/b", "c"]);
        assert_eq!(server.request("GET", "backups/a/b", None).unwrap(), b"first");
    }
}
