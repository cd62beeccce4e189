//! `zab shell`.

use std::net::Ipv4Addr;

use crate::server::Server;
use crate::terminal::Terminal;

#[test]
fn script_has_the_options_and_the_output_of_zkcli() {
    let server = Server::start("");
    let script = r#"
        # A comment.
        create /a {"k":"v"}
        create -e -s /a/e- '' world:anyone:cdrwa
        create -c "/a/two words"
        get /a
        get "/a/two words"
        ls /a
        getEphemerals /a
        getAllChildrenNumber /a
        set -v 0 -b /a eA==
        redo 3
        addauth digest bob:secret
        whoami
        setAcl -R /a auth::cdrwa
        getAcl /a
        sync /
        deleteall /a -b 10
        ls /
        quit
        create /never
    "#;
    let expected = "{\"k\":\"v\"}\nnull\n[e-0000000000, two words]\n[/a/e-0000000000]\n2\nx\n\
                    Auth scheme: User\nip: 127.0.0.1\ndigest: bob\n\
                    'digest,'bob:fyVmFCwVbTJYrznoSu1koqYEYF0=\n: cdrwa\nSync is OK\n[zookeeper]\n";
    assert_eq!(server.shell(script).success(), expected);
    assert_eq!(
        server.run(&["shell", "ls", "-R", "/zookeeper/quota"]).success(),
        "/zookeeper/quota\n"
    );
}

#[test]
fn script_continues_after_a_failure_and_exits_with_its_code() {
    let server = Server::start("");
    let script = "get /a\ncreate -e /a\nbad\ndeleteall /\naddauth digest bob:top secret\nls /\n\
                  close\nls /\nconnect\nls /\nhistory\n";
    let outcome = server.shell(script);
    assert!(outcome.stdout.starts_with("[a, zookeeper]\n[zookeeper]\n0 - get /a\n"), "{outcome:?}");
    assert!(!format!("{outcome:?}").contains("top"), "{outcome:?}");
    let errors = outcome.failure(3);
    for expected in ["line 1: cannot read", "line 3: unknown command", "line 4: Delete", "line 8"] {
        assert!(errors.contains(expected), "{errors}");
    }
    assert!(server.shell("help\nhelp setquota").success().contains("getAllChildrenNumber"));
}

#[test]
fn zkcli_mode_has_the_error_lines_and_the_exit_code_of_zkcli() {
    let server = Server::start("");
    let errors = server.run(&["shell", "--zkcli", "get", "/none"]).failure(1);
    assert_eq!(errors, "Node does not exist: /none\n");
}

#[test]
fn latin_1_is_skipped_in_a_comment_and_fails_only_its_own_command() {
    let server = Server::start("");
    let errors = server.shell(b"# Gr\xfc\xdfe\ncreate /a \xe4\ncreate /b\n").failure(2);
    assert!(errors.contains("line 2: the line is not UTF-8") && !errors.contains("line 1"));
    assert_eq!(server.shell("ls /").success(), "[b, zookeeper]\n");
}

#[test]
fn script_stops_at_a_carriage_return_within_a_line() {
    let server = Server::start("");
    server.shell("create /a\ncreate /a/b").success();
    for script in ["deleteall /a\r/b\n", "# A comment\rdelete /a/b\r"] {
        let error = server.shell(script).failure(2);
        assert!(error.contains("line 1 of the script: it has a carriage return"), "{error}");
    }
    server.run(&["stat", "/a/b"]).success();
}

#[test]
fn script_may_end_its_lines_in_crlf() {
    let server = Server::start("");
    for end in ["\n", "\r\n"] {
        let lines = ["# A comment", "create -e /a 1", "", "get /missing", "set /a -f -", "2"];
        assert!(server.shell(&lines.join(end)).failure(3).contains("first failure in line 4"));
        let lines = ["create -e /a 1", "get /a", "set / -f -", "2"];
        assert_eq!(server.shell(&lines.join(end)).success(), "1\n");
        assert_eq!(server.run(&["get", "/"]).success(), "2");
    }
}

#[test]
fn version_may_follow_the_other_arguments() {
    let server = Server::start("");
    assert_eq!(server.shell("create /a\nset /a x 0\nset /a y -1\nget /a").success(), "y\n");
    for stale in ["set /a z 0", "delete /a 0"] {
        server.shell(stale).failure(4);
    }
    assert_eq!(server.shell("delete /a 2\nls /").success(), "[zookeeper]\n");
}

