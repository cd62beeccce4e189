//! Kerberos logins with tickets from a real MIT KDC.

use std::fs;

use e2e::kdc::{Kdc, shifted_clock};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Kind, Server, TIMEOUT};
use e2e::scratch::{Scratch, free_port};
use e2e::wait::poll_for;

use crate::security::quorum_sasl::REQUIRED;
use crate::security::quorum_tls::scenarios::{ALL, MIXED, lead_with_either_kind};
use crate::security::sasl_clients::{Session, java_logins, kazoo_login, run_script, serve};

const SERVICE: &str = "zookeeper/127.0.0.1";
const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true";

/// A realm with a service and the user `alice`, who is logged in.
struct Realm {
    kdc: Kdc,
    scratch: Scratch,
}

impl Realm {
    fn start(environment: Vec<String>) -> Self {
        let scratch = Scratch::new("kerberos").unwrap();
        let kdc = Kdc::start_with(scratch.path(), "ZAB.TEST", environment).unwrap();
        kdc.add_principal(SERVICE, "server.keytab").unwrap();
        kdc.add_principal("alice", "client.keytab").unwrap();
        kdc.kinit("alice", "client.keytab").unwrap();
        Self { kdc, scratch }
    }

    /// Starts a server that also has the DIGEST-MD5 user `bob`.
    fn serve(&self, kind: Kind, lines: &str) -> Server {
        let (keytab, config) = (self.kdc.path("server.keytab"), self.kdc.path("krb5.conf"));
        let jaas = format!(
            r#"Server {{ {MODULE} keyTab="{keytab}" storeKey=true principal="{SERVICE}@ZAB.TEST";
            org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret"; }};"#
        );
        let lines = format!("SERVER_JVMFLAGS=-Djava.security.krb5.conf={config}\n{lines}");
        serve(kind, &self.scratch.path().join(format!("{kind:?}")), &jaas, &lines)
    }

    fn kazoo_login(&self, server: &Server) -> String {
        kazoo_login(self.kdc.environment(), server, "mechanism=GSSAPI")
    }

    /// Returns the first token of a login to `service`, from a client with more `variables`.
    fn first_token(&self, service: &str, variables: &[String]) -> Vec<u8> {
        let environment = [self.kdc.environment(), variables].concat();
        let hex = run_script(&environment, "first_token.py", &[&format!("{service}@127.0.0.1")]);
        hex::decode(hex).unwrap()
    }

    /// Gives the service new keys of the given types, as an administrator does.
    fn rotate(&self, keytab: &str, types: &str) {
        let keytab = self.kdc.path(keytab);
        self.kdc.run(&["kadmin.local", "ktadd", "-k", &keytab, "-e", types, SERVICE]).unwrap();
        self.kdc.kinit("alice", "client.keytab").unwrap();
    }
}

fn is_accepted(server: &Server, token: &[u8]) -> bool {
    Session::open(server).send_token(token).0 == 0
}

fn assert_refused(server: &Server, token: &[u8], reason: &str) {
    assert_eq!(Session::open(server).send_token(token).0, -115, "{reason}");
    server.wait_for_line(&[reason]).unwrap();
}

#[test]
fn java_client_and_kazoo_get_the_ids_that_zookeeper_gives() {
    let realm = Realm::start(Vec::new());
    realm.kdc.add_principal("nn/host.test", "client.keytab").unwrap();
    let lines = "kerberos.removeHostFromPrincipal=true\n\
                 SERVER_JVMFLAGS=-Dzookeeper.security.auth_to_local=RULE:[2:$1](nn)s/.+/hdfs/DEFAULT";
    let [java, zab] = [Java, Zab].map(|kind| realm.serve(kind, lines));
    let keytab = realm.kdc.path("client.keytab");
    let jaas = format!(
        r#"User {{ {MODULE} keyTab="{keytab}" principal="alice"; }};
        Host {{ {MODULE} keyTab="{keytab}" principal="nn/host.test"; }};"#
    );
    let config = format!("-Djava.security.krb5.conf={}", realm.kdc.path("krb5.conf"));
    let flags = [config.as_str(), &format!("-Dzookeeper.server.principal={SERVICE}")];
    let logins = [("User", &java), ("Host", &java), ("User", &zab), ("Host", &zab)];
    assert_eq!(
        java_logins(realm.scratch.path(), &jaas, &flags, &logins),
        ["sasl:alice@ZAB.TEST", "sasl:hdfs@ZAB.TEST"].repeat(2)
    );
    assert_eq!([&java, &zab].map(|server| realm.kazoo_login(server)), ["sasl:alice@ZAB.TEST"; 2]);
    let digest = "mechanism=DIGEST-MD5 username=bob password=secret";
    assert_eq!(kazoo_login(&[], &zab, digest), "sasl:bob");
}

