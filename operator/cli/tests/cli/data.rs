//! The commands that read and change znodes.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Stdio};

use client::CreateMode;
use jute::OpCode;
use jute::request::{CreateRequest, GivenAcl};
use serde_json::json;
use testkit::raw_client::RawClient;

use crate::command::{run, word_after};
use crate::server::Server;
use crate::terminal::Terminal;

fn spawn(server: &Server, arguments: &[&str]) -> Child {
    let mut command = server.command(arguments);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the binary starts")
}

/// Imports `/big` with `count` children, each of which has one child.
fn fill(server: &Server, count: usize, name_bytes: usize) -> Vec<String> {
    let children = (0..count).map(|number| format!("/big/{number:0name_bytes$}"));
    let children = children.flat_map(|path| [path.clone(), format!("{path}/leaf")]);
    let paths: Vec<String> = std::iter::once("/big".to_owned()).chain(children).collect();
    let acl = json!([{"scheme": "world", "id": "anyone", "permissions": "cdrwa"}]);
    let mut file = format!("{}\n", json!({"format": "zab-export", "version": 1, "root": "/big"}));
    for path in &paths {
        file += &format!("{}\n", json!({"path": path, "data": "x", "acl": acl}));
    }
    file += &json!({"znodes": paths.len()}).to_string();
    run(&mut server.command(&["import", "-"]), file.as_bytes()).success();
    paths
}

#[test]
fn znode_is_created_read_changed_and_deleted() {
    let server = Server::start("extendedTypesEnabled=true");
    assert!(server.run(&["create", "/a/b"]).failure(3).contains("its parent does not exist"));
    assert_eq!(server.run(&["create", "-p", "/a/b", "one"]).success(), "/a/b\n");
    assert_eq!(server.run(&["create", "-s", "-t", "9000000", "/a/"]).success(), "/a/0000000001\n");
    server.run(&["create", "/a/b"]).failure(4);
    assert!(server.run(&["create", "-e", "/a/gone"]).stderr.contains("is deleted now"));
    assert_eq!(server.run(&["ls", "/a/"]).success(), "0000000001\nb\n");
    assert!(server.run(&["ls", "-l", "/a"]).success().contains("\n-        3       0 2"));
    server.run(&["set", "/a/b", "two", "-v", "7"]).failure(4);
    server.run(&["set", "/a/b"]).failure(2);
    assert_eq!(server.run(&["set", "/a/b", "-2", "-v", "0"]).success(), "");
    assert_eq!(server.run(&["get", "/a/b"]).success(), "-2");
    assert!(server.run(&["stat", "/a/b"]).success().contains("dataVersion = 1\n"));
    let not_empty = server.run(&["delete", "/a"]).failure(4);
    assert_eq!(server.run(&["delete", "/a/b", "--json"]).json()[0]["deleted"], 1);
    let error = server.run(&["get", "/a/b", "--json"]).failure(3);
    let expected = "cannot read /a/b: the znode does not exist (NoNode)";
    assert_eq!(error.trim(), json!({"error": expected, "exitCode": 3}).to_string());
    assert!(server.run(&["get", "a"]).failure(2).contains("starts with /"));
    server.run(&["delete", "/a", "--yes", word_after(&not_empty, "Pass ")]).success();
    server.run(&["get", "/a"]).failure(3);
}

#[test]
fn get_into_a_pipe_gives_the_exact_bytes() {
    let server = Server::start("");
    let bytes: Vec<u8> = (0..=255).collect();
    run(&mut server.command(&["create", "/a", "-f", "-"]), &bytes).success();
    assert_eq!(server.run(&["get", "/a"]).bytes, bytes);
    assert_eq!(server.run(&["get", "/a", "--json"]).json()[0]["encoding"], "base64");
    server.run(&["set", "/a", "-b", "/0E="]).success();
    assert_eq!(server.run(&["get", "/a", "-b"]).success(), "/0E=\n");
    assert_eq!(
        server.run(&["get", "/a", "-x"]).success(),
        format!("00000000  {:47}  |.A|\n", "ff 41")
    );
    for (argument, data) in [("--null", json!(null)), ("", json!(""))] {
        server.run(&["set", "/a", argument]).success();
        assert_eq!(server.run(&["get", "/a", "--json"]).json()[0]["data"], data);
    }
}

