//! The clients of the SASL tests: the Java client, kazoo, and a session that sends single requests.

use std::fs;
use std::path::Path;
use std::time::Duration;

use e2e::commands::run;
use e2e::local::java;
use e2e::local::python::with_kazoo;
use e2e::local::server::{Kind, Server, TIMEOUT, write_file};
use e2e::repository;
use jute::OpCode;
use testkit::raw_client::{Encoded, RawClient, SessionState};

use crate::security::quorum_tls::scenarios::NO_FIPS;

/// The timeout of a client program. A JVM on a busy machine is slow.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a server with a JAAS file, as ZooKeeper's manual describes it.
pub(crate) fn serve(kind: Kind, directory: &Path, jaas: &str, lines: &str) -> Server {
    let jaas = write_file(directory, "jaas.conf", jaas).unwrap();
    let lines = format!(
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         SERVER_JVMFLAGS=-Djava.security.auth.login.config={}\n{NO_FIPS}{lines}\n",
        jaas.display()
    );
    Server::serve_standalone(kind, directory, &lines).unwrap()
}

/// Logs the Java client in with each section of `jaas` in `logins`, and returns the outcomes.
pub(crate) fn java_logins(
    directory: &Path,
    jaas: &str,
    flags: &[&str],
    logins: &[(&str, &Server)],
) -> Vec<String> {
    let file = directory.join("client-jaas.conf");
    fs::write(&file, jaas).unwrap();
    let mut arguments = vec![
        "-XX:TieredStopAtLevel=1".to_owned(),
        format!("-Djava.security.auth.login.config={}", file.display()),
        format!("--class-path={}/*", java::jars().unwrap().display()),
    ];
    arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    arguments.push(repository().join("e2e/clients/java/Identities.java").display().to_string());
    let login =
        |(section, server): &(&str, &Server)| format!("{section}@{}", server.client_address());
    arguments.extend(logins.iter().map(login));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let output = run(CLIENT_TIMEOUT, "java", &arguments).unwrap();
    output.lines().filter_map(|line| line.strip_prefix("result ")).map(str::to_owned).collect()
}

/// Runs a script in `e2e/clients/kazoo` with more environment variables, and returns its output.
pub(crate) fn run_script(environment: &[String], script: &str, arguments: &[&str]) -> String {
    let script = repository().join("e2e/clients/kazoo").join(script).display().to_string();
    let command = [environment, &[with_kazoo().unwrap(), script]].concat();
    let command = command.iter().map(String::as_str).chain(arguments.iter().copied());
    run(CLIENT_TIMEOUT, "env", &Vec::from_iter(command)).unwrap().trim().to_owned()
}

/// Logs kazoo in with `options`, which are separated by spaces, and returns the outcome.
pub(crate) fn kazoo_login(environment: &[String], server: &Server, options: &str) -> String {
    let arguments = format!("{} {options}", server.client_address());
    run_script(environment, "login.py", &Vec::from_iter(arguments.split(' ')))
}

/// A session that sends one request at a time.
pub(crate) struct Session(RawClient);

/// The error code and the body of a response.
pub(crate) type Response = (i32, Vec<u8>);

impl Session {
    pub(crate) fn open(server: &Server) -> Self {
        let mut client = RawClient::dial(server.client_address(), TIMEOUT).unwrap();
        client.handshake(&SessionState::new(20_000)).unwrap().unwrap();
        Self(client)
    }

    /// Returns the response, or `None` if the server has closed the connection.
    pub(crate) fn call(&mut self, opcode: OpCode, body: &[u8]) -> Option<Response> {
        self.0.send(opcode, &Encoded(body)).ok()?;
        self.0.receive_reply().unwrap().map(|reply| (reply.err, reply.body.to_vec()))
    }

    pub(crate) fn send_token(&mut self, token: &[u8]) -> Response {
        self.call(OpCode::Sasl, &buffer(token)).unwrap()
    }
}

pub(crate) fn buffer(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}
