//! `zab find`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Command, Stdio};

use flate2::write::GzEncoder;

use crate::command::{run, word_after};
use crate::server::Server;

#[test]
fn each_condition_selects_its_znodes() {
    let server = Server::start("");
    let large = "x".repeat(1001);
    let script = format!(
        "create /app\ncreate /app/replica-1 host-7\ncreate /app/replica-1/log {large}\n\
         create /app/replica-a host-8\ncreate '/app/a b.c'\ncreate /other host-7"
    );
    server.shell(&script).success();
    let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::default());
    packed.write_all(b"\xff host-7").unwrap();
    run(&mut server.command(&["create", "/app/zip", "-f", "-"]), &packed.finish().unwrap())
        .success();
    let all = "/app,/app/a b.c,/app/replica-1,/app/replica-1/log,/app/replica-a,/app/zip,";
    for (options, expected) in [
        ("--newer-than=1w", all),
        ("--older-than=0s", all),
        ("--older-than=7d", ""),
        ("--newer-than=0s", ""),
        ("--newer-than=1y", all),
        ("--older-than=1.5d", ""),
        ("--newer-than=2020-01-31", all),
        ("--older-than=2020-01-31", ""),
        ("--older-than=2999-01-31T10:00Z", all),
        ("--min-depth=2", "/app/replica-1/log,"),
        ("--mindepth=1 --maxdepth=1 --name=[ar]*[1cg]", "/app/a b.c,/app/replica-1,"),
        ("--larger-than=0.001MB", "/app/replica-1/log,"),
        ("--larger-than=0.5MB", ""),
        ("--name=replica*", "/app/replica-1,/app/replica-a,"),
        ("--name=replica", ""),
        ("--name=*-[0-9]", "/app/replica-1,"),
        ("--name=*-[!0-9]", "/app/replica-a,"),
        ("--name=a?b.c", "/app/a b.c,"),
        ("--name=z.p", ""),
        ("--data-regex=host-7", "/app/replica-1,/app/zip,"),
        ("--data-regex=^$", "/app,/app/a b.c,"),
        ("--data-regex=host --name=*a", "/app/replica-a,"),
        ("--larger-than=1kB", "/app/replica-1/log,"),
        ("--larger-than=1001", ""),
        ("--larger-than=1KiB", ""),
        ("--larger-than=1kB --depth=1", ""),
        ("--ephemeral", ""),
    ] {
        let arguments = Vec::from_iter(["find", "/app"].into_iter().chain(options.split(' ')));
        assert_eq!(server.run(&arguments).success().replace('\n', ","), expected, "{options}");
    }
    assert_eq!(server.run(&["find", "/app", "--print0"]).success().replace('\0', ","), all);
    let found = server.run(&["find", "--name=log", "--json"]).json();
    assert!(found.len() == 1 && found[0]["stat"]["dataLength"] == 1001, "{found:?}");
    assert_eq!(server.shell("create -e /app/lock\nfind --ephemeral").success(), "/app/lock\n");
    for invalid in [
        "--name=a/b",
        "--name=[a",
        "--data-regex=(",
        "--older-than=7",
        "--older-than=2020-01-31T10:00",
        "--older-than=2020-02-31",
        "--newer-than=26-12-27",
        "--larger-than=1x",
        "--json",
    ] {
        server.run(&["find", "--print0", invalid]).failure(2);
    }
    server.run(&["find", "/missing"]).failure(3);
}

#[test]
fn gzip_value_is_searched_or_reported() {
    let server = Server::start("");
    let pack = |contents: &[u8]| {
        let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::default());
        packed.write_all(contents).unwrap();
        packed.finish().unwrap()
    };
    let store = |data: &[u8]| run(&mut server.command(&["set", "/", "-f", "-"]), data).success();
    let find = |options: &[&str]| server.run(&[&["find", "--data-regex=needle"], options].concat());
    // A gzip file may have several members. These unpack to 33 MB.
    store(&[pack(&[0; 100_000]).repeat(330), pack(b"needle")].concat());
    let error = find(&[]).failure(7);
    assert!(error.contains("cannot search the unpacked gzip data of /: it is larger"), "{error}");
    assert_eq!(find(&[word_after(&error, "limit, pass "), "40MB"]).success(), "/\n");
    store(&pack(b"needle")[..12]);
    assert!(find(&[]).failure(7).contains("cannot search the unpacked gzip data of /"));
    store(b"\x1f\x8b is no gzip, needle");
    assert_eq!(find(&[]).success(), "/\n");
}

