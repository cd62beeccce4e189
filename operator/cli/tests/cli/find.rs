//! `zab find`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::Stdio;

use flate2::write::GzEncoder;

use crate::command::run;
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
        "--larger-than=1x",
        "--json",
    ] {
        server.run(&["find", "--print0", invalid]).failure(2);
    }
    server.run(&["find", "/missing"]).failure(3);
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
