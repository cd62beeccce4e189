//! Runs Curator's test classes with JUnit's console launcher, and reads its reports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::run;
use e2e::local::java;
use e2e::local::process::{self, Process};
use e2e::local::server::{Kind, binary};
use e2e::repository;
use e2e::scratch::Scratch;

/// The timeout for a JDK tool.
const TOOL_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout for one JVM. The longest class takes a few minutes.
const RUN_TIMEOUT: Duration = Duration::from_secs(1800);

/// Several JVMs run at once, and the tests mostly sleep. So each JVM is small and starts fast.
const JVM_OPTIONS: [&str; 3] = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

const LAUNCHER: [&str; 4] = [
    "org.junit.platform.console.ConsoleLauncher",
    "--disable-banner",
    "--disable-ansi-colors",
    // Some tests wait without a timeout. A hanging one must not keep the others from running.
    "--config=junit.jupiter.execution.timeout.default=6m",
];

/// The result of one JVM.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The number of successful tests, without those that were disabled or aborted.
    pub(super) passed: usize,
    /// The names of the failed methods, or of the class if its setup failed.
    pub(super) failed: Vec<String>,
    text: String,
}

impl Report {
    /// Returns the launcher's report without the log lines that come before it.
    pub(super) fn summary(&self) -> &str {
        self.text.rfind("\nFailures (").map_or("", |start| &self.text[start..])
    }

    fn parse(text: String) -> Result<Self> {
        let count = |label: &str| -> Result<usize> {
            let number = text.rsplit_once(label).and_then(|(before, _)| before.rsplit(' ').next());
            Ok(number.with_context(|| format!("the report has no count of{label}"))?.parse()?)
        };
        let name = |line: &str| Some(line.rsplit('\'').nth(position_of_name(line)?)?.to_owned());
        let failed: Vec<_> = text.lines().filter_map(name).collect();
        let expected = count(" tests failed")? + count(" containers failed")?;
        ensure!(failed.len() == expected, "expected {expected} failures in {failed:?}");
        Ok(Self { passed: count(" tests successful")?, failed, text })
    }
}

/// Returns which quoted part of a failure's source line holds its name, counted from the end.
fn position_of_name(line: &str) -> Option<usize> {
    match line.trim_start().split_once(" [")?.0 {
        // `MethodSource [className = '…', methodName = '…', methodParameterTypes = '…']`
        "MethodSource" => Some(3),
        // `ClassSource [className = '…', filePosition = null]`
        "ClassSource" => Some(1),
        _ => None,
    }
}

/// Curator's jars and the compiled adapter.
pub(super) struct Suite {
    scratch: Scratch,
    jars: PathBuf,
    class_path: String,
}

impl Suite {
    /// Prepares runs against `kind`. Apache ZooKeeper runs inside the JVM of the tests, as it does
    /// in Curator's own build. `replaced` names further sources, which may replace classes of
    /// Curator or of the Java client.
    pub(super) fn new(kind: Kind, replaced: &[&str]) -> Result<Self> {
        let scratch = Scratch::new("curator")?;
        let directory = repository().join("e2e/clients/curator");
        let jars = java::jars_of("curator-5.9.0", &fs::read_to_string(directory.join("pom.xml"))?)?;
        let all_jars = format!("{}/*", text(&jars)?);
        let classes = scratch.path().join("classes");
        fs::create_dir(&classes)?;
        fs::write(classes.join("logback.xml"), java::LOGBACK)?;
        let classes = text(&classes)?;
        let adapter = (kind == Kind::Zab).then_some("ZooKeeperServerEmbeddedAdapter.java");
        for source in adapter.iter().chain(replaced) {
            let source = directory.join(source);
            run(TOOL_TIMEOUT, "javac", &["-d", classes, "-cp", &all_jars, text(&source)?])
                .context(
                    "failed to compile the adapter; it needs a JDK: apt-get install \
                     default-jdk-headless",
                )?;
        }
        Ok(Self { class_path: format!("{classes}:{all_jars}"), scratch, jars })
    }

    /// Returns the full names of the top-level classes in the jar named `jar`.
    pub(super) fn classes_in(&self, jar: &str) -> Result<Vec<String>> {
        let files = run(TOOL_TIMEOUT, "jar", &["tf", text(&self.jars.join(jar))?])?;
        let classes = files.lines().filter_map(|file| file.strip_suffix(".class"));
        Ok(classes.filter(|it| !it.contains('$')).map(|it| it.replace('/', ".")).collect())
    }

    /// Returns a command for a JVM with Curator and the compiled sources.
    pub(super) fn java(&self) -> Command {
        let mut command = process::command("java");
        command.args(JVM_OPTIONS).args(["-cp", &self.class_path]);
        command
    }

    /// Runs the `selected` tests in a new JVM. The report and the server logs are kept in
    /// [`log_directory`]`(name)`.
    pub(super) fn run(&self, name: &str, selected: &[String]) -> Result<Report> {
        let logs = log_directory(name);
        if logs.exists() {
            fs::remove_dir_all(&logs)?;
        }
        fs::create_dir_all(&logs)?;
        let mut command = self.java();
        command.env("ZAB_SERVER", binary()?).env("ZAB_LOGS", &logs);
        command.arg(format!("-Djava.io.tmpdir={}", text(self.scratch.path())?));
        command.args(LAUNCHER).args(selected);
        let report = logs.join("junit.log");
        let mut process = Process::start(command, &report)?;
        process.wait_for_exit(RUN_TIMEOUT)?;
        Report::parse(process.log()).with_context(|| format!("failed to read {}", report.display()))
    }
}

/// Returns the directory for the logs of the run `name`.
pub(super) fn log_directory(name: &str) -> PathBuf {
    repository().join("target/check/curator").join(name)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}
