//! The users of an ensemble that requires TLS and authentication, and their connection Secrets.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, Config, CreateMode, Error, ErrorCode, Options, Tls, Watch};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::api_proxy::Fault;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::local::clients::Clients;
use e2e::local::java;
use e2e::repository;
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use serde_json::{Value, json};
use testkit::pki::Authority;

use crate::common::{NAME, entry, servers, spec, wait_for_events, wait_for_reason, with_operator};
use crate::plugin::{DENIED, Plugin};

pub(crate) fn apply_spec(kubectl: &Kubectl, name: &str, mut spec: Value) -> Result<()> {
    spec["cluster"] = json!(NAME);
    let user = json!({
        "apiVersion": "zab.dev/v1", "kind": "ZabUser", "metadata": { "name": name }, "spec": spec,
    });
    kubectl.apply(&user.to_string()).map(drop)
}

pub(crate) fn apply_secret(kubectl: &Kubectl, name: &str, data: Value) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data,
    });
    kubectl.apply(&secret.to_string()).map(drop)
}

/// Applies a `ZabUser`, waits until it is ready, and returns its password.
pub(crate) fn apply_user(kubectl: &Kubectl, name: &str, rotation: Value) -> Result<String> {
    apply_spec(kubectl, name, json!({ "rotation": rotation }))?;
    let secret = wait_for(TIMEOUT, "the user to be ready", || {
        let user = kubectl.get(&["zabuser", name])?;
        let ready = &user["status"]["conditions"][0];
        let is_current = ready["observedGeneration"] == user["metadata"]["generation"];
        ensure!(is_current && ready["status"] == "True", "{ready}");
        Ok(user["status"]["binding"]["name"].as_str().map(str::to_owned))
    })?;
    entry(kubectl, &secret, "password")
}

/// Returns the error code with which the server refused a request.
fn refusal<T>(result: Result<T>) -> Result<ErrorCode> {
    match result.err().context("the server accepted the request")?.downcast()? {
        Error::Zookeeper(code) => Ok(code),
        other => Err(other.into()),
    }
}

/// The plugin takes the CA, the logins and a user's chroot from Kubernetes.
fn check_plugin(kubectl: &Kubectl) -> Result<()> {
    let plugin = Plugin::install(kubectl)?;
    plugin.run("--zab-user a create /from-plugin hello")?;
    ensure!(plugin.run("get /apps/a/from-plugin")?.trim_end() == "hello");
    ensure!(!plugin.run("--zab-user b ls /")?.contains("from-plugin"));
    plugin.expect(DENIED, "--anonymous ls /apps/a").map(drop)
}

/// Writes the entries `keys` of a Secret to files in `directory`, as a volume has them.
fn mount(kubectl: &Kubectl, secret: &str, keys: &[&str], directory: &Path) -> Result<()> {
    let data = &kubectl.get(&["secret", secret])?["data"];
    for key in keys {
        let (text, file) = (data[key].as_str().context("a key is missing")?, directory.join(key));
        let script = "printf %s \"$0\" | base64 --decode > \"$1\"";
        run(TIMEOUT, "sh", &["-c", script, text, &file.display().to_string()])?;
    }
    Ok(())
}

/// The operator's certificates pass the checks that Python applies from version 3.13 on.
fn check_strictly(kubectl: &Kubectl) -> Result<()> {
    let (scratch, keys) = (Scratch::new("users-strict")?, ["ca.crt", "tls.crt"]);
    mount(kubectl, &format!("{NAME}-ca"), &keys, scratch.path())?;
    let [ca, own] = keys.map(|key| scratch.path().join(key).display().to_string());
    for purpose in ["sslserver", "sslclient"] {
        let arguments = ["verify", "-x509_strict", "-purpose", purpose, "-CAfile", &ca, &own];
        run(TIMEOUT, "openssl", &arguments)?;
    }
    Ok(())
}

