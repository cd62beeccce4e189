//! A standalone server with an AdminServer, and an HTTP client for it.

use std::net::SocketAddr;

use client::{Acl, Client, CreateMode, Events, Watch};
use e2e::local::clients::Clients;
use e2e::local::server::{ADMIN_SERVER, Kind, Server};
use jute::OpCode;
use jute::request::AddWatchRequest;
use serde_json::Value;

/// The line that defines the superuser, and the header with its credentials.
pub(crate) const SUPERUSER: &str =
    "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";
pub(crate) const AS_SUPERUSER: &str = "Authorization: digest super:secret\r\n";

/// Starts a standalone server with an AdminServer and a superuser.
pub(crate) fn standalone(name: &str, kind: Kind, lines: &str) -> Server {
    Server::temporary(name, kind, &format!("{ADMIN_SERVER}{SUPERUSER}{lines}")).unwrap()
}

/// An HTTP response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("not JSON: {}", self.text()))
    }
}

pub(crate) fn send(address: SocketAddr, request: &str, headers: &str, body: &[u8]) -> Reply {
    let (head, body) = testkit::raw_client::http(address, request, headers, body).unwrap();
    Reply { status: head[9..12].parse().unwrap(), head, body }
}

pub(crate) fn get_as(server: &Server, headers: &str, command: &str) -> Reply {
    send(server.admin_address().unwrap(), &format!("GET /commands/{command}"), headers, &[])
}

pub(crate) fn get(server: &Server, command: &str) -> Reply {
    get_as(server, "", command)
}

/// Opens a session with a persistent znode, an ephemeral znode, and watches of all four kinds. Its
/// timeout is long, so that no ping changes the statistics during a test.
pub(crate) fn busy_client(clients: &Clients, server: &Server) -> (Client, Events) {
    let mut config = client::Config::new(&server.client_address().to_string());
    config.session_timeout_ms = 600_000;
    let (client, events) = clients.wait(Client::connect(config)).unwrap();
    let open = [Acl::OPEN];
    clients.wait(client.create("/persistent", b"data", &open, CreateMode::Persistent)).unwrap();
    clients.wait(client.create("/ephemeral", b"", &open, CreateMode::Ephemeral)).unwrap();
    clients.wait(client.get_children("/zookeeper", Watch::Set)).unwrap();
    for (path, mode) in [("/nothing", 0), ("/nothing", 1), ("/recursive", 1)] {
        let request = AddWatchRequest { path: path.into(), mode };
        clients.wait(client.start(OpCode::AddWatch, &request)).unwrap();
    }
    clients.wait(client.exists("/persistent", Watch::Set)).unwrap();
    (client, events)
}

/// The line that allows the session timeout of [`busy_client`].
pub(crate) const LONG_SESSIONS: &str = "maxSessionTimeout=600000\n";

/// Returns the lines of the response to a four-letter word, with every number replaced by `N` and
/// without the parts that name the build, a directory or a date.
pub(crate) fn layout(server: &Server, word: &str) -> Vec<String> {
    let response = server.four_letter_word(word).unwrap();
    // Apache ZooKeeper also lists expiry times that have no entry left.
    let lines = response.split('\n').filter(|line| !line.starts_with("0 expire at "));
    let layout = |line: &str| {
        let labels = ["Zookeeper version: 3.", "Dir=", " expire at "];
        let end = labels.iter().find_map(|label| Some(line.find(label)? + label.len()));
        let mut layout = String::new();
        let line = line[..end.unwrap_or(line.len())].replace("-1", "1");
        for part in line.split_inclusive(|it: char| !it.is_ascii_alphanumeric()) {
            let is_number = part.starts_with(|it: char| it.is_ascii_digit());
            let rest = part.trim_start_matches(|it: char| it.is_ascii_hexdigit() || it == 'x');
            layout += &if is_number { format!("N{rest}") } else { part.to_owned() };
        }
        layout
    };
    lines.map(layout).collect()
}
