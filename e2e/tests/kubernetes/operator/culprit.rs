//! `kubectl zab` names the pod of a client.

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::pods;
use e2e::local::process::Process;
use e2e::wait::poll_for;
use serde_json::{Value, json};
use testkit::raw_client::exchange;

use crate::common::{NAME, spec, with_operator};
use crate::plugin::Plugin;

#[test]
fn history_names_the_pod_that_deleted_a_znode() {
    with_operator("culprit", |fixture| {
        let (kubectl, plugin) = (fixture.kubectl, Plugin::install(fixture.kubectl)?);
        fixture.apply(NAME, &spec(3, json!({})))?;
        fixture.wait_until_done(NAME)?;
        plugin.run("create /gone")?;
        // The image of the servers has the `zab` command, so one of their pods can be the client.
        let pods = pods(kubectl)?;
        let (culprit, other) = (&pods[0].name, kubectl.get(&["pod", &pods[1].name])?);
        let server = format!("--server={}:2181", other["status"]["podIP"].as_str().unwrap_or(""));
        kubectl.run(&["exec", culprit, "--", "zab", &server, "delete", "/gone"])?;
        let row = plugin.json(0, "history /gone --limit=1")?;
        ensure!(row["action"] == "delete" && row["pod"]["name"] == **culprit, "{row}");
        let table = plugin.run("top")?;
        ensure!(table.contains("POD") && table.contains("WORKLOAD"), "{table}");
        check_ui(&plugin)
    });
}

/// Checks that `kubectl zab ui` has the login, recognizes zab-server, and finds the pod of the
/// server to which the owner of an ephemeral znode is connected.
fn check_ui(plugin: &Plugin) -> Result<()> {
    let log = plugin.directory().join("ui.log");
    let mut ui = Process::start(plugin.command(&format!("ui {NAME} --no-open"))?, &log)?;
    let mut shell = plugin.command("shell")?.stdin(Stdio::piped()).spawn()?;
    let mut input = shell.stdin.take().context("no pipe")?;
    let mut check = || -> Result<()> {
        input.write_all(b"create -e /lock\n")?;
        ui.wait_for_line(&["#token="])?;
        let log = ui.log();
        let link = log.lines().find_map(|it| it.strip_prefix("http://")?.split_once("/#token="));
        let (host, token) = link.context("no link")?;
        let call = |body: Value| -> Result<Value> {
            let (body, head) = (body.to_string(), format!("Host: {host}\r\nzab-token: {token}"));
            let length = body.len();
            let request =
                format!("POST /call HTTP/1.0\r\n{head}\r\nContent-Length: {length}\r\n\r\n{body}");
            let response = exchange(host.parse()?, &request, TIMEOUT)?;
            let mut last: Value = serde_json::from_str(response.lines().last().unwrap_or(""))?;
            ensure!(last["error"].is_null(), "{last}");
            Ok(last["result"].take())
        };
        let about = call(json!({"call": "about", "path": "/"}))?;
        ensure!(about["user"] == "super" && about["mayWrite"] == false, "{about}");
        let session = poll_for(TIMEOUT, "the ephemeral znode", || {
            let rows = call(json!({"call": "rows", "path": "/", "paths": ["/lock"]}))?;
            ensure!(rows["isZab"] == true, "{rows}");
            Ok(rows["rows"][0]["stat"]["ephemeralOwner"].as_str().map(str::to_owned))
        })?;
        let owners = call(json!({"call": "owners", "path": "/", "sessions": [session]}))?;
        let server = owners[&session]["server"].as_str();
        ensure!(server.is_some_and(|pod| pod.starts_with(NAME)), "{owners}");
        Ok(())
    };
    let result = check();
    drop(input);
    shell.wait()?;
    ensure!(ui.terminate()?.success(), "{}", ui.log());
    result
}
