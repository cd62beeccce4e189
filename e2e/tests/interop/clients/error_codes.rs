//! What client libraries make of the codes that zab-server sends where Apache ZooKeeper would not,
//! and that release 3.4 lacks.

use std::time::Duration;

use anyhow::Result;
use e2e::commands::run;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::{java, python};
use e2e::repository;

/// The time for a JVM to compile and run a short program on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn libraries_keep_their_session_after_a_code_that_they_may_not_know() -> Result<()> {
    let lines = "zab.treeBytes=500000\nlocalSessionsEnabled=true\n";
    let mut ensemble = Ensemble::with_lines("error-codes", &[Zab; 2], lines)?;
    ensemble.serve(&[1, 2])?;
    let errors = |program: &str, options: &[&str], source: &str| -> Result<String> {
        let (source, address) = (repository().join(source), ensemble.address(1));
        let source = source.to_string_lossy();
        let output = run(TIMEOUT, program, &[options, &[&source, &address]].concat())?;
        // The Java client may log to the same stream.
        Ok(Vec::from_iter(output.lines().filter(|line| !line.contains(' '))).join(" "))
    };
    // The last clients of 3.4 cannot connect under Java 14 or later.
    let pom = include_str!("../../../clients/java/older-pom.xml").replace("VERSION", "3.4.6");
    let known = "QuotaExceededException QuotaExceededException EphemeralOnLocalSessionException";
    for (jars, expected) in [
        (java::jars()?, known),
        (java::jars_of("zookeeper-3.4.6", &pom)?, &["NullPointerException"; 3].join(" ")),
    ] {
        let jars = format!("{}/*", jars.display());
        assert_eq!(errors("java", &["-cp", &jars], "e2e/clients/java/ErrorCodes.java")?, expected);
    }
    let kazoo = errors(&python::with_kazoo()?, &[], "e2e/clients/kazoo/error_codes.py")?;
    assert_eq!(kazoo, "QuotaExceededError QuotaExceededError EphemeralOnLocalSessionError");
    Ok(())
}