#[test]
fn users_are_isolated_and_their_passwords_rotate_and_are_revoked() {
    with_operator("users", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(3, json!({ "tls": {}, "auth": { "required": true } })))?;
        let first = apply_user(kubectl, "a", json!({}))?;
        let other = apply_user(kubectl, "b", json!({}))?;
        fixture.wait_until_done(NAME)?;
        let before = kubectl.get(&["zab", NAME])?["status"].clone();
        let shared = before["binding"]["name"].as_str().context("status.binding is not set")?;
        let ca = entry(kubectl, "a-credentials", "ca.crt")?;
        ensure!(ca == entry(kubectl, shared, "ca.crt")?);

        let (clients, config) = (Clients::new()?, Config::new(&servers(kubectl)?));
        let host = entry(kubectl, shared, "host")?;
        let tls = Options::new().tls(Tls::trusting(ca.as_bytes())?.with_server_name(&host)?);
        let connect = |options| Ok(clients.wait(Client::connect_with(config.clone(), options))?.0);
        let login = |name: &str, password: &str| connect(tls.clone().sasl_digest(name, password));
        let read = |client: &Client| clients.wait(client.get_data("/apps/a/child", Watch::No));
        let create = |client: &Client, path| {
            clients.wait(client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent))
        };
        let (a, b) = (login("a", &first)?, login("b", &other)?);
        create(&a, "/apps/a/child")?;
        clients.wait(b.sync("/"))?;
        ensure!(refusal(read(&b))? == ErrorCode::NoAuth);
        for path in ["/apps/a/other", "/apps/c", "/top", "/zookeeper/quota/apps"] {
            ensure!(refusal(create(&b, path))? == ErrorCode::NoAuth, "{path}");
        }
        refusal(login("a", &other))?;
        let anonymous = connect(tls.clone())?;
        ensure!(clients.wait(anonymous.get_children("/", Watch::No)).is_err());
        check_plugin(kubectl)?;
        check_strictly(kubectl)?;

        let second = apply_user(kubectl, "a", json!({ "nonce": "1", "overlapSeconds": 600 }))?;
        ensure!(second != first);
        read(&login("a", &second)?)?;
        read(&login("a", &first)?)?;
        apply_user(kubectl, "a", json!({ "nonce": "1", "overlapSeconds": 5 }))?;
        wait_for_events(kubectl, "PreviousPasswordExpired", 1)?;
        refusal(login("a", &first))?;
        read(&a)?;

        kubectl.run(&["delete", "zabuser", "a"])?;
        wait_for_events(kubectl, "UserRevoked", 1)?;
        refusal(login("a", &second))?;
        read(&login("a", &apply_user(kubectl, "a", json!({}))?)?)?;
        kubectl.run(&["delete", "zabuser", "a"])?;
        wait_for_events(kubectl, "UserRevoked", 2)?;
        let after = kubectl.get(&["zab", NAME])?;
        ensure!(after["status"]["members"] == before["members"], "a server was restarted");
        Ok(())
    });
}

