//! The errors of `zkCli.sh`, compared with those of Apache ZooKeeper's zkCli.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Result, ensure};
use e2e::local::server::{Kind, Server, write_file};
use e2e::local::{java, process};
use e2e::scratch::{Scratch, free_port};
use testkit::wait::InTime as _;

/// Each line is one run of zkCli, in this order. Semicolons separate the commands of one run.
const CASES: &str = include_str!("zkcli/cases.txt");

/// The runs for an address at which no server listens.
const UNREACHABLE_CASES: [&str; 2] = ["get /a", "sync /a"];

/// Runs all cases in one JVM.
const DRIVER: &str = include_str!("zkcli/Driver.java");

/// The exit code, standard output and standard error.
type Outcome = (i32, String, String);

fn outcome(code: i32, output: &str, errors: &str) -> Outcome {
    // Only zab explains a failed connection, and names each znode that a recursive command skips.
    let errors = Vec::from_iter(errors.lines().filter(|line| !line.starts_with("warning: ")));
    (code, output.trim_end().to_owned(), errors.join("\n"))
}

/// Starts a server, and returns each case with the address that it needs.
fn start(kind: Kind, directory: &Path) -> Result<(Server, Vec<(String, &'static str)>)> {
    let server = Server::serve_standalone(kind, directory, "enforceQuota=true\n")?;
    let (address, unreachable) = (server.client_address(), free_port());
    let mut cases = Vec::from_iter(CASES.lines().map(|case| (address.to_string(), case)));
    cases.extend(UNREACHABLE_CASES.map(|case| (format!("127.0.0.1:{unreachable}"), case)));
    Ok((server, cases))
}

fn run_apache() -> Result<Vec<Outcome>> {
    let scratch = Scratch::new("zkcli-apache")?;
    let directory = scratch.path();
    let (_server, cases) = start(Kind::Java, directory)?;
    let logging = "<configuration><root level=\"OFF\"/></configuration>";
    let logging = write_file(directory, "quiet.xml", logging)?;
    let mut command = process::command("java");
    command.args(["-XX:TieredStopAtLevel=1", "-cp", &format!("{}/*", java::jars()?.display())]);
    command.arg(format!("-Dlogback.configurationFile={}", logging.display()));
    command.arg(write_file(directory, "Driver.java", DRIVER)?);
    for (address, case) in &cases {
        command.arg(address).arg(case);
    }
    let output = command.output_in_time()?;
    let (printed, errors) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
    ensure!(output.status.success(), "the driver failed: {errors}");
    let mut outcomes = Vec::new();
    for (printed, errors) in printed.split('\0').zip(errors.split('\0')).skip(1) {
        let (printed, code) = printed.rsplit_once('\u{1}').unwrap();
        outcomes.push(outcome(code.parse()?, printed, errors));
    }
    ensure!(outcomes.len() == cases.len(), "the driver skipped cases: {errors}");
    Ok(outcomes)
}

fn run_zab(uses_arguments: bool) -> Result<Vec<Outcome>> {
    let scratch = Scratch::new(if uses_arguments { "zkcli-arguments" } else { "zkcli-input" })?;
    let directory = scratch.path();
    let (_server, cases) = start(Kind::Zab, directory)?;
    symlink(e2e::zab_binary(), directory.join("zab"))?;
    let script = directory.join("zkCli.sh");
    fs::copy(e2e::repository().join("server/packaging/zkCli.sh"), &script)?;
    let mut outcomes = Vec::new();
    for (number, (address, case)) in cases.iter().enumerate() {
        let mut command = process::command("bash");
        command.arg(&script).arg("-server").arg(address);
        if number >= CASES.lines().count() {
            command.env("ZABCLI_CONNECT_TIMEOUT", "100ms");
        }
        if uses_arguments && !case.contains(';') {
            command.args(case.split(' '));
        } else {
            command.stdin(File::open(write_file(directory, "input", case.replace(';', "\n"))?)?);
        }
        let output = command.output_in_time()?;
        let (printed, errors) = (str::from_utf8(&output.stdout)?, str::from_utf8(&output.stderr)?);
        outcomes.push(outcome(output.status.code().unwrap(), printed, errors));
    }
    Ok(outcomes)
}

#[test]
fn errors_have_the_lines_the_streams_and_the_exit_codes_of_apache() -> Result<()> {
    let (expected, mut differences) = (run_apache()?, Vec::new());
    for uses_arguments in [true, false] {
        let cases = CASES.lines().chain(UNREACHABLE_CASES);
        for ((case, apache), zab) in cases.zip(&expected).zip(run_zab(uses_arguments)?) {
            if *apache != zab {
                differences.push(format!("{case}\n  Apache: {apache:?}\n  zab:    {zab:?}"));
            }
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}
