//! An S3 bucket outside Kubernetes, and the examples' specs pointed at it.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use e2e::commands::Kubectl;
use serde_json::{Value, json};
use testkit::s3::{ACCESS_KEY_ID, BUCKET, S3Server, SECRET_ACCESS_KEY};
use testkit::wait::InTime as _;

use crate::examples::example_spec;
use crate::plugin::Plugin;
use crate::relay::Relay;
use crate::users::apply_secret;

/// The store of the examples, as the command line names it.
pub(crate) const STORE: &str = "s3://backups/example";

/// The S3 server, and the relay through which pods reach it.
pub(crate) struct Bucket {
    pub(crate) server: S3Server,
    pub(crate) relay: Relay,
}

impl Bucket {
    pub(crate) fn start() -> Result<Self> {
        let server = S3Server::start();
        Ok(Self { relay: Relay::start(server.address())?, server })
    }

    /// Creates the Secret that the examples name.
    pub(crate) fn create_secret(kubectl: &Kubectl) -> Result<()> {
        let keys = json!({
            "AWS_ACCESS_KEY_ID": ACCESS_KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY,
        });
        apply_secret(kubectl, "backup-store", keys)
    }

    /// Returns the spec of `backup.yaml`, with this bucket and a short archive interval.
    pub(crate) fn backup_spec(&self, kubectl: &Kubectl) -> Result<Value> {
        self.archiving_spec(kubectl, "backup.yaml")
    }

    /// Like [`Self::backup_spec`], for the example `file`.
    pub(crate) fn archiving_spec(&self, kubectl: &Kubectl, file: &str) -> Result<Value> {
        let mut spec = example_spec(kubectl, file)?;
        self.point_here(&mut spec["backup"]["store"]);
        spec["backup"]["archiveIntervalSeconds"] = json!(1);
        Ok(spec)
    }

    /// Returns the spec of `restore.yaml`, with this bucket and `target`. Null is the latest state.
    pub(crate) fn restore_spec(&self, kubectl: &Kubectl, target: Value) -> Result<Value> {
        let mut spec = example_spec(kubectl, "restore.yaml")?;
        let from_backup = &mut spec["bootstrap"]["fromBackup"];
        self.point_here(&mut from_backup["store"]);
        from_backup["target"] = target;
        Ok(spec)
    }

    fn point_here(&self, store: &mut Value) {
        store["s3"]["bucket"] = json!(BUCKET);
        store["s3"]["endpoint"] = json!(format!("http://{}", self.relay.address));
    }

    /// Runs `kubectl zab` with the keys of this bucket, and returns its output.
    pub(crate) fn run(&self, plugin: &Plugin, line: &str) -> Result<String> {
        self.run_command(&mut plugin.command(line)?)
    }

    /// Checks every object of an archive. The command does not use Kubernetes.
    pub(crate) fn verify(&self, plugin: &Plugin, ensemble_id: &str) -> Result<()> {
        let mut command = Command::new(plugin.directory().join("kubectl-zab"));
        self.run_command(command.args(["backup", "verify", STORE, "--ensemble-id", ensemble_id]))?;
        Ok(())
    }

    fn run_command(&self, command: &mut Command) -> Result<String> {
        let output = command.envs(self.server.environment()).output_in_time()?;
        let [stdout, stderr] = [output.stdout, output.stderr].map(String::from_utf8);
        let (stdout, stderr, status) = (stdout?, stderr?, output.status);
        ensure!(status.success(), "{:?}: {status}: {stdout}{stderr}", command.get_args());
        Ok(stdout)
    }

    /// Returns the content of every object whose key contains `ensemble_id`.
    pub(crate) fn objects_of(&self, ensemble_id: &str) -> Result<BTreeMap<String, Vec<u8>>> {
        let mut objects = BTreeMap::new();
        let keys = self.server.keys().map_err(|error| anyhow!(error))?;
        for key in keys.into_iter().filter(|key| key.contains(ensemble_id)) {
            let content = self.server.request("GET", &format!("{BUCKET}/{key}"), None);
            objects.insert(key, content.map_err(|error| anyhow!(error))?);
        }
        Some(objects).filter(|it| !it.is_empty()).context("the ensemble has no archive")
    }
}
