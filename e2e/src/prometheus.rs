//! A Prometheus that scrapes the lab with the chart's PodMonitors and evaluates its alerts. It must
//! run in the lab's network (`e2e/lab/lab exec -- …`).

use std::collections::BTreeSet;
use std::fs;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::commands::run;
use crate::repository;
use crate::scratch::{Scratch, free_port};
use crate::wait::wait_for;

/// The timeout of one command. It only ends a command that hangs.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The process and its files. Dropping it stops the process.
#[derive(Debug)]
pub struct Prometheus {
    /// `lab_prometheus.py`, which runs Prometheus and finds its targets.
    script: Child,
    port: u16,
    scratch: Scratch,
}

impl Prometheus {
    /// Starts Prometheus with the given chart values, each as `KEY=VALUE`, and waits until it
    /// answers.
    ///
    /// # Errors
    /// Fails if the chart cannot be rendered or Prometheus is missing.
    pub fn start(values: &[&str]) -> Result<Self> {
        let (scratch, port) = (Scratch::new("prometheus")?, free_port());
        let script = Command::new(repository().join("e2e/monitoring/lab_prometheus.py"))
            .args(["--port", &port.to_string(), "--directory"])
            .arg(scratch.path())
            .args(values.iter().flat_map(|value| ["--set", value]))
            .spawn()
            .context("failed to run lab_prometheus.py, which needs python3")?;
        let mut prometheus = Self { script, port, scratch };
        let exit = wait_for(TIMEOUT, "Prometheus to answer", || {
            if let Some(status) = prometheus.script.try_wait()? {
                return Ok(Some(Some(status)));
            }
            prometheus.query("up").map(|_| Some(None))
        })?;
        match exit {
            Some(status) => bail!("lab_prometheus.py ended with {status}; see its output above"),
            None => Ok(prometheus),
        }
    }

    /// Returns the labels of each series that `query` yields now. A series whose value is NaN is
    /// left out, because a dashboard shows nothing for it.
    ///
    /// # Errors
    /// Fails if Prometheus does not answer or rejects the query.
    pub fn query(&self, query: &str) -> Result<Vec<Value>> {
        let url = format!("http://127.0.0.1:{}/api/v1/query", self.port);
        let form = format!("query={query}");
        let arguments = ["--silent", "--show-error", "--noproxy", "*", "--data-urlencode"];
        let body = run(TIMEOUT, "curl", &[&arguments[..], &[&form, &url]].concat())?;
        let response: Value = serde_json::from_str(&body).with_context(|| body.clone())?;
        ensure!(response["status"] == "success", "{query}: {body}");
        let series = response["data"]["result"].as_array().into_iter().flatten();
        Ok(series.filter(|it| it["value"][1] != "NaN").map(|it| it["metric"].clone()).collect())
    }

    /// Returns the values of `label` among the series that `query` yields now.
    ///
    /// # Errors
    /// As [`Self::query`].
    pub fn label_values(&self, query: &str, label: &str) -> Result<BTreeSet<String>> {
        let series = self.query(query)?;
        Ok(series.iter().filter_map(|labels| labels[label].as_str().map(str::to_owned)).collect())
    }

    /// Checks that the last evaluation of every rule succeeded.
    ///
    /// # Errors
    /// Fails with the error of a rule, or if no rule is loaded.
    pub fn check_rules(&self) -> Result<()> {
        let url = format!("http://127.0.0.1:{}/api/v1/rules", self.port);
        let body = run(TIMEOUT, "curl", &["--silent", "--show-error", "--noproxy", "*", &url])?;
        let response: Value = serde_json::from_str(&body).with_context(|| body.clone())?;
        let rules = response["data"]["groups"][0]["rules"].as_array();
        for rule in rules.context("Prometheus has loaded no rules")? {
            ensure!(rule["health"] == "ok", "a rule is not healthy: {rule}");
        }
        Ok(())
    }

    /// Returns the queries of all panels and variables of the chart's dashboards, as Grafana would
    /// send them for one ensemble. The panels that only a standby fills are left out.
    ///
    /// # Errors
    /// Fails if a dashboard cannot be read or has no queries.
    pub fn dashboard_queries(&self, namespace: &str, ensemble: &str) -> Result<Vec<String>> {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut queries = Vec::new();
        for name in ["zab-ensemble.json", "zab-fleet.json"] {
            let text = fs::read_to_string(self.scratch.path().join(name)).context(name)?;
            let text = text.replace("$namespace", namespace).replace("$ensemble", ensemble);
            let dashboard: Value = serde_json::from_str(&text.replace("$__rate_interval", "1m"))?;
            let mut panels = list(&dashboard["panels"]);
            panels.retain(|panel| panel["fieldConfig"]["defaults"]["noValue"] != "Not a standby");
            let targets = Vec::from_iter(panels.iter().flat_map(|panel| list(&panel["targets"])));
            ensure!(!targets.is_empty(), "{name} has no queries");
            for target in targets {
                queries.push(target["expr"].as_str().context("a target has no query")?.to_owned());
            }
            queries.extend(list(&dashboard["templating"]["list"]).iter().filter_map(|variable| {
                let arguments = variable["query"].as_str()?.strip_prefix("label_values(")?;
                Some(arguments.rsplit_once(',')?.0.to_owned())
            }));
        }
        Ok(queries)
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // The script stops Prometheus on SIGTERM. The calls fail only if it has already exited.
        if let Ok(None) = self.script.try_wait() {
            let _ = kill_process(Pid::from_child(&self.script), Signal::TERM);
            let _ = self.script.wait();
        }
    }
}
