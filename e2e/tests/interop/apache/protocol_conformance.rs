//! Compares the responses of zab-server and Apache ZooKeeper to well-formed and malformed requests.
//! Responses must match byte for byte, except for timestamps, session ids and the order of
//! unordered lists.
//!
//! Both servers receive the same steps. The golden file [`GOLDEN`] holds the responses of Apache
//! ZooKeeper, with the exceptions in [`INTENDED_DIFFERENCES`]. `UPDATE_GOLDENFILES=1` regenerates
//! it.

use std::io::ErrorKind;
use std::time::Duration;

use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::Server;
use testkit::conformance::{
    self, ConformanceDriver, ServerOutput, ServerUnderTest as AnySide, golden_text,
};
use testkit::raw_client::RawClient;

/// How long the test waits before it records that a server sends nothing.
const SILENCE: Duration = Duration::from_secs(4);

/// The steps for which zab-server deliberately differs: the step name, zab-server's response, and
/// the reason.
const INTENDED_DIFFERENCES: &[(&str, &[&str], &str)] = &[
    (
        "removeWatches of type 1 from /",
        &["xid old ok"],
        "an empty path means the root for watches too; Apache ZooKeeper stores such a watch but \
         never fires it",
    ),
    (
        "removeWatches of type 2 from /",
        &["xid old ok"],
        "an empty path means the root for watches too",
    ),
    ("createSession", &["xid -1 Unimplemented", "closed"], "only servers may send this request"),
    (
        "deleteContainer",
        &["xid new Unimplemented"],
        "only the leader may issue this request, because it skips ACL checks",
    ),
];

#[test]
fn responses_match_apache_zookeeper() {
    let steps = conformance::steps();
    let (java, zab) = (
        ServerUnderTest::start("conformance-java", Java),
        ServerUnderTest::start("conformance-zab", Zab),
    );
    let (mut java, mut zab) = (ConformanceDriver::new(java), ConformanceDriver::new(zab));
    let mut differences = Vec::new();
    let mut intended: Vec<_> = INTENDED_DIFFERENCES.to_vec();
    let mut golden = Vec::new();
    for step in &steps {
        let (from_java, from_zab) = (java.run(step), zab.run(step));
        let position = intended.iter().position(|(name, ..)| *name == step.name);
        let expected: Vec<String> = match position {
            Some(at) => intended.remove(at).1.iter().map(|&line| line.to_owned()).collect(),
            None => from_java.clone(),
        };
        if from_zab != expected || (position.is_some() && from_zab == from_java) {
            differences.push(format!(
                "{}\n  Apache ZooKeeper  {from_java:?}\n  zab-server        {from_zab:?}",
                step.name
            ));
        }
        golden.push((step.name.as_str(), expected));
    }
    let golden = golden_text(golden.iter().map(|(name, lines)| (*name, &lines[..])));
    let file = e2e::repository().join(GOLDEN);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&file, &golden).unwrap();
    }
    assert!(intended.is_empty(), "INTENDED_DIFFERENCES names unknown steps: {intended:?}");
    let count = differences.len();
    assert!(count == 0, "{count} of {} steps differ:\n{}", steps.len(), differences.join("\n"));
    assert!(std::fs::read_to_string(&file).unwrap() == golden, "{} is out of date", file.display());
}

/// The golden file with the expected responses.
const GOLDEN: &str = "server/replica/testdata/answers";

/// A standalone server process and a raw connection to it.
struct ServerUnderTest {
    server: Server,
    client: Option<RawClient>,
}

impl ServerUnderTest {
    fn start(name: &str, kind: Kind) -> Self {
        let lines = "maxSessionTimeout=600000\nmaxClientCnxns=0\n";
        Self { server: Server::temporary(name, kind, lines).unwrap(), client: None }
    }
}

impl AnySide for ServerUnderTest {
    fn open(&mut self) {
        self.client = Some(RawClient::dial(self.server.client_address(), SILENCE).unwrap());
    }

    fn send(&mut self, bytes: &[u8]) {
        self.client.as_mut().expect("the connection is open").send_bytes(bytes);
    }

    fn receive(&mut self) -> ServerOutput {
        match self.client.as_mut().expect("the connection is open").receive_frame() {
            Ok(Some(body)) => ServerOutput::Frame(body.to_vec()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => ServerOutput::Nothing,
            _ => ServerOutput::Closed,
        }
    }
}