#[test]
fn replayed_ticket_skewed_clock_and_wrong_service_are_refused() {
    let realm = Realm::start(Vec::new());
    // The other service's key is in the same keytab, as is common on a host.
    realm.kdc.add_principal("HTTP/127.0.0.1", "server.keytab").unwrap();
    let server = realm.serve(Zab, "zab.ioShards=2");

    let token = realm.first_token("zookeeper", &[]);
    // While this session is connected, the next one gets the other shard.
    let mut first = Session::open(&server);
    assert_eq!(first.send_token(&token).0, 0);
    assert_refused(&server, &token, "the authenticator is a replay");
    assert!(is_accepted(&server, &realm.first_token("zookeeper", &shifted_clock("+1m").unwrap())));
    let skewed = realm.first_token("zookeeper", &shifted_clock("+10m").unwrap());
    assert_refused(&server, &skewed, "its clock differs from the server's");
    let other = realm.first_token("HTTP", &[]);
    assert_refused(&server, &other, "the Kerberos ticket is for \"HTTP/127.0.0.1@ZAB.TEST\"");
    assert_refused(&server, &token[..token.len() - 1], "the Kerberos first token is malformed");
}

#[test]
fn expired_ticket_is_refused() {
    let realm = Realm::start(shifted_clock("-2d").unwrap());
    let server = realm.serve(Zab, "");
    assert_refused(&server, &realm.first_token("zookeeper", &[]), "the ticket expired");
}

#[test]
fn rotated_key_works_once_it_is_in_the_keytab() {
    let realm = Realm::start(Vec::new());
    let server = realm.serve(Zab, "kerberos.removeRealmFromPrincipal=true");
    let [old, revoked] = [(); 2].map(|()| realm.first_token("zookeeper", &[]));
    let wait_until_accepted = || {
        let token = realm.first_token("zookeeper", &[]);
        poll_for(TIMEOUT, "the reload", || Ok(is_accepted(&server, &token).then_some(()))).unwrap();
    };

    realm.rotate("server.keytab", "aes128-cts-hmac-sha1-96:normal");
    wait_until_accepted();
    assert!(is_accepted(&server, &old));
    assert_eq!(realm.kazoo_login(&server), "sasl:alice");

    realm.rotate("new.keytab", "aes256-cts-hmac-sha1-96:normal");
    assert_refused(&server, &realm.first_token("zookeeper", &[]), "has the key version 4");
    fs::rename(realm.kdc.path("new.keytab"), realm.kdc.path("server.keytab")).unwrap();
    wait_until_accepted();
    assert_refused(&server, &revoked, "has the key version 2");
}

