//! Applications log in as a tenant, with the settings of `docs/kubernetes/tenants.md`.

use std::fs;
use std::time::Duration;

use e2e::commands::run;
use e2e::local::python::with_kazoo;
use e2e::repository;

use crate::application::{Program, stop};
use crate::servers::{Route, Servers};

const CHROOT: &str = "/zab-tenants/shop/orders";
const SUPERUSER: &str = "super:test";
const ZOO_CONFIG: &str = "enforce.auth.enabled=true\nenforce.auth.schemes=user,x509,sasl\n\
                          DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";
const TIMEOUT: Duration = Duration::from_secs(150);

/// Runs `zab` with a login of the form `user:password`.
fn zab(servers: &Servers, login: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let (user, password) = login.split_once(':').unwrap();
    let password = format!("ZABCLI_PASSWORD={password}");
    let (program, address) = (e2e::zab_binary().display().to_string(), servers.connect_string());
    let command = [&password, &program, "--server", &address, "--user", user, "--digest"];
    run(TIMEOUT, "env", &[&command, arguments].concat())
}

/// Starts servers with the znodes that the operator creates for the tenants `orders` of the
/// namespaces `shop` and `bank`. The tenants have no scope yet.
fn start(route: Route) -> Servers {
    let servers = Servers::start_with(route, ZOO_CONFIG);
    let create =
        |path: &str, acl: &str| zab(&servers, SUPERUSER, &["create", path, "--acl", acl]).unwrap();
    zab(&servers, SUPERUSER, &["acl", "set", "/", "world:anyone:r"]).unwrap();
    create("/zab-tenants", "world:anyone:");
    create("/zookeeper/users", "world:anyone:");
    for namespace in ["shop", "bank"] {
        let user = format!("_{namespace}.orders");
        create(&format!("/zab-tenants/{namespace}"), "world:anyone:");
        create(
            &format!("/zab-tenants/{namespace}/orders"),
            &format!("user:{user}:cdrwa,inherit::"),
        );
        create(&format!("/zookeeper/users/{user}"), "world:anyone:");
    }
    store_users(&servers, false);
    servers
}

fn store_users(servers: &Servers, has_scopes: bool) {
    for namespace in ["shop", "bank"] {
        let user = format!("_{namespace}.orders");
        let mut data = sasl::Verifier::new(&user, "secret").to_line();
        if has_scopes {
            data += &format!("\nscope /zab-tenants/{namespace}");
        }
        zab(servers, SUPERUSER, &["set", &format!("/zookeeper/users/{user}"), &data]).unwrap();
    }
}

/// Lets an application write and check its data, and returns the children of the tenant's chroot.
/// `package_prefix` is that of the application's copy of ZooKeeper's client.
fn run_as_tenant(class: &'static str, package_prefix: &str, setting: &str) -> String {
    let servers = start(Route::Direct);
    store_users(&servers, true);
    let jaas = format!(
        "Client {{ {package_prefix}org.apache.zookeeper.server.auth.DigestLoginModule required \
         username=\"_shop.orders\" password=\"secret\"; }};"
    );
    fs::write(servers.directory().join("jaas.conf"), jaas).unwrap();
    let options =
        ["-Djava.security.auth.login.config=jaas.conf", "-Dzookeeper.fips-mode=false", setting];
    let program = Program::application(class);
    stop(program.start_with_ports(&servers, &options), &servers);
    zab(&servers, SUPERUSER, &["ls", CHROOT]).unwrap()
}

#[test]
fn solr_creates_its_chroot_below_a_tenants() {
    assert_eq!(run_as_tenant("Solr", "", &format!("-Dchroot={CHROOT}")).trim(), "solr");
}

#[test]
fn flink_creates_its_root_below_a_tenants_chroot() {
    let setting = format!("-Dhigh-availability.zookeeper.path.root={CHROOT}/flink");
    assert_eq!(
        run_as_tenant("Flink", "org.apache.flink.shaded.zookeeper3.", &setting).trim(),
        "flink"
    );
}

#[test]
fn curator_uses_a_namespace_and_a_lock_that_was_shared_before_the_scopes() {
    let program = Program::compile("curator-5.9.0", "curator", "Tenants");
    let (owner, guest) = ("_shop.orders:secret", "_bank.orders:secret");
    for route in Route::BOTH {
        let servers = start(route);
        let shared = format!("{CHROOT}/shared");
        zab(&servers, owner, &["create", &shared]).unwrap();
        zab(&servers, owner, &["create", &format!("{shared}/old")]).unwrap();
        let acl = "user:_shop.orders:cdrwa,user:_bank.orders:cdrw,inherit::";
        zab(&servers, owner, &["acl", "set", "--recursive", "--yes", &shared, acl]).unwrap();
        store_users(&servers, true);
        stop(program.start(&servers, &[], &[CHROOT, owner, guest]), &servers);
        let error = zab(&servers, guest, &["ls", &format!("{CHROOT}/private")]).unwrap_err();
        assert!(error.to_string().contains("NoAuth"), "{error}");
    }
}

#[test]
fn kazoo_loses_its_lock_after_its_user_is_deleted() {
    let servers = start(Route::Direct);
    let script = repository().join("e2e/clients/kazoo/revoked.py").display().to_string();
    let lock = format!("{CHROOT}/lock");
    store_users(&servers, true);
    let arguments = [&script, &servers.connect_string(), "_shop.orders:secret", SUPERUSER, &lock];
    let seconds: u64 =
        run(TIMEOUT, &with_kazoo().unwrap(), &arguments).unwrap().trim().parse().unwrap();
    println!("kazoo: the lock ended after {seconds} s");
    // The session timeout is 10 s. The rest is for one ping and for the leader's ticks.
    assert!((10..=35).contains(&seconds), "{seconds} s");
}