#[test]
fn control_characters_never_reach_the_terminal() {
    let server = Server::start("");
    let (path, data) = ("/a\u{202e}b", "x\u{1b}]0;title\u{7}\u{9b}\u{202e}\r");
    let acl = format!("world:anyone:cdrwa,digest:{data}:cL126Z+IU/oqNpdKfBqjqSGtCms=:r");
    server.run(&["create", path, data, &acl]).success();
    let commands: [(&[&str], i32); 12] = [
        (&["ls"], 0),
        (&["tree", "-d", "1"], 0),
        (&["get", path], 0),
        (&["get", path, "--raw"], 0),
        (&["get", path, "--json"], 0),
        (&["acl", "get", path], 0),
        (&["export", path], 0),
        (&["shell", "getAcl", path], 0),
        (&["create", path], 4),
        (&["get", data], 2),
        (&["import", data], 1),
        (&[data], 2),
    ];
    for (arguments, code) in commands {
        let screen = Terminal::start(server.command(arguments)).finish(code);
        assert!(screen.contains("\\u202e"), "{arguments:?}: {screen:?}");
        for raw in ["\u{1b}]", "\u{7}", "\u{9b}", "\u{202e}"] {
            assert!(!screen.contains(raw), "{arguments:?}: {screen:?}");
        }
    }
    assert_eq!(server.run(&["get", path, "--json"]).json()[0]["data"], data);
}

#[test]
fn get_in_a_server_pod_writes_control_characters_only_on_request() {
    let server = Server::start("");
    let config = server.directory().join("zoo.cfg").display().to_string();
    let in_pod = |arguments: &[&str]| {
        let mut command = server.command(&["--server-config", &config]);
        run(command.args(arguments).env("KUBERNETES_SERVICE_HOST", "127.0.0.1"), b"")
    };
    server.run(&["create", "/text", "a\tb\r\n"]).success();
    assert_eq!(in_pod(&["get", "/text"]).success(), "a\tb\r\n");
    server.run(&["create", "/control", "\u{1b}[2J"]).success();
    for arguments in [&["get", "/control"][..], &["shell", "get", "/control"]] {
        let refused = in_pod(arguments);
        assert_eq!(refused.stdout, "");
        assert!(refused.failure(9).contains("--raw"));
    }
    let error = in_pod(&["get", "/control"]).failure(9);
    for (words, data) in [("Pass ", "1b 5b"), ("--hex, ", "G1sySg=="), ("64 or ", "u001b[2J")] {
        assert!(in_pod(&["get", "/control", word_after(&error, words)]).success().contains(data));
    }
    assert_eq!(in_pod(&["get", "/control", "--raw"]).success(), "\u{1b}[2J");
}

#[test]
fn recursive_commands_report_unreadable_znodes() {
    let server = Server::start("");
    let script = "create /a 1\ncreate /a/b 22\ncreate /a/b/c 333\ncreate /a/d\ncreate /a/d/e\n\
                  setAcl /a/d world:anyone:a\ncreate /a/f 4444\n";
    server.shell(script).success();
    let tree = server.run(&["tree", "/a"]);
    assert_eq!(tree.stdout, "/a\n├── b\n│   └── c\n├── d (not read)\n└── f\n");
    assert!(tree.failure(7).contains("warning: cannot read /a/d: the ACL does not allow it"));
    let total = |path, znodes, bytes| json!({"path": path, "znodes": znodes, "bytes": bytes});
    let usage = server.run(&["du", "/a", "--json"]);
    let mut rows = usage.json();
    rows.iter_mut().for_each(|row| _ = row.as_object_mut().unwrap().remove("memoryBytes"));
    assert_eq!(rows, [total("/a/b", 2, 5), total("/a/f", 1, 4), total("/a", 4, 10)]);
    usage.failure(7);
    server.run(&["tree", "/a/d"]).failure(5);
    let deleted = server.run(&["delete", "-r", "-y", "/a"]);
    assert_eq!(deleted.stdout, "Deleted 3 znodes\n");
    assert!(deleted.failure(7).contains("cannot delete /a/d"));
}

#[test]
fn walk_survives_vanishing_znodes_a_restart_and_a_closed_pipe() {
    let mut server = Server::start("");
    // The listing is far larger than a pipe's buffer, so the command blocks while it is not read.
    let paths = fill(&server, 600, 1000);
    assert_eq!(server.run(&["ls", "-R", "/big"]).success(), paths.join("\n") + "\n");
    let _limit = testkit::wait::limit("the listings to start and to end");
    let started = || {
        let mut child = spawn(&server, &["ls", "-R", "/big"]);
        let output = child.stdout.as_mut().expect("it is a pipe");
        output.read_exact(&mut [0]).expect("the listing starts");
        child
    };
    let (mut closed, blocked) = (started(), started());
    drop(closed.stdout.take());
    let closed = closed.wait_with_output().expect("the command ends");
    assert_eq!((closed.status.code(), closed.stderr), (Some(0), Vec::new()));

    assert_eq!(server.run(&["delete", "-ry", "/big"]).success(), "Deleted 1201 znodes\n");
    server.stop();
    server.resume();
    let blocked = blocked.wait_with_output().expect("the command ends");
    let warnings = String::from_utf8_lossy(&blocked.stderr);
    assert!(blocked.status.success() && warnings.contains("znodes vanished"), "{warnings}");
}

