//! A mutating admission webhook that modifies the pods and the operator's objects in one namespace.
//! `e2e/webhook/additions.py` implements it.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::commands::{Kubectl, run, run_with_input};
use crate::local::process::{Process, command};
use crate::repository;
use crate::scratch::{Scratch, free_port};

/// The timeout for short commands.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// A running webhook. Dropping it unregisters the webhook and kills its process.
#[derive(Debug)]
pub struct Webhook {
    name: String,
    _process: Process,
    _scratch: Scratch,
}

impl Webhook {
    /// Starts the webhook and registers it with the API server.
    ///
    /// # Errors
    /// Fails if Python or OpenSSL is missing, or if the API server rejects the registration.
    pub fn start(kubectl: &Kubectl) -> Result<Self> {
        let name = format!("{}.example.com", kubectl.namespace());
        let scratch = Scratch::new(&format!("{}-webhook", kubectl.namespace()))?;
        let file = |name: &str| scratch.path().join(name).display().to_string();
        let (key, certificate) = (file("key.pem"), file("certificate.pem"));
        // Create a self-signed certificate.
        let certify = [
            ["req", "-x509", "-nodes", "-days", "2", "-subj", "/CN=webhook"].as_slice(),
            &["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"],
            &["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", &key, "-out", &certificate],
        ];
        run(COMMAND_TIMEOUT, "openssl", &certify.concat())?;
        let port = free_port();
        let mut program = command("python3");
        program.arg(repository().join("e2e/webhook/additions.py"));
        program.arg(port.to_string()).args([&certificate, &key]);
        let mut process = Process::start(program, &scratch.path().join("webhook.log"))?;
        process.wait_until("the webhook listens", COMMAND_TIMEOUT, || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        })?;
        let authority = run(COMMAND_TIMEOUT, "base64", &["--wrap=0", &certificate])?;
        let namespace = json!({"kubernetes.io/metadata.name": kubectl.namespace()});
        let rule = |group: &str, resource: &str| {
            json!({
                "apiGroups": [group], "apiVersions": ["v1"], "resources": [resource],
                "operations": ["CREATE", "UPDATE"],
            })
        };
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "MutatingWebhookConfiguration",
            "metadata": { "name": name },
            "webhooks": [{
                "name": name,
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "namespaceSelector": { "matchLabels": namespace },
                "clientConfig": {
                    "url": format!("https://127.0.0.1:{port}/"), "caBundle": authority,
                },
                "rules": [
                    rule("apps", "statefulsets"), rule("", "pods"), rule("", "services"),
                    rule("", "secrets"), rule("", "configmaps"), rule("policy", "poddisruptionbudgets"),
                    rule("networking.k8s.io", "networkpolicies"),
                ],
            }],
        });
        let apply = ["apply", "--filename", "-"];
        run_with_input(COMMAND_TIMEOUT, "kubectl", &apply, &configuration.to_string())
            .context("failed to register the webhook")?;
        Ok(Self { name, _process: process, _scratch: scratch })
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        // If this fails, the next test in this namespace overwrites the configuration.
        let _ = run(
            COMMAND_TIMEOUT,
            "kubectl",
            &["delete", "mutatingwebhookconfiguration", &self.name],
        );
    }
}
