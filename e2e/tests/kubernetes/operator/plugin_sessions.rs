//! The commands of `kubectl zab` that run for long: a restart, and what must continue across it.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::pods;
use e2e::wait::wait_for;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::common::{NAME, spec, wait_for_status, with_operator};
use crate::plugin::{FAILED, Plugin};

/// A command that prints to a file until it is dropped.
struct Running(std::process::Child, std::path::PathBuf);

impl Running {
    fn start(plugin: &Plugin, name: &str, line: &str) -> Result<Self> {
        let path = plugin.directory().join(name);
        Ok(Self(plugin.command(line)?.stdout(fs::File::create(&path)?).spawn()?, path))
    }

    fn output(&self) -> Result<String> {
        Ok(fs::read_to_string(&self.1)?)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // timeout(1) passes this signal on to the command. It may have ended already.
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn watch_and_logs_continue_across_a_restart_with_client_certificates() {
    with_operator("plugin", |fixture| {
        let (kubectl, plugin) = (fixture.kubectl, Plugin::install(fixture.kubectl)?);
        fixture.apply(NAME, &spec(3, json!({ "tls": { "client": { "clientAuth": "Need" } } })))?;
        fixture.wait_until_done(NAME)?;
        plugin.run("create /watched")?;
        let in_pod = kubectl.run(&["exec", &format!("{NAME}-0"), "--", "zab", "ls", "/"])?;
        ensure!(in_pod.contains("zookeeper"), "{in_pod}");
        let watch = Running::start(&plugin, "watch", "watch /watched")?;
        let logs = Running::start(&plugin, "logs", "logs --follow --json")?;
        let wait_for_event = || {
            let before = watch.output()?;
            wait_for(TIMEOUT, "the watch to report a change", || {
                plugin.run("set /watched changed")?;
                Ok((watch.output()?.matches("/watched").count()
                    > before.matches("/watched").count())
                .then_some(()))
            })
        };
        wait_for_event()?;

        let before = pods(kubectl)?;
        plugin.run("restart --yes")?;
        for (old, new) in before.iter().zip(pods(kubectl)?) {
            ensure!(old.uid != new.uid && new.is_ready, "{} has not restarted", old.name);
            let log = kubectl.run(&["logs", &new.name])?;
            let first = json!(log.lines().next()).to_string();
            wait_for(TIMEOUT, "the log of the new pod", || {
                Ok((logs.output()?.matches(&first).count() == 1).then_some(()))
            })?;
        }
        wait_for_event()?;
        refused_recovery_is_withdrawn(kubectl, &plugin)
    });
}

/// Two voters cannot get new pods, but their volumes exist.
fn refused_recovery_is_withdrawn(kubectl: &Kubectl, plugin: &Plugin) -> Result<()> {
    kubectl.run(&["create", "quota", "no-pods", "--hard=pods=0"])?;
    kubectl.run(&["wait", "quota/no-pods", "--for=jsonpath={.status.hard.pods}=0"])?;
    let delete = ["delete", "pod", &format!("{NAME}-1"), &format!("{NAME}-2")];
    kubectl.run_for(Duration::from_secs(180), &delete)?;
    wait_for_status(kubectl, "NoLeader")?;
    let (preview, error) = plugin.expect(FAILED, "recover --yes")?;
    ensure!(preview.contains("Unknown") && error.contains("--force"), "{preview}{error}");
    let recovery = &kubectl.get(&["zab", NAME])?["spec"]["recovery"];
    ensure!(recovery["nonce"].is_null(), "{recovery}");
    Ok(())
}