#[test]
fn recursive_changes_ask_first() {
    let server = Server::start("");
    server.run(&["create", "-p", "/a/b/c"]).success();
    assert!(server.run(&["delete", "-r", "/a"]).failure(9).contains("--yes"));
    server.run(&["acl", "set", "-R", "/a", "world:anyone:r"]).failure(9);
    server.run(&["acl", "set", "-Ry", "/a", "ip:127.0.0.1:dr"]).success();
    assert_eq!(server.run(&["acl", "get", "/a/b/c"]).success(), "ip:127.0.0.1:dr\n");
    let ask = |answer: &str, code| {
        let mut terminal = Terminal::start(server.command(&["delete", "-r", "/a"]));
        terminal.expect("Delete 3 znodes at and below /a? [y/N] ").press(answer).finish(code)
    };
    ask("\n", 9);
    assert!(ask("y\n", 0).contains("Deleting"), "a terminal gets a progress bar");
    server.run(&["create", "/b"]).success();
    server.run(&["delete", "-ry", "/zookeeper"]).failure(2);
    assert_eq!(
        server.run(&["delete", "-ry", "--no-preserve-root", "/"]).success(),
        "Deleted 1 znode\n"
    );
    assert_eq!(server.run(&["ls"]).success(), "zookeeper\n");
}

#[test]
fn watch_continues_after_a_reconnect() {
    let mut server = Server::start("");
    server.run(&["create", "/base"]).success();
    let address = format!("{}/base", server.address);
    let arguments = ["watch", "/a", "-r", "--data", "--count", "2", "--server", &address];
    let mut terminal = Terminal::start(server.command(&arguments));
    terminal.expect("Watching /a, which does not exist yet");
    server.run(&["create", "/base/a", "x\u{1b}"]).success();
    terminal.expect("NodeCreated /a x\\u001b");
    server.stop();
    server.resume();
    terminal.expect("Changes during the interruption are not shown");
    server.run(&["create", "/base/a/b"]).success();
    terminal.expect("NodeCreated /a/b").finish(0);

    let _limit = testkit::wait::limit("the watch to be set and to fire");
    let mut child = spawn(&server, &["watch", "/base/a/b", "--count", "1", "--json"]);
    let mut notes = BufReader::new(child.stderr.take().expect("it is a pipe"));
    notes.read_line(&mut String::new()).expect("the watch is set");
    server.run(&["delete", "/base/a/b"]).success();
    let output = child.wait_with_output().expect("the command ends").stdout;
    let event: serde_json::Value = serde_json::from_slice(&output).expect("it is JSON");
    assert_eq!((&event["event"], &event["path"]), (&json!("NodeDeleted"), &json!("/base/a/b")));
}

#[test]
fn list_of_children_may_exceed_the_limit_of_other_clients() {
    let server = Server::start("");
    let name = "n".repeat(900_000);
    let script: String = (0..5).map(|number| format!("create /{number}{name}\n")).collect();
    server.shell(&script).success();
    assert_eq!(server.run(&["ls"]).success().lines().count(), 6);
}

#[test]
fn password_in_a_digest_acl_is_refused_with_advice_that_works() {
    let server = Server::start("");
    server.shell("create /a\ncreate /b value").success();
    let created = server.run(&["create", "/c", "--acl", "digest:bob:secret:cdrwa"]);
    assert!(created.failure(2).contains("has no password hash"));
    let warning = server.run(&["acl", "set", "-Ry", "/a", "digest:bob:secret:cdrwa"]).failure(2);
    assert!(!warning.contains("secret"), "{warning}");
    server.run(&["get", "/a"]).success();
    let as_zkcli = server.shell("setAcl /a digest:bob:secret:cdrwa");
    assert!(as_zkcli.code == Some(0) && as_zkcli.stderr.contains("has no password hash"));

    let login = Vec::from_iter(warning.split('`').nth(1).expect(&warning).split(' '));
    let as_bob = |words: &[&str]| {
        run(server.command(words).args(&login).env("ZABCLI_PASSWORD", "secret"), b"")
    };
    as_bob(&["get", "/a"]).failure(5);
    as_bob(&["acl", "set", "/b", word_after(&warning, "the ACL ")]).success();
    let hashed = as_bob(&["acl", "get", "/b"]).success();
    assert_eq!(as_bob(&["acl", "set", "/b", hashed.trim()]).stderr, "");
    assert_eq!(as_bob(&["get", "/b"]).success(), "value");
}

