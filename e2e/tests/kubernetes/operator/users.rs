//! Two users of an ensemble that requires TLS and authentication.

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, Config, CreateMode, Error, ErrorCode, Options, Tls, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::local::clients::Clients;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{NAME, entry, servers, spec, wait_for_events, with_operator};
use crate::plugin::{DENIED, Plugin};

/// Applies a `ZabUser`, waits until it is ready, and returns its password.
pub(crate) fn apply_user(kubectl: &Kubectl, name: &str, rotation: Value) -> Result<String> {
    let user = json!({
        "apiVersion": "zab.dev/v1", "kind": "ZabUser", "metadata": { "name": name },
        "spec": { "cluster": NAME, "rotation": rotation },
    });
    kubectl.apply(&user.to_string())?;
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
        let after = kubectl.get(&["zab", NAME])?;
        ensure!(after["status"]["members"] == before["members"], "a server was restarted");
        Ok(())
    });
}
