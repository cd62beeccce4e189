//! HTTPS on the AdminServer and on the metrics port, with curl as the client.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Server, TIMEOUT};
use e2e::scratch::{Scratch, free_port};
use e2e::wait::poll_for;
use serde_json::Value;
use testkit::pki::Authority;
use testkit::wait::InTime as _;

use super::fixture::{get, get_as, standalone};

/// A CA, and the stores of a server and of its clients.
struct Files {
    authority: Authority,
    scratch: Scratch,
}

impl Files {
    fn new(name: &str) -> Self {
        let files = Self { authority: Authority::new("CA"), scratch: Scratch::new(name).unwrap() };
        files.authority.write_trust_store(files.path("ca"));
        files.issue("server", &files.authority, "CN=server");
        files
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}.pem", self.scratch.path().display())
    }

    fn issue(&self, name: &str, issuer: &Authority, subject: &str) {
        issuer.issue(subject, &["127.0.0.1"]).write_key_store(self.path(name));
    }

    /// Returns the lines that set both stores below `prefix`.
    fn lines(&self, prefix: &str, trusted: &str) -> String {
        let (keys, trusted) = (self.path("server"), self.path(trusted));
        format!("{prefix}keyStore.location={keys}\n{prefix}trustStore.location={trusted}\n")
    }

    /// Returns the status, which is 0 if there is no response, and the response with its headers.
    fn curl(&self, url: &str, client: Option<&str>, authorization: &str) -> (u16, String) {
        let mut command = Command::new("curl");
        command.args([
            "-q",
            "-si",
            "--noproxy",
            "*",
            "-m",
            "60",
            "--cacert",
            &self.path("ca"),
            url,
        ]);
        command.args(["-H", &format!("Authorization: {authorization}")]);
        command.args(client.iter().flat_map(|name| ["--cert".to_owned(), self.path(name)]));
        let response =
            String::from_utf8_lossy(&command.output_in_time().unwrap().stdout).into_owned();
        (response.get(9..12).and_then(|code| code.parse().ok()).unwrap_or(0), response)
    }

    /// Returns the statuses for plain HTTP, for HTTPS, and for HTTPS as each client.
    fn statuses(&self, address: SocketAddr, path: &str, clients: &[&str]) -> Vec<u16> {
        let mut requests = vec![("http", None), ("https", None)];
        requests.extend(clients.iter().map(|client| ("https", Some(*client))));
        let url = |scheme| format!("{scheme}://{address}{path}");
        requests.into_iter().map(|(scheme, client)| self.curl(&url(scheme), client, "").0).collect()
    }
}

fn start(name: &str, kind: Kind, lines: &str) -> (Server, SocketAddr) {
    let server = standalone(name, kind, lines);
    let address = server.admin_address().unwrap();
    poll_for(TIMEOUT, "the AdminServer", || Ok(TcpStream::connect(address).ok())).unwrap();
    (server, address)
}

#[test]
fn client_certificates_are_checked_as_on_zookeeper() {
    let files = Files::new("https-clients-files");
    let (clients, unknown) = (Authority::new("Clients"), Authority::new("Unknown"));
    fs::write(files.path("both"), files.authority.pem() + &clients.pem()).unwrap();
    clients.write_trust_store(files.path("clients"));
    files.issue("super", &clients, "CN=super");
    files.issue("user", &clients, "CN=user");
    files.issue("only-quorum", &files.authority, "CN=super");
    files.issue("unknown", &unknown, "CN=super");
    for kind in [Zab, Java] {
        let lines = format!(
            "{}{}admin.forceHttps=true\nadmin.needClientAuth=true\nsecureClientPort={}\n\
             secureClientPortAddress=127.0.0.1\nadmin.rateLimiterIntervalInMS=0\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             X509AuthenticationProvider.superUser=CN=super\n",
            files.lines("ssl.quorum.", "both"),
            files.lines("ssl.", "clients"),
            free_port(),
        );
        let (_server, address) = start("https-clients", kind, &lines);
        let statuses = files.statuses(address, "/commands/ruok", &["user", "unknown"]);
        assert_eq!(statuses, [0, 0, 200, 0], "{kind:?}");
        let url = format!("https://{address}/commands/snapshot?streaming=false");
        let (status, response) = files.curl(&url, Some("super"), "x509");
        assert_eq!(status, 200, "{kind:?}: {response}");
        assert!(response.contains("max-age=86400; includeSubDomains"), "{kind:?}: {response}");
        assert_eq!(files.curl(&url, Some("only-quorum"), "x509").0, 401, "{kind:?}");
        if kind == Zab {
            assert_eq!(files.curl(&url, Some("user"), "x509").0, 403);
        }
    }
}

#[test]
fn each_mode_admits_only_its_transports() {
    let files = Files::new("https-modes-files");
    for (prefix, lines, admin, metrics) in [
        ("ssl.quorum.", "admin.forceHttps=true", [0, 200], [200, 0]),
        ("ssl.quorum.", "admin.portUnification=true\nzab.httpTls=required", [200, 200], [0, 200]),
        ("ssl.", "zab.httpTls=optional", [200, 0], [200, 200]),
    ] {
        // These ports ask for no certificate, so they need no trust store.
        let lines = format!("{prefix}keyStore.location={}\n{lines}\n", files.path("server"));
        let (server, address) = start("https-modes", Zab, &lines);
        // Connections that never complete a handshake exceed the limits, and must be evicted.
        let _idle: Vec<_> = (0..40).map(|_| TcpStream::connect(address).unwrap()).collect();
        assert_eq!(files.statuses(address, "/commands/ruok", &[]), admin, "{lines}");
        let address = server.http_address();
        assert_eq!(files.statuses(address, "/metrics", &[]), metrics, "{lines}");
        let scheme = if metrics[0] == 200 { "http" } else { "https" };
        let counted = format!("\ninsecure_admin_count {}\n", u8::from(admin == [200, 200]));
        assert!(
            files.curl(&format!("{scheme}://{address}/metrics"), None, "").1.contains(&counted)
        );
    }
}