#[test]
fn final_slash_never_changes_the_parent() {
    let server = Server::start("");
    server.shell("create /a\ncreate /a/b\n").success();
    for line in ["deleteall /a/", "set /a/ x", "setAcl -R /a/ world:anyone:r"] {
        assert!(server.shell(line).failure(2).contains("does not end with /"));
    }
    assert!(server.run(&["delete", "-ry", "/a/"]).failure(2).contains("does not end with /"));
    assert_eq!(server.shell("ls /a/").success(), "[b]\n");
}

#[test]
fn watches_are_set_and_removed() {
    let server = Server::start("");
    let script = "create /a\nget -w /a\nls /a true\nset /a 1\nset /a 2\ncreate /a/b\n\
                  addWatch /a\ndelete /a/b\nremovewatches /a -r\ncreate /a/c\n";
    let output = server.shell(script).success();
    let events = output.lines().filter_map(|line| line.split_once("type:")?.1.split_once(" zxid"));
    let events: Vec<&str> = events.map(|(event, _)| event).collect();
    let expected =
        ["NodeDataChanged path:/a", "NodeChildrenChanged path:/a", "NodeDeleted path:/a/b"];
    assert_eq!(events, expected);
}

#[test]
fn quota_is_set_enforced_and_deleted() {
    let server = Server::start("enforceQuota=true");
    let script = "create -p /a/b\nsetquota -N 1 /a/b\nsetquota -b 9 /a/b\nlistquota /a/b";
    let expected = "Output quota for /a/b count=-1,bytes=9=;byteHardLimit=-1;countHardLimit=1\n\
                    Output stat for /a/b count=1,bytes=0\n";
    assert_eq!(server.shell(script).success(), expected);
    assert!(server.shell("create /a/b/c").failure(1).contains("QuotaExceeded"));
    assert!(server.shell("setquota -n 5 /a").failure(4).contains("/a/b has a quota"));
    server.shell("delquota -N /a/b\ncreate /a/b/c").success();
    assert!(server.shell("setquota -n 5 /a/b/c").failure(4).contains("/a/b has a quota"));
    assert_eq!(server.shell("delquota /a/b\nls /zookeeper/quota").success(), "[]\n");
}

#[test]
fn reconfig_adds_and_removes_an_observer() {
    let [first, second, third, fourth, fifth] =
        [(); 5].map(|()| testkit::free_port(Ipv4Addr::LOCALHOST));
    let server = Server::start(&format!(
        "standaloneEnabled=false\nreconfigEnabled=true\nskipACL=yes\ninitLimit=10\nsyncLimit=5\n\
         server.1=127.0.0.1:{first}:{second}"
    ));
    let observer = format!("server.2=127.0.0.1:{third}:{fourth}:observer;127.0.0.1:{fifth}");
    assert!(server.shell(&format!("reconfig -add {observer}")).success().contains(&observer));
    server.shell("reconfig -v 7 -remove 2").failure(4);
    let config = server.shell("reconfig -remove 2\nconfig").success();
    assert!(config.contains("server.1=") && !config.contains("server.2="), "{config}");
}

#[test]
fn terminal_has_completion_events_and_a_history_without_passwords() {
    let server = Server::start("");
    server.shell("create -p /orders/pending first\ncreate '/two words' second").success();
    let start = || {
        let mut command = server.command(&["shell"]);
        command.env("HOME", server.directory());
        Terminal::start(command)
    };
    let mut terminal = start();
    terminal.expect("> ").press("getA\tc\t/or\t\r").expect("'world,'anyone");
    terminal.expect("> ").press("get /tw\t\r").expect("second");
    terminal.expect("> ").press("addauth digest bob:secret\r").expect("secret").expect("\n");
    terminal.expect("> ").press("addauth digest eve\r").expect("Password for eve: ");
    terminal.press("hidden\n").expect("> ").press("whoami\r").expect("digest: eve");
    terminal.expect("> ").press("deleteall /orders\r").expect("[y/N] ").press("n\n");
    terminal.expect("not confirmed").expect("> ").press("get -w /or\t/\t\r").expect("first");
    terminal.expect("> ");
    server.run(&["set", "/orders/pending", "changed"]).success();
    terminal.expect("type:NodeDataChanged path:/orders/pending");
    assert!(!terminal.expect("> ").press("\u{4}").finish(0).contains("hidden"));

    let history = std::fs::read_to_string(server.directory().join(".local/state/zab/history"));
    let history = history.expect("the history is saved");
    assert!(history.contains("getAcl /orders") && !history.contains("secret"), "{history}");
    start().expect("> ").press("\u{10}\r").expect("changed").expect("> ").press("quit\r").finish(0);
}