/// Logs the Java client in with the connection Secret of the user `a` and the manual's options:
/// once with the password, and once with the certificate.
fn check_java_logins(kubectl: &Kubectl) -> Result<()> {
    let scratch = Scratch::new("users-java")?;
    let keys = ["jaas.conf", "keystore.pem", "truststore.p12", "truststore.password"];
    mount(kubectl, "a-credentials", &keys, scratch.path())?;
    let (address, host) = (servers(kubectl)?, entry(kubectl, "a-credentials", "host")?);
    fs::write(scratch.path().join("hosts"), address.replace(":2181", &format!(" {host}\n")))?;
    let directory = scratch.path().display();
    let password = format!("-Djava.security.auth.login.config={directory}/jaas.conf");
    let certificate = format!("-Dzookeeper.ssl.keyStore.location={directory}/keystore.pem");
    let logins: [(&str, &[&str]); 2] =
        [("Client", &[&password, "-Dzookeeper.fips-mode=false"]), ("", &[&certificate])];
    for (section, login) in logins {
        let arguments = [
            "-XX:TieredStopAtLevel=1",
            &format!("--class-path={}/*", java::jars()?.display()),
            &format!("-Djdk.net.hosts.file={directory}/hosts"),
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            &format!("-Dzookeeper.ssl.trustStore.location={directory}/truststore.p12"),
            &format!("-Dzookeeper.ssl.trustStore.passwordPath={directory}/truststore.password"),
            &repository().join("e2e/clients/java/Identities.java").display().to_string(),
            &format!("{section}@{}", entry(kubectl, "a-credentials", "connect-string")?),
        ];
        let output = run(TIMEOUT, "java", &[login, &arguments].concat())?;
        ensure!(output.lines().any(|it| it == "result user:a"), "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "takes a minute and needs Java; run by `make test-long`"]
fn java_client_uses_the_connection_secret_while_a_ca_is_renewed_under_its_name() {
    with_operator("users-java", |fixture| {
        let kubectl = fixture.kubectl;
        let names = [format!("*.{NAME}-peers"), format!("{NAME}-client")]
            .map(|name| format!("{name}.{}.svc", kubectl.namespace()));
        let use_new_ca = |secret: &str| {
            let ca = Authority::new("Same");
            let own = ca.issue("CN=server", &[&names[0], &names[1]]);
            let (certificate, key) = (own.certificate_pem, own.key_pem);
            let data = json!({ "tls.crt": certificate, "tls.key": key, "ca.crt": ca.pem() });
            apply_secret(kubectl, secret, data)?;
            fixture.apply(NAME, &spec(1, json!({ "tls": { "secretName": secret } })))
        };
        let use_password = |secret: &str, password: &str, reason| {
            apply_secret(kubectl, secret, json!({ "password": password }))?;
            apply_spec(
                kubectl,
                "a",
                json!({ "passwordSecret": { "name": secret }, "certificate": {} }),
            )?;
            wait_for_reason(kubectl, "zabuser/a", "Ready", &[reason])
        };
        use_new_ca("old-ca")?;
        let printable = String::from_iter(' '..='~');
        use_password("odd", &format!("{printable}\\n\\101/*${{{{e}}}}//${{e\\"), "Provisioned")?;
        check_java_logins(kubectl)?;

        use_password("expanded", "a${e}", "PasswordSecretInvalid")?;
        use_new_ca("new-ca")?;
        wait_for(TIMEOUT, "both CAs in the connection Secret", || {
            let bundle = entry(kubectl, "a-credentials", "ca.crt")?;
            Ok((bundle.matches("BEGIN CERTIFICATE").count() == 2).then_some(()))
        })?;
        check_java_logins(kubectl)
    });
}

#[test]
#[ignore = "takes a minute; run by `make test-long`"]
fn password_survives_the_deletion_of_all_resources_but_not_that_of_its_user() {
    with_operator("users-kept", |fixture| {
        let (kubectl, clients) = (fixture.kubectl, Clients::new()?);
        let login = |password: &str| {
            let options = Options::new().sasl_digest("a", password);
            clients.wait(Client::connect_with(Config::new(&servers(kubectl)?), options))
        };
        let delete_without_operator = |resources: &[&str]| {
            fixture.set_fault(Fault::Outage);
            kubectl.run_for(TIMEOUT, &[&["delete", "--cascade=foreground"], resources].concat())?;
            fixture.operators[0].kill();
            fixture.set_fault(Fault::None);
            anyhow::Ok(())
        };
        fixture.apply(NAME, &spec(1, json!({})))?;
        let password = apply_user(kubectl, "a", json!({}))?;
        let kept = format!("{NAME}-user-passwords");
        wait_for(TIMEOUT, "the copy of the password", || entry(kubectl, &kept, "a").map(Some))?;

        delete_without_operator(&["zabuser/a", &format!("zab/{NAME}")])?;
        fixture.apply(NAME, &spec(1, json!({})))?;
        ensure!(apply_user(kubectl, "a", json!({}))? == password);
        login(&password)?;

        delete_without_operator(&["zabuser/a"])?;
        wait_for_events(kubectl, "UserRevoked", 1)?;
        refusal(login(&password)).map(drop)
    });
}