#[test]
fn old_parent_gets_one_warning_and_the_manual_deletes_only_old_znodes() {
    let server = Server::start("");
    let old = "create /jobs\ncreate /jobs/old\ncreate /jobs/used\ncreate /jobs/used/old";
    server.shell(old).success();
    let time = |path| server.run(&["stat", path, "--json"]).json()[0]["stat"]["mtime"].take();
    let last_old = time("/jobs/used/old");
    server.shell("create /jobs/new\ncreate /jobs/used/new").success();
    assert_ne!(time("/jobs/new"), last_old);
    let limit = format!("--older-than={}", time("/jobs/new").as_str().unwrap());

    let outcome = server.run(&["find", "/jobs", &limit]);
    assert_eq!(outcome.stderr.matches("warning: ").count(), 1, "{outcome:?}");
    let option = word_after(&outcome.stderr, "recursively. ").to_owned();
    assert_eq!(outcome.success(), "/jobs\n/jobs/old\n/jobs/used\n/jobs/used/old\n");
    assert_eq!(server.run(&["find", "/jobs", &limit, "--name=old"]).stderr, "");
    assert_eq!(server.run(&["find", "/jobs"]).stderr, "");

    let manual = include_str!("../../../../docs/cli.md");
    let example = manual.lines().find(|line| line.starts_with("zab find /jobs")).unwrap();
    assert!(example.contains(&format!("{option} 1 --older-than 1d")), "{example}");
    let example = example.replace("--older-than 1d", &limit).replace("zab ", "\"$0\" ");
    let mut shell = Command::new("sh");
    shell.args(["-c", &example, env!("CARGO_BIN_EXE_zab")]).env("ZABCLI_SERVER", &server.address);
    assert!(
        run(&mut shell, b"").stderr.contains("cannot delete /jobs/used: the znode has children")
    );
    let left = server.run(&["find", "/jobs"]).success();
    assert_eq!(left, "/jobs\n/jobs/new\n/jobs/used\n/jobs/used/new\n");
}

#[test]
fn option_of_the_unix_find_gets_a_hint_that_works() {
    let server = Server::start("");
    server.shell("create /a\ncreate /a/state xy").success();
    for (option, value, expected) in [
        ("-name", "state", "/a/state\n"),
        ("-mindepth", "1", "/a/state\n"),
        ("-maxdepth", "0", "/a\n"),
        ("-depth", "0", "/a\n"),
        ("-size", "1", "/a/state\n"),
        ("-mtime", "1d", ""),
    ] {
        let error = server.run(&["find", "/a", option, value]).failure(2);
        let hint = word_after(&error, "Use ");
        assert_eq!(server.run(&["find", "/a", hint, value]).success(), expected, "{error}");
    }
    assert!(server.run(&["find", "-name", "state"]).failure(2).contains("Use --name"));
    assert!(server.shell("find /a -name state").failure(2).contains("Use --name"));
}

#[test]
fn unreadable_subtree_is_counted_and_changes_the_exit_code() {
    let server = Server::start("");
    server.shell("create /a x\ncreate /a/closed x world:anyone:c\ncreate /a/open x").success();
    for option in ["--name=[ao]*", "--data-regex=x"] {
        let outcome = server.run(&["find", "/a", option]);
        assert_eq!(outcome.stdout, "/a\n/a/open\n");
        let errors = outcome.failure(7);
        assert!(errors.contains("/a/closed") && errors.contains("for 1 znode"), "{errors}");
    }
}

#[test]
fn paths_are_printed_at_once_and_vanished_znodes_are_skipped() {
    let server = Server::start("");
    // The first 256 paths overfill the pipe, so the command waits before it reads the others.
    let creates = String::from_iter((0..300).map(|it| format!("create /a/{it:0600}\n")));
    server.shell(&format!("create /a\n{creates}")).success();
    let mut command = server.command(&["find", "/a", "--name=0*"]);
    let mut find = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut output, mut text) = (BufReader::new(find.stdout.take().unwrap()), String::new());
    let _limit = testkit::wait::limit("the output of zab find");
    output.read_line(&mut text).unwrap();
    server.run(&["delete", "-r", "--yes", "/a"]).success();
    output.read_to_string(&mut text).unwrap();
    let outcome = find.wait_with_output().unwrap();
    assert!(outcome.status.success() && text.lines().count() == 256, "{outcome:?}");
    assert!(String::from_utf8_lossy(&outcome.stderr).contains("44 znodes vanished"));
}