#[test]
fn shared_port_keeps_the_rules_of_the_admin_server() {
    let files = Files::new("https-shared-files");
    files.issue("user", &files.authority, "CN=user");
    for (lines, admin, metrics) in [
        ("admin.forceHttps=true\nzab.httpTls=optional", [403, 403, 200], [200; 3]),
        ("admin.forceHttps=true", [404, 0, 0], [200, 0, 0]),
        ("admin.portUnification=true", [404, 0, 0], [200, 0, 0]),
    ] {
        let port = free_port();
        let lines = format!(
            "{}{lines}\nadmin.needClientAuth=true\nadmin.serverPort={port}\n\
             metricsProvider.httpPort={port}\n",
            files.lines("ssl.quorum.", "ca")
        );
        let _server = standalone("https-shared", Zab, &lines);
        let address = ([127, 0, 0, 1], port).into();
        assert_eq!(files.statuses(address, "/commands/ruok", &["user"]), admin, "{lines}");
        assert_eq!(files.statuses(address, "/livez", &["user"]), metrics, "{lines}");
    }
}

#[test]
fn unusable_stores_disable_the_admin_server_but_not_the_server() {
    let lines = "admin.forceHttps=true\nssl.quorum.keyStore.location=missing.pem\n";
    let server = standalone("https-unusable", Zab, lines);
    server.wait_for_line(&["the AdminServer is disabled"]).unwrap();
    TcpStream::connect(server.admin_address().unwrap()).unwrap_err();
}

#[test]
fn renewed_certificate_is_served_and_reported_without_a_restart() {
    let files = Files::new("https-reload-files");
    let lines = files.lines("ssl.", "ca") + "zab.httpTls=optional\n";
    let (server, _) = start("https-reload", Zab, &lines);
    let wait_for = |what: &str, condition: &dyn Fn(&Value) -> bool| {
        let found = || {
            let status: Value = serde_json::from_str(&server.http_get("/status")?.1)?;
            Ok(Some(status["tls"]["client"].clone()).filter(condition))
        };
        poll_for(TIMEOUT, what, found).unwrap()
    };
    let url = format!("https://{}/metrics", server.http_address());
    fs::write(files.path("server"), "damaged").unwrap();
    wait_for("the error", &|it| it["error"].is_string());
    assert_eq!(files.curl(&url, None, "").0, 200);

    let other = Authority::new("Other");
    let renewed = other.issue("CN=renewed", &["127.0.0.1"]);
    other.write_trust_store(files.path("ca"));
    renewed.write_key_store(files.path("server"));
    let renewed = tls::Certificate::from_der(&renewed.certificate_der).unwrap();
    let trusted = tls::Certificate::all_from_pem(other.pem().as_bytes()).unwrap()[0].sha256();
    let expected = serde_json::json!({
        "certificate_sha256": renewed.sha256(),
        "not_after": renewed.not_after(),
        "trusted_sha256": [trusted],
        "error": null,
    });
    wait_for("the new certificate", &|it| *it == expected);
    let metrics = files.curl(&url, None, "").1;
    let expiry = format!("_expiry_timestamp_seconds{{store=\"client\"}} {}", renewed.not_after());
    assert!(metrics.contains(&expiry), "{metrics}");
    assert!(!metrics.contains("zab_tls_reload_failures_total{store=\"client\"} 0"), "{metrics}");
}

#[test]
fn no_response_and_no_log_line_shows_a_secret() {
    let files = Files::new("https-secrets-files");
    let lines = format!(
        "{}admin.portUnification=true\n4lw.commands.whitelist=*\n\
         ssl.quorum.keyStore.password=hunter2\nssl.trustStore.password=hunter2\n\
         SERVER_JVMFLAGS=-Dzookeeper.ssl.quorum.trustStore.password=hunter2 \
         -Dzookeeper.SASLAuthenticationProvider.superPassword=hunter2 -Dmy.login=hunter2\n",
        files.lines("ssl.quorum.", "ca")
    );
    let (server, _) = start("https-secrets", Zab, &lines);
    let links = get(&server, "");
    let commands = links.text().split("/commands/").skip(1).filter_map(|it| it.split('"').next());
    let commands: Vec<_> = commands.collect();
    assert!(commands.contains(&"system_properties"), "{commands:?}");
    let mut shown = String::new();
    for command in commands {
        let reply = get_as(&server, "Authorization: digest super:hunter2\r\n", command);
        shown += &String::from_utf8_lossy(&reply.body);
    }
    shown.extend(["/metrics", "/status"].map(|path| server.http_get(path).unwrap().1));
    shown.extend(["conf", "envi", "mntr"].map(|word| server.four_letter_word(word).unwrap()));
    shown += &server.log();
    let keys = fs::read_to_string(files.path("server")).unwrap();
    for secret in ["hunter2", "lK75jTNcA", keys.lines().nth(2).unwrap()] {
        assert_eq!(shown.lines().find(|line| line.contains(secret)), None);
    }
}
