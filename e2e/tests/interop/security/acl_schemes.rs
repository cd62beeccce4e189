//! The ACL schemes `x509` and `sasl`, and their superusers, in mixed ensembles.
//!
//! One member is an Apache ZooKeeper, and member 2 leads. Every check runs through both members, so
//! Apache ZooKeeper confirms each expected value.

use std::net::Ipv4Addr;

use anyhow::Result;
use client::{Acl, Client, Config, CreateMode, Error, ErrorCode, Id, Options, Tls, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{TIMEOUT, write_file};
use jute::response::WhoAmIResponse;
use jute::{Decode as _, OpCode};
use testkit::free_port;
use testkit::pki::Authority;

use crate::security::quorum_tls::scenarios::NO_FIPS;

const JAAS: &str = r#"Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob="secret" user_eve="secret" user_admin="secret" user_super="secret";
};"#;

const LINES: &str = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
                     authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                     secureClientPortAddress=127.0.0.1\n\
                     X509AuthenticationProvider.superUser=CN=root\n\
                     superUser.second=admin\n";

#[test]
fn x509_and_sasl_acls_work_under_a_zab_leader() {
    check_both_members("acl-schemes-zab", [Java, Zab]).unwrap();
}

#[test]
fn x509_and_sasl_acls_work_under_a_java_leader() {
    check_both_members("acl-schemes-java", [Zab, Java]).unwrap();
}

fn check_both_members(name: &str, kinds: [Kind; 2]) -> Result<()> {
    let mut ensemble = Ensemble::with_lines(name, &kinds, LINES)?;
    let (authority, clients) = (&Authority::new("Test CA"), &Clients::new()?);
    let directory = ensemble.directory();
    let key = write_file(directory, "key.pem", authority.issue("CN=zk", &["127.0.0.1"]).pem())?;
    let trust = write_file(directory, "trust.pem", authority.pem())?;
    let jaas = write_file(directory, "jaas.conf", JAAS)?;
    let (key, trust, jaas) = (key.display(), trust.display(), jaas.display());
    let ports = [1, 2].map(|id| (id, free_port(Ipv4Addr::LOCALHOST)));
    for (id, port) in ports {
        let lines = format!(
            "secureClientPort={port}\nssl.keyStore.location={key}\nssl.trustStore.location={trust}\n\
             SERVER_JVMFLAGS=-Djava.security.auth.login.config={jaas}\n{NO_FIPS}"
        );
        ensemble.add_lines(id, &lines);
        ensemble.start(id)?;
    }
    assert_eq!(ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?, 2);
    for (id, port) in ports {
        let (plain, secure) = (ensemble.address(id), format!("127.0.0.1:{port}"));
        let member = Member { clients, authority, plain, secure, root: format!("/{id}") };
        member.identities_are_reported()?;
        member.entries_are_validated()?;
        member.entries_match_their_identities()?;
    }
    Ok(())
}

/// The client addresses of one member, and the prefix of the znodes that are created through it.
struct Member<'a> {
    clients: &'a Clients,
    authority: &'a Authority,
    plain: String,
    secure: String,
    root: String,
}

