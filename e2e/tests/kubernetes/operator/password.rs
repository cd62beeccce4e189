//! The Secret with the password of `super` is deleted or changed, or outlives its `ZabCluster`.

use anyhow::ensure;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::wait::wait_for;
use serde_json::json;

use crate::common::{NAME, has_marker, spec, with_operator, write_marker};

#[test]
fn scaling_works_after_the_secret_is_deleted_or_changed() {
    with_operator("password", |fixture| {
        let kubectl = fixture.kubectl;
        let scale = |voters: u8| {
            fixture.apply(NAME, &spec(voters, json!({})))?;
            fixture.wait_until_done(NAME)?;
            let zab = kubectl.get(&["zab", NAME])?;
            ensure!(zab["status"]["replicas"] == voters, "{zab}");
            Ok(())
        };
        scale(1)?;
        write_marker(kubectl)?;
        let secret = format!("secret/{NAME}-super");
        kubectl.run(&["delete", &secret])?;
        scale(3)?;
        let patch = json!({ "stringData": { "password": "changed" } });
        kubectl.run(&["patch", &secret, &format!("--patch={patch}")])?;
        ensure!(has_marker(kubectl)?, "the marker znode was lost");
        scale(1)
    });
}

#[test]
fn password_and_ca_are_kept_as_long_as_the_volumes() {
    with_operator("password-kept", |fixture| {
        let kubectl = fixture.kubectl;
        let secrets = ["super", "ca", "certificates"].map(|it| format!("secret/{NAME}-{it}"));
        let get =
            [&["get", "--ignore-not-found"][..], &secrets.each_ref().map(String::as_str)].concat();
        let data = || kubectl.run(&[&get[..], &["--output=jsonpath={.items[*].data}"]].concat());
        let create = || {
            fixture.apply(NAME, &spec(1, json!({ "tls": {} })))?;
            fixture.wait_until_done(NAME)?;
            data()
        };
        let before = create()?;
        fixture.delete(NAME)?;
        ensure!(create()? == before, "the recreated ensemble has other credentials");
        fixture.delete(NAME)?;
        ensure!(data()? == before, "the adopted Secrets were deleted");
        kubectl.run(&["delete", "pvc", "--all"])?;
        wait_for(TIMEOUT, "the Secrets to be deleted", || Ok(data()?.is_empty().then_some(())))
    });
}