#[test]
fn partly_denied_delete_says_what_is_gone() {
    let server = Server::start("");
    let script =
        "create /a\ncreate /a/gone\ncreate /a/kept x world:anyone:cr\ncreate /a/kept/child";
    server.shell(script).success();
    let outcome = server.run(&["delete", "-ry", "/a"]);
    assert_eq!(outcome.stdout, "Deleted 1 znode\n");
    let expected = "error: deleted 1 znode, but could not delete 3 znodes. The first failure: \
                    cannot delete /a/kept/child";
    assert!(outcome.failure(7).contains(expected));
}

#[test]
fn delete_counts_what_it_cannot_list_and_names_the_acl() {
    let server = Server::start("");
    let script = "create /a\ncreate /a/leaf x world:anyone:c\ncreate /a/private x world:anyone:cd\n\
                  create /a/private/one\ncreate /a/private/two";
    server.shell(script).success();
    let cause = "The first failure: cannot delete /a/private: its ACL does not allow listing";
    for (root, counts) in [
        ("/a", "deleted 1 znode, but could not delete 4 znodes"),
        ("/", "deleted 0 znodes, but could not delete at least 2 znodes"),
    ] {
        let error = server.run(&["delete", "-ry", "--no-preserve-root", root]).failure(7);
        assert!(error.contains(&format!("{counts}. {cause}")), "{error}");
    }
}

#[test]
fn delete_beside_a_writer_advises_to_stop_it() {
    let server = Server::start("");
    fill(&server, 2_000, 4);
    let mut writer = RawClient::connect(server.address.parse().unwrap(), 40_000).unwrap();
    let (acl, flags) = (Some(vec![GivenAcl::OPEN]), CreateMode::PersistentSequential.code());
    let request = CreateRequest { path: "/big/new-".into(), data: None, acl, flags };
    let mut delete = spawn(&server, &["delete", "-ry", "/big"]);
    let _limit = testkit::wait::limit("the delete to end");
    while delete.try_wait().unwrap().is_none() {
        writer.call(OpCode::Create, &request).unwrap();
    }
    let error = String::from_utf8(delete.wait_with_output().unwrap().stderr).unwrap();
    assert!(error.contains("Stop the client that creates znodes there"), "{error}");
    server.run(&["delete", "-ry", "/big"]).success();
}

#[test]
fn deleting_the_root_needs_a_flag() {
    let server = Server::start("");
    server.run(&["create", "-p", "/a/b"]).success();
    let error = server.run(&["delete", "-r", "--yes", "/"]).failure(2);
    server.run(&["stat", "/a/b"]).success();
    server.run(&["delete", "-r", "--yes", "/", word_after(&error, "pass ")]).success();
    assert_eq!(server.run(&["ls"]).success(), "zookeeper\n");
}

#[test]
fn du_counts_memory_as_the_server_does() {
    let server = Server::start("");
    let in_server = || {
        let mut socket = std::net::TcpStream::connect(server.http_address()).unwrap();
        std::io::Write::write_all(&mut socket, b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let metrics = std::io::read_to_string(socket).unwrap();
        word_after(&metrics, "\nzab_memory_used_bytes{budget=\"tree\"}").parse::<f64>().unwrap()
    };
    type Name = fn(u32) -> String;
    let shapes: [(&str, Name, usize); 4] = [
        ("/dubbo", |it| format!("/dubbo%3A%2F%2F10.0.{it}{}", "x".repeat(295)), 0),
        ("/values", |it| format!("/{it}"), 700),
        ("/queue", |it| format!("/query-of-a-task-{it:010}"), 40),
        ("/parents", |it| format!("/{}{}", it / 2, ["", "/a"][it as usize % 2]), 0),
    ];
    for (root, name, bytes) in shapes {
        let (before, value) = (in_server(), "v".repeat(bytes));
        let mut paths = Vec::from_iter((0..400).map(|it| format!("{root}{}", name(it))));
        paths.push(root.to_owned());
        paths.sort_by_key(|path| path.replace('/', "\0"));
        let file = crate::export::file_of(&Vec::from_iter(paths.iter().map(|it| (&**it, &*value))));
        run(&mut server.command(&["import", "-", "--reset-counters"]), file.as_bytes()).success();
        let shown =
            server.run(&["du", root, "--depth=0", "--json"]).json()[0]["memoryBytes"].as_f64();
        let ratio = shown.unwrap() / (in_server() - before);
        assert!((0.8..1.2).contains(&ratio), "{root}: {ratio}");
    }
}
