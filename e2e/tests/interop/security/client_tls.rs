//! The Java client over TLS, against Apache ZooKeeper and zab-server, with stores from `keytool`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use e2e::local::java;
use e2e::local::keytool::keytool;
use e2e::local::process::{self, Process};
use e2e::local::server::{Kind, Server, TIMEOUT};
use e2e::scratch::{Scratch, free_port, last_lines};

const PASSWORD: &str = "changeit";

/// A subject with escapes, a multi-valued component, non-ASCII text and attributes that have no
/// keyword in RFC 2253.
const SUBJECT: &str = "EMAILADDRESS=a@b.test, CN=Zo\\c3\\ab\\=x, SERIALNUMBER=42, OU=a+UID=u1, \
                       O=Acme\\, Inc., C=DE, DC=test";

/// Creates a key store with a self-signed certificate, and a trust store with that certificate. The
/// extension of `name` selects their type.
fn create_stores(directory: &Path, name: &str, subject: &str, algorithm: &str) -> Result<()> {
    let kind = if name.ends_with(".jks") { "JKS" } else { "PKCS12" };
    let run = |store: &str, arguments: &[&str]| {
        let common = ["-alias", "own", "-storetype", kind, "-storepass", PASSWORD, "-keystore"];
        keytool(directory, &[arguments, &common, &[store]].concat())
    };
    let key = ["-genkeypair", "-keypass", PASSWORD, "-keyalg", algorithm, "-dname", subject];
    run(name, &[&key[..], &["-ext", "SAN=ip:127.0.0.1,dns:localhost"]].concat())?;
    run(name, &["-exportcert", "-file", "own.der"])?;
    run(&format!("trust-{name}"), &["-importcert", "-noprompt", "-file", "own.der"])?;
    Ok(())
}

/// Returns `more`, and the settings of a party that has the key store `own` and trusts `other`.
fn settings(directory: &Path, own: &str, other: &str, more: &[&str]) -> Vec<String> {
    let mut settings = vec![
        format!("ssl.keyStore.location={}/{own}", directory.display()),
        format!("ssl.keyStore.password={PASSWORD}"),
        format!("ssl.trustStore.location={}/trust-{other}", directory.display()),
        format!("ssl.trustStore.password={PASSWORD}"),
    ];
    settings.extend(more.iter().map(|&setting| setting.to_owned()));
    settings
}

/// Runs `commands` in ZooKeeper's command-line client, and returns what it prints.
fn run_client(directory: &Path, port: u16, settings: &[String], commands: &str) -> Result<String> {
    let script = directory.join("commands");
    fs::write(&script, commands)?;
    fs::write(
        directory.join("logback.xml"),
        "<configuration><root level=\"OFF\"/></configuration>",
    )?;
    let mut command = process::command("sh");
    command.args(["-c", "exec java \"$@\" < \"$0\""]).arg(script);
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8"]);
    command.args(["-Dstdout.encoding=UTF-8", "-Dzookeeper.client.secure=true"]);
    command.arg("-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty");
    command.args(settings.iter().map(|setting| format!("-Dzookeeper.{setting}")));
    command.arg("-cp").arg(format!("{}/*:{}", java::jars()?.display(), directory.display()));
    command.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &format!("127.0.0.1:{port}")]);
    let mut client = Process::start(command, &directory.join("client.log"))?;
    ensure!(client.wait_for_exit(TIMEOUT)?.success(), "the client failed: {}", client.log());
    Ok(client.log())
}

/// Starts a server, and lets the Java client create a znode for its own identity and read it back.
/// Returns the x509 id in the znode's ACL.
fn x509_id(
    kind: Kind,
    stores: &Path,
    [server, client]: [&str; 2],
    more: &[&str],
) -> Result<String> {
    let (scratch, port) = (Scratch::new("client-tls-server")?, free_port());
    let lines = format!(
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         secureClientPortAddress=127.0.0.1\nsecureClientPort={port}\n{}\n",
        settings(stores, server, client, more).join("\n")
    );
    let running = Server::serve_standalone(kind, scratch.path(), &lines)?;
    let value = "v".repeat(100_000);
    let commands = format!("create /own {value} auth::cdrwa\nget /own\ngetAcl /own\nquit\n");
    let printed =
        run_client(scratch.path(), port, &settings(stores, client, server, more), &commands)
            .with_context(|| {
                format!("the log of {}: {}", kind.name(), last_lines(&running.log(), 30))
            })?;
    ensure!(printed.contains(&value), "the client did not read the value: {printed}");
    let id = printed.lines().find_map(|line| line.strip_prefix("'x509,'"));
    // The command-line client prints a comma as `%2C`.
    id.map(|id| id.replace("%2C", ","))
        .with_context(|| format!("the ACL has no x509 id: {printed}"))
}

#[test]
fn java_client_gets_the_same_x509_id_from_both_servers() {
    let scratch = Scratch::new("client-tls-stores").unwrap();
    let stores = scratch.path();
    create_stores(stores, "ec.jks", SUBJECT, "EC").unwrap();
    create_stores(stores, "rsa.p12", "CN=rsa", "RSA").unwrap();
    let expected = x509_id(Kind::Java, stores, ["rsa.p12", "ec.jks"], &[]).unwrap();
    assert!(expected.contains("CN=Zoë\\=x,2.5.4.5=#13023432,"), "{expected}");
    assert_eq!(x509_id(Kind::Zab, stores, ["rsa.p12", "ec.jks"], &[]).unwrap(), expected);
    // The two sides swap their stores, so that the server reads each type in both roles.
    let older = &["ssl.protocol=TLSv1.2", "ssl.enabledProtocols=TLSv1.2"];
    assert_eq!(x509_id(Kind::Zab, stores, ["ec.jks", "rsa.p12"], older).unwrap(), "CN=rsa");
}
