//! Checks that random files are parsed exactly as `java.util.Properties` parses them, by comparing
//! with a Java process.

#![allow(clippy::unwrap_used)]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use membership::properties::{self, SyntaxError};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

/// The number of random files.
const FILES: u32 = 5_000;

/// A Java process that reads one hex-encoded file per line and responds with one line of settings.
struct Java {
    process: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
}

impl Java {
    fn start() -> Self {
        let program =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata/zoo_cfg/Golden.java");
        let classes = tempfile::tempdir().unwrap();
        compile(&program, classes.path());
        let mut command = Command::new("java");
        command.args(["-Xmx64m", "-XX:TieredStopAtLevel=1", "-cp"]).arg(classes.path());
        command.args(["Golden", "serve"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let requests = process.stdin.take().unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap());
        let mut java = Self { process, requests, responses };
        // The first response shows that the classes are loaded, so their directory can be deleted.
        assert_eq!(java.settings(b"a=b").as_deref(), Some("0061=0062"));
        java
    }

    /// Returns Java's settings for a file, hex-encoded and in key order, or `None` if Java refuses
    /// it.
    fn settings(&mut self, file: &[u8]) -> Option<String> {
        writeln!(self.requests, "{}", hex::encode(file)).unwrap();
        let mut response = String::new();
        let _limit = testkit::wait::limit("the response of Java");
        assert!(self.responses.read_line(&mut response).unwrap() > 0, "the Java process exited");
        let response = response.trim_end().to_owned();
        (response != "refused").then_some(response)
    }
}

impl Drop for Java {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Compiles `Golden.java` without the part that depends on Apache ZooKeeper.
fn compile(program: &Path, classes: &Path) {
    let source = std::fs::read_to_string(program).unwrap();
    let (alone, _) = source.split_once("/** Reads a configuration as ZooKeeper does").unwrap();
    let alone = alone.replace("Probe.run(words[1])", "throw new IllegalStateException()");
    let file = classes.join("Golden.java");
    std::fs::write(&file, alone).unwrap();
    let output = Command::new("javac").arg("-d").arg(classes).arg(&file).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns zab-server's settings for a file, in the format of [`Java::settings`].
fn parse_to_hex(file: &[u8]) -> Result<String, SyntaxError> {
    let units = |text: &str| text.encode_utf16().map(|unit| format!("{unit:04x}")).collect();
    let properties = properties::parse(file)?;
    let settings: BTreeMap<String, String> =
        properties.iter().map(|it| (units(&it.key), units(&it.value))).collect();
    let settings: Vec<_> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
    Ok(settings.join(" "))
}

/// Generates files that consist mostly of bytes with a special meaning in properties files.
fn file() -> impl Strategy<Value = Vec<u8>> {
    let fragment = prop_oneof![
        8 => prop::sample::select(b"\\\\\\\n\n\r=: \t\x0c#!abu01".to_vec()).prop_map(|it| vec![it]),
        2 => prop::sample::select(vec![
            &b"\r\n"[..], b"\\\r\n", b"\\\n  ", b"\\u00e9", b"\\u005c", b"\\uD834", b"\\uDD1E",
            b"\\u12", b"\\:", b"\\=", b"\\ ", b"key", b"server.1",
        ])
        .prop_map(<[u8]>::to_vec),
        1 => any::<u8>().prop_map(|it| vec![it]),
    ];
    prop::collection::vec(fragment, 0..40).prop_map(|fragments| fragments.concat())
}

#[test]
fn random_files_parse_as_in_java() {
    let java = RefCell::new(Java::start());
    let mut runner =
        TestRunner::new(Config { failure_persistence: None, ..Config::with_cases(FILES) });
    let outcome = runner.run(&file(), |file| {
        let java = java.borrow_mut().settings(&file);
        let ours = match parse_to_hex(&file) {
            // Java accepts an unpaired surrogate, which zab-server refuses.
            Err(error) if error.message.contains("two \\u escapes") => return Ok(()),
            ours => ours.ok(),
        };
        prop_assert_eq!(ours, java, "{:?}", String::from_utf8_lossy(&file));
        Ok(())
    });
    outcome.unwrap();
}
