//! The Secret with the password of `super` is deleted or changed.

use anyhow::ensure;
use serde_json::json;

use crate::ensemble::{NAME, is_kept, spec, tell, write};

#[test]
fn an_ensemble_scales_after_its_secret_is_deleted_and_after_its_password_is_changed() {
    tell("password", |scene| {
        let kubectl = scene.kubectl;
        let scale = |voters: u8| {
            scene.apply(NAME, &spec(voters, json!({})))?;
            scene.wait_until_done(NAME)?;
            let zab = kubectl.get(&["zab", NAME])?;
            ensure!(zab["status"]["replicas"] == voters, "{zab}");
            Ok(())
        };
        scale(1)?;
        write(kubectl)?;
        let secret = format!("secret/{NAME}-super");
        kubectl.run(&["delete", &secret])?;
        scale(3)?;
        let patch = json!({ "stringData": { "password": "changed" } });
        kubectl.run(&["patch", &secret, &format!("--patch={patch}")])?;
        ensure!(is_kept(kubectl)?, "the data is lost");
        scale(1)
    });
}
