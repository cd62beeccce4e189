//! Removes the passwords that users may have written into a spec from the files of a report.
//!
//! The operator copies the spec into ConfigMaps, StatefulSets and annotations, partly as JSON
//! within a string, so the same rules apply at every depth.

use std::collections::BTreeSet;
use std::path::Path;

use planner::model::server_keys::{self, Complaint};
use serde_json::Value;

const MASK: &str = "<redacted>";
/// A setting or a variable is secret if its name contains one of these.
const SECRET_WORDS: [&str; 6] = ["passw", "superdigest", "secret", "token", "credential", "apikey"];
/// Endings of names that only say where a secret is.
const REFERENCE_ENDINGS: [&str; 6] =
    ["name", "path", "file", "passwords", "credentialssecret", "casecret"];
/// Replacing a shorter value in a log would hide unrelated text, and so reveal the value.
const SEARCHED_BYTES_MIN: usize = 6;

/// Masks values in objects, and remembers the secret ones to mask them in other text.
#[derive(Debug, Default)]
pub(super) struct Redactor {
    secrets: BTreeSet<String>,
}

impl Redactor {
    pub(super) fn object(&mut self, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.remove("managedFields");
                for (key, value) in fields {
                    self.field(key, value);
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.object(item)),
            Value::String(text) => *text = self.embedded(text),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Masks the secrets of all objects so far.
    pub(super) fn text(&self, text: &str) -> String {
        let mut secrets: Vec<&String> = self.secrets.iter().collect();
        // One secret may be a part of another.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }

    fn field(&mut self, key: &str, value: &mut Value) {
        match (key, value) {
            // These are free text, so no name tells whether they hold a secret.
            ("args" | "command", value @ Value::Array(_)) => *value = MASK.into(),
            ("env" | "httpHeaders", Value::Array(entries)) => {
                for entry in entries {
                    let has_secret_name = entry["name"].as_str().is_some_and(is_secret);
                    match entry.get_mut("value") {
                        Some(value) if has_secret_name => self.mask(value),
                        Some(value) => *value = MASK.into(),
                        None => {}
                    }
                }
            }
            ("annotations", Value::Object(annotations)) => {
                for (name, value) in annotations {
                    match is_known_annotation(name) {
                        true => self.object(value),
                        false => *value = MASK.into(),
                    }
                }
            }
            (_, value) => {
                let is_hidden = match &*value {
                    Value::String(text) => contains_secret(key, text),
                    Value::Number(number) => contains_secret(key, &number.to_string()),
                    _ => false,
                };
                if is_hidden { self.mask(value) } else { self.object(value) }
            }
        }
    }

    /// Handles a string that holds JSON or the lines of a `zoo.cfg`.
    fn embedded(&mut self, text: &str) -> String {
        if let Ok(mut value @ Value::Object(_)) = serde_json::from_str(text) {
            self.object(&mut value);
            return value.to_string();
        }
        let line = |line: &str| match line.split_once('=') {
            Some((key, value)) if contains_secret(key.trim(), value.trim()) => {
                self.remember(value.trim());
                format!("{key}={MASK}")
            }
            _ => line.to_owned(),
        };
        text.split('\n').map(line).collect::<Vec<_>>().join("\n")
    }

    fn mask(&mut self, value: &mut Value) {
        match std::mem::replace(value, MASK.into()) {
            Value::String(text) => self.remember(&text),
            other => self.remember(&other.to_string()),
        }
    }

    fn remember(&mut self, secret: &str) {
        if secret.len() >= SEARCHED_BYTES_MIN {
            let quoted = Value::from(secret).to_string();
            self.secrets.extend([secret.to_owned(), quoted[1..quoted.len() - 1].to_owned()]);
        }
    }
}

/// Also detects the secret of a misspelled key, and one in the place of its path.
fn contains_secret(key: &str, value: &str) -> bool {
    // The keys of all secrets have a dot, and searching for a similar key is slow.
    let intended = match key.contains('.').then(|| server_keys::complaint(key, "")) {
        Some(Some(Complaint::Misspelled(known))) => known,
        _ => key,
    };
    is_secret(key)
        || is_secret(intended)
        || (tls::redact::is_file_key(intended) && !tls::redact::is_path(Path::new(value)))
}

fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase().replace(['_', '-', '.'], "");
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !REFERENCE_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Whether the operator or Kubernetes' storage wrote the annotation. kubectl's own annotation holds
/// a copy of the manifest.
fn is_known_annotation(name: &str) -> bool {
    [planner::names::DOMAIN, "pv.kubernetes.io/", "volume.kubernetes.io/"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_masked_at_every_depth() {
        let container = json!({
            "args": ["--login", "hidden-1"],
            "env": [
                { "name": "JVMFLAGS", "value": "-Da=hidden-2" },
                { "name": "B", "valueFrom": { "secretKeyRef": { "name": "kept-1", "key": "b" } } },
            ],
        });
        let zoo_cfg =
            "tickTime=kept-2\nssl.keyStore.password=hidden-3\nssl.keyStore.location=hidden-9";
        let revision = json!({ "zooCfg": zoo_cfg, "containers": [container] }).to_string();
        let mut object = json!({
            "metadata": { "annotations": {
                "kubectl.kubernetes.io/last-applied-configuration": "hidden-4",
                "zab.dev/revision-content": revision, "zab.dev/member-id": "kept-3",
            } },
            "spec": { "secretName": "kept-4", "credentialsSecret": "kept-6", "config": {
                "DigestAuthenticationProvider.superDigest": "super:hidden-5",
                "ssl.trustStore.password": 97_531, "ssl.trustStore.passwordPath": "/kept-5",
                "ssl.keyStore.pasword": "hidden-6", "ssl.keyStore.passwordPath": "hidden-7",
                "java.security.auth.login.config": "Server { M required user_a=hidden-8; };",
            } },
            "data": { "zoo.cfg": zoo_cfg, "revision.json": revision },
        });
        Redactor::default().object(&mut object);
        let text = object.to_string();
        assert!(!text.contains("hidden") && !text.contains("97531"), "{text}");
        assert!((1..=6).all(|number| text.contains(&format!("kept-{number}"))), "{text}");
    }

    #[test]
    fn secret_of_the_spec_is_masked_in_a_log() {
        let mut redactor = Redactor::default();
        redactor.object(&mut json!({ "env": [{ "name": "ZAB_A_PASSWORD", "value": "pa\"ss-1" }] }));
        let masked = redactor.text(r#"a pa"ss-1 b "pa\"ss-1""#);
        assert_eq!(masked, r#"a <redacted> b "<redacted>""#);
    }
}
