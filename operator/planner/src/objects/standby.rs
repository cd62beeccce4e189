//! Renders what the servers of a standby need to reach the source: the volumes with the
//! credentials, and parts of the dynamic configuration file.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::model::standby_json::{Directive, SourceSecrets, SourceVoter, Standby};

const TLS_PATH: &str = "/zab-source/tls";
const SASL_PATH: &str = "/zab-source/sasl";

/// Adds the Secrets to the pod template `pods`. They are optional, so that a pod still starts if
/// they are deleted with the source.
pub(super) fn mount_secrets(pods: &mut Value, secrets: &SourceSecrets) {
    let volumes =
        [("zab-source-tls", TLS_PATH, &secrets.tls), ("zab-source-sasl", SASL_PATH, &secrets.sasl)];
    for (name, path, secret) in volumes {
        let Some(secret) = secret else { continue };
        let volume = json!({ "name": name, "secret": { "secretName": secret, "optional": true } });
        let mount = json!({ "mountPath": path, "name": name, "readOnly": true });
        for (list, item) in [("/spec/volumes", volume), ("/spec/containers/0/volumeMounts", mount)]
        {
            if let Some(list) = pods.pointer_mut(list).and_then(Value::as_array_mut) {
                list.push(item);
            }
        }
    }
}

/// Returns the configuration lines of the source's voters. They have no client address, so that
/// clients that read the configuration connect only to the standby.
pub(super) fn source_lines(standby: &Standby) -> String {
    let mut text = String::new();
    for SourceVoter { id, host, quorum_port, election_port } in &standby.source.voters {
        let _ = writeln!(text, "server.{id}={host}:{quorum_port}:{election_port}:participant");
    }
    text
}

/// Returns the words for the line `# operator:`, each after a space.
pub(super) fn directives(Standby { source, directive, attempt, .. }: &Standby) -> String {
    let word = match directive {
        Directive::Follow => "follow",
        Directive::Detach => "detach",
        Directive::Promote => return format!(" promote={attempt}"),
        Directive::Done => return String::new(),
    };
    let tls = if source.secrets.tls.is_some() { TLS_PATH } else { "off" };
    let sasl = if source.secrets.sasl.is_some() { SASL_PATH } else { "off" };
    let hostnames = if source.skips_hostnames { " source-hostnames=unchecked" } else { "" };
    format!(" {word}={attempt} source-tls={tls} source-sasl={sasl}{hostnames}")
}