impl Member<'_> {
    /// Connects with a certificate for `subject`, and as the SASL user `user`. Either may be empty.
    fn connect(&self, subject: &str, user: &str) -> Result<Client> {
        let (mut options, mut address) = (Options::new(), &self.plain);
        if !subject.is_empty() {
            let own = self.authority.issue(subject, &["127.0.0.1"]);
            let tls = Tls::trusting(self.authority.pem().as_bytes())?
                .with_certificate(own.certificate_pem.as_bytes(), own.key_pem.as_bytes())?;
            (options, address) = (options.tls(tls), &self.secure);
        }
        if !user.is_empty() {
            options = options.sasl_digest(user, "secret");
        }
        Ok(self.clients.wait(Client::connect_with(Config::new(address), options))?.0)
    }

    /// Returns the error code of a request, if the server refuses it.
    fn refusal<T>(&self, request: impl Future<Output = client::Result<T>>) -> Option<ErrorCode> {
        match self.clients.wait(request).err()?.downcast().unwrap() {
            Error::Zookeeper(code) => Some(code),
            other => panic!("{}: {other}", self.root),
        }
    }

    fn identities_are_reported(&self) -> Result<()> {
        for (subject, user, expected) in [
            ("CN=app,O=Acme", "bob", "ip:127.0.0.1 sasl:bob x509:CN=app,O=Acme"),
            ("CN=root", "", "ip:127.0.0.1 super: x509:CN=root"),
            ("", "admin", "ip:127.0.0.1 sasl:admin super:"),
            ("", "super", "ip:127.0.0.1 sasl:super"),
        ] {
            let client = self.connect(subject, user)?;
            let reply = self.clients.wait(client.start(OpCode::WhoAmI, &0_i32))?;
            let ids = WhoAmIResponse::decode_all(&reply.body)?.client_info;
            let ids = sorted(ids.iter().map(|it| format!("{}:{}", it.auth_scheme, it.user)));
            assert_eq!(ids, expected, "{}", self.root);
            let refusal = self.refusal(client.add_auth("x509", b"CN=root"));
            assert_eq!(
                refusal,
                subject.is_empty().then_some(ErrorCode::AuthFailed),
                "{}",
                self.root
            );
        }
        Ok(())
    }

    fn entries_are_validated(&self) -> Result<()> {
        let client = self.connect("", "")?;
        for (scheme, id, is_valid) in [
            ("sasl", "zk/host@REALM", true),
            ("sasl", "a/b/c", true),
            ("sasl", "", true),
            ("sasl", "a/b/c@REALM", false),
            ("sasl", "a@b@c", false),
            ("x509", r#"cn = "a, b"; OID.2.5.4.5=42+O=Acme\, Inc."#, true),
            ("x509", "", true),
            ("x509", "app", false),
            ("x509", "CN=a,", false),
            ("x509", "NAME=a", false),
        ] {
            let (acl, mode) = ([entry(scheme, id)], CreateMode::EphemeralSequential);
            let refusal = self.refusal(client.create(&self.root, b"", &acl, mode));
            assert_eq!(refusal, (!is_valid).then_some(ErrorCode::InvalidAcl), "{scheme}:{id}");
        }
        Ok(())
    }

    /// A write on member 1 is checked by the other kind of server, with the forwarded identities.
    fn entries_match_their_identities(&self) -> Result<()> {
        let (owner, path) = (self.connect("CN=app,O=Acme", "bob")?, &self.root);
        self.clients.wait(owner.create(path, b"", &[entry("auth", "")], CreateMode::Persistent))?;
        let (acl, _) = self.clients.wait(owner.get_acl(path))?;
        let acl = sorted(acl.iter().map(|it| format!("{}:{}", it.scheme, it.id)));
        assert_eq!(acl, "sasl:bob x509:CN=app,O=Acme");
        for (subject, user, is_permitted) in [
            ("CN=app,O=Acme", "", true),
            ("CN=root", "", true),
            ("", "bob", true),
            ("", "admin", true),
            ("", "super", true),
            ("", "", false),
            ("CN=app", "eve", false),
        ] {
            let client = self.connect(subject, user)?;
            let read = self.refusal(client.get_data(path, Watch::No));
            let write = self.refusal(client.set_data(path, b"", -1));
            let expected = (!is_permitted).then_some(ErrorCode::NoAuth);
            assert_eq!([read, write], [expected; 2], "{path} as {subject:?} and {user:?}");
        }
        Ok(())
    }
}

fn entry<'a>(scheme: &'a str, id: &'a str) -> Acl<'a> {
    Acl { id: Id { scheme, id: id.into() }, ..Acl::OPEN }
}

/// Apache ZooKeeper keeps identities in no particular order.
fn sorted(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<_> = items.collect();
    items.sort();
    items.join(" ")
}
