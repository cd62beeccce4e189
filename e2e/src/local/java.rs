//! Downloads and caches the jars of Apache ZooKeeper, the reference implementation.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::scratch::lock_cache_entry;

/// The Apache ZooKeeper version. It must match `e2e/clients/java/pom.xml`.
pub const VERSION: &str = "3.10.0";

/// The newest tested release of the previous series. It must match
/// `e2e/clients/java/previous-pom.xml`.
pub const PREVIOUS_VERSION: &str = "3.9.7";

/// The last release of each earlier series.
pub const OLDER_VERSIONS: [&str; 6] =
    ["3.4.14", "3.5.10", "3.6.4", "3.7.1", "3.8.4", PREVIOUS_VERSION];

/// The main class of the server.
pub const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// The `zoo.cfg` line that makes a server export Prometheus metrics on its HTTP port. Only the
/// jars of [`PREVIOUS_VERSION`] include that provider.
pub const PROMETHEUS_PROVIDER: &str =
    "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";

/// The Maven goal that copies jars. The version is pinned to keep its options stable.
const COPY_GOAL: &str = "org.apache.maven.plugins:maven-dependency-plugin:2.8:copy-dependencies";

/// A Logback configuration that logs at INFO, like a production server.
pub const LOGBACK: &str = r#"<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss.SSS} %-5level %logger{0} - %msg%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="OUT"/></root>
</configuration>
"#;

/// Returns the directory with the Apache ZooKeeper jars, downloading them on first use. With
/// `APACHE_RELEASE=previous`, they are those of [`PREVIOUS_VERSION`].
///
/// # Errors
/// Fails if `java` or `mvn` is missing, or if the download fails.
pub fn jars() -> Result<PathBuf> {
    if let Some(release) = std::env::var_os("APACHE_RELEASE") {
        ensure!(release == "previous", "APACHE_RELEASE: expected `previous`, found {release:?}");
        return release_jars(PREVIOUS_VERSION);
    }
    jars_of(&format!("zookeeper-{VERSION}"), include_str!("../../clients/java/pom.xml"))
}

/// Like [`jars`], for another release.
///
/// # Errors
/// As [`jars`].
pub fn release_jars(version: &str) -> Result<PathBuf> {
    let pom = match version {
        PREVIOUS_VERSION => include_str!("../../clients/java/previous-pom.xml").to_owned(),
        _ => include_str!("../../clients/java/older-pom.xml").replace("VERSION", version),
    };
    jars_of(&format!("zookeeper-{version}"), &pom)
}

/// Returns a cache directory with the dependencies of `pom`, downloading them on first use. Its
/// name is `name` and a hash of `pom`, so that a changed POM is downloaded again.
///
/// # Errors
/// As [`jars`].
pub fn jars_of(name: &str, pom: &str) -> Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    pom.hash(&mut hasher);
    let (jars, _lock) = lock_cache_entry(&format!("{name}-{:016x}", hasher.finish()))?;
    if !jars.is_dir() {
        ensure_runs("java", "-version", "install Java 25 or later")?;
        fetch(&jars, pom)?;
    }
    Ok(jars)
}

fn fetch(jars: &Path, pom_text: &str) -> Result<()> {
    ensure_runs("mvn", "-version", "install Apache Maven, which downloads the jars")?;
    // Maven's local repository is not safe for concurrent downloads. The jars are renamed into
    // place at the end, so that an interrupted download leaves no partial cache entry.
    let (fetched, _lock) = lock_cache_entry("maven-download")?;
    if fetched.exists() {
        fs::remove_dir_all(&fetched)?;
    }
    let pom = fetched.join("pom.xml");
    fs::create_dir_all(&fetched)?;
    fs::write(&pom, pom_text)?;
    let output = Command::new("mvn")
        .args(["--quiet", "--batch-mode", "--file"])
        .arg(&pom)
        .args([COPY_GOAL, "-DincludeScope=runtime"])
        .arg(format!("-DoutputDirectory={}", fetched.display()))
        .stdin(Stdio::null())
        .output()?;
    ensure!(
        output.status.success(),
        "failed to download the jars for {}: {}{}",
        jars.display(),
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    fs::rename(&fetched, jars)
        .with_context(|| format!("failed to move {} to {}", fetched.display(), jars.display()))
}

fn ensure_runs(program: &str, argument: &str, purpose: &str) -> Result<()> {
    let status =
        Command::new(program).arg(argument).stdout(Stdio::null()).stderr(Stdio::null()).status();
    ensure!(status.is_ok_and(|status| status.success()), "failed to run `{program}`: {purpose}");
    Ok(())
}