#[test]
fn java_client_and_kazoo_log_in_with_the_encryption_types_of_rfc_8009() {
    for name in ["aes256-cts-hmac-sha384-192", "aes128-cts-hmac-sha256-128"] {
        let realm = Realm::start(Vec::new());
        realm.kdc.kadmin(&format!("set_string {SERVICE} session_enctypes {name}")).unwrap();
        realm.rotate("server.keytab", &format!("{name}:normal"));
        let server = realm.serve(Zab, "");
        assert_eq!(realm.kazoo_login(&server), "sasl:alice@ZAB.TEST");
        let keytab = realm.kdc.path("client.keytab");
        let jaas = format!(r#"User {{ {MODULE} keyTab="{keytab}" principal="alice"; }};"#);
        let config = format!("-Djava.security.krb5.conf={}", realm.kdc.path("krb5.conf"));
        let flags = [config.as_str(), &format!("-Dzookeeper.server.principal={SERVICE}")];
        let ids = java_logins(realm.scratch.path(), &jaas, &flags, &[("User", &server)]);
        assert_eq!(ids, ["sasl:alice@ZAB.TEST"]);
    }
}

#[test]
fn unsupported_encryption_type_is_refused_with_a_command_that_fixes_it() {
    let realm = Realm::start(Vec::new());
    let server = realm.serve(Zab, "");
    realm.rotate("server.keytab", "camellia256-cts-cmac:normal");
    let token = realm.first_token("zookeeper", &[]);
    assert_refused(&server, &token, "unsupported Kerberos encryption type camellia256-cts-cmac");

    let log = server.log();
    let command = log.split_once("in kadmin, run `").unwrap().1.split_once('`').unwrap().0;
    realm.kdc.kadmin(&command.replace("KEYTAB", &realm.kdc.path("server.keytab"))).unwrap();
    realm.kdc.kinit("alice", "client.keytab").unwrap();
    let token = realm.first_token("zookeeper", &[]);
    poll_for(TIMEOUT, "the reload", || Ok(is_accepted(&server, &token).then_some(()))).unwrap();
}

/// Returns an ensemble whose members log in to each other with the principals of their hosts. Its
/// `krb5.conf` has the realm in an included directory, after a KDC that is down.
fn kerberized(realm: &Realm, name: &str, kinds: &[Kind]) -> Ensemble {
    let lines = format!("{REQUIRED}quorum.auth.kerberos.servicePrincipal=zk/_HOST\n");
    let mut ensemble = Ensemble::with_lines(name, kinds, &lines).unwrap();
    ensemble.use_separate_hosts();
    let (kdc, down) = (&realm.kdc, format!("kdc = 127.0.0.1:{}\nkdc = ", free_port()));
    let config = fs::read_to_string(kdc.path("krb5.conf")).unwrap();
    fs::create_dir(kdc.path("included")).unwrap();
    fs::write(
        kdc.path("included/realm.conf"),
        config.replacen("\nkdc = ", &format!("\n{down}"), 1),
    )
    .unwrap();
    fs::write(kdc.path("main.conf"), format!("includedir {}\n", kdc.path("included"))).unwrap();
    for id in ALL {
        let principal = format!("zk/127.0.0.{id}");
        kdc.add_principal(&principal, &format!("{id}.keytab")).unwrap();
        log_in_as(realm, &mut ensemble, id, (&principal, &format!("{id}.keytab")));
        kdc.kadmin(&format!("modify_principal +requires_preauth {principal}")).unwrap();
    }
    ensemble
}

/// Makes a member connect to the others as `principal`, with the keys in `keytab`.
fn log_in_as(realm: &Realm, ensemble: &mut Ensemble, id: u8, (principal, keytab): (&str, &str)) {
    let (own, keytab) = (realm.kdc.path(&format!("{id}.keytab")), realm.kdc.path(keytab));
    let jaas = format!(
        r#"QuorumServer {{ {MODULE} storeKey=true keyTab="{own}" principal="zk/127.0.0.{id}"; }};
        QuorumLearner {{ {MODULE} storeKey=true keyTab="{keytab}" principal="{principal}"; }};"#
    );
    let lines = format!(
        "SERVER_JVMFLAGS=-Djava.security.krb5.conf={} -Djava.security.auth.login.config={}\n",
        realm.kdc.path("main.conf"),
        ensemble.write_file(id, "jaas.conf", jaas).unwrap().display()
    );
    ensemble.set_lines(id, &lines);
}

#[test]
fn either_kind_leads_a_mixed_ensemble_over_kerberos() {
    let realm = Realm::start(Vec::new());
    lead_with_either_kind(&mut kerberized(&realm, "quorum-kerberos-mixed", &MIXED)).unwrap();
}

#[test]
fn only_the_principal_of_a_member_joins() {
    let realm = Realm::start(Vec::new());
    let mut ensemble = kerberized(&realm, "quorum-kerberos", &[Zab; 3]);
    realm.kdc.add_principal("zk/other.test", "client.keytab").unwrap();
    realm.kdc.kadmin("modify_principal -requires_preauth zk/127.0.0.1").unwrap();
    ensemble.start(1).unwrap();
    ensemble.start(2).unwrap();
    ensemble.wait_until_new_leader(&[1, 2]).unwrap();
    for principal in ["alice", "zk/other.test"] {
        log_in_as(&realm, &mut ensemble, 3, (principal, "client.keytab"));
        ensemble.start(3).unwrap();
        ensemble.wait_for_line(2, 0, &[principal, "is not SERVICE/HOST@REALM"]).unwrap();
        assert_eq!(ensemble.mode(3), None);
        ensemble.kill(3).unwrap();
    }
    log_in_as(&realm, &mut ensemble, 3, ("zk/127.0.0.3", "3.keytab"));
    ensemble.start(3).unwrap();
    ensemble.wait_until_serving(&ALL).unwrap();
}

#[test]
fn servers_with_tickets_for_each_other_elect_a_leader_while_the_kdc_is_down() {
    let realm = Realm::start(Vec::new());
    let mut ensemble = kerberized(&realm, "quorum-kerberos-outage", &[Zab; 3]);
    // A server gets a ticket for each server that it dials. Server 3 dials the election port of
    // server 1, and server 1 dials the quorum port of server 3 while that leads.
    ensemble.start(1).unwrap();
    ensemble.start(3).unwrap();
    assert_eq!(ensemble.wait_until_new_leader(&[1, 3]).unwrap(), 3);
    ensemble.start(2).unwrap();
    ensemble.wait_until_serving(&ALL).unwrap();
    // A pause moves the leadership and keeps the tickets.
    ensemble.running(3).unwrap().pause().unwrap();
    assert_eq!(ensemble.wait_until_new_leader(&[1, 2]).unwrap(), 2);
    ensemble.running(3).unwrap().resume().unwrap();
    assert_eq!(ensemble.wait_until_new_leader(&ALL).unwrap(), 2);

    let Realm { kdc, scratch: _keytabs } = realm;
    drop(kdc);
    ensemble.kill(2).unwrap();
    ensemble.wait_until_new_leader(&[1, 3]).unwrap();
}
