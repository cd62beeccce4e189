//! `export` and `import`.

use std::io::Read as _;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::command::{Outcome, quoted_command, run, word_after};
use crate::server::Server;

/// A file of version 1, which every release must read.
const FILE: &str = r#"{"format":"zab-export","version":1,"root":"/app"}
{"path":"/app","data":null,"encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"r"}]}
{"path":"/app/binary","data":"AP8K","encoding":"base64","acl":[{"scheme":"digest","id":"u:hash=","permissions":"cdrwa"},{"scheme":"ip","id":"127.0.0.1","permissions":"ra"}]}
{"path":"/app/empty","data":"","encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"},{"scheme":"inherit","id":"","permissions":""}]}
{"path":"/app/empty/text","data":"é\n\u009b","encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"rwa"}]}
{"znodes":4,"incomplete":0}
"#;

/// A file of version 2, which every release must read and, until the version changes, write.
const FILE_2: &str = r#"{"format":"zab-export","version":2,"root":"/app"}
{"path":"/app","data":null,"encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"r"}],"dataVersion":3,"sequenceCounter":7}
{"path":"/app/blocks","data":"AP8K","encoding":"base64","acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"}],"dataVersion":-2,"sequenceCounter":1}
{"path":"/app/blocks/all_1234567890","data":"","encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"}],"dataVersion":0,"sequenceCounter":0}
{"path":"/app/ids","data":"","encoding":"utf-8","acl":[{"scheme":"world","id":"anyone","permissions":"cdrw"}],"dataVersion":100000,"sequenceCounter":1500000000}
{"znodes":4,"incomplete":0}
"#;

/// Returns an export of these paths and values, with open ACLs.
pub(crate) fn file_of(znodes: &[(&str, &str)]) -> String {
    let acl = json!([{"scheme": "world", "id": "anyone", "permissions": "cdrwa"}]);
    let header = json!({"format": "zab-export", "version": 1, "root": znodes[0].0});
    let line = |(path, data): &(&str, &str)| {
        format!("{}\n", json!({"path": path, "data": data, "acl": acl}))
    };
    let lines = String::from_iter(znodes.iter().map(line));
    format!("{header}\n{lines}{}\n", json!({"znodes": znodes.len()}))
}

fn import(server: &Server, options: &[&str], file: &str) -> Outcome {
    run(server.command(&["import", "-"]).args(options), file.as_bytes())
}

fn export_version_1(server: &Server, path: &str) -> String {
    server.run(&["export", path, "--format-version=1"]).success()
}

#[test]
fn versions_and_counters_come_back_in_one_step_each() {
    let server = Server::start("");
    let zxid = || {
        let stat = server.run(&["set", "/", "", "--json"]).json().remove(0);
        let digits = stat["stat"]["mZxid"].as_str().and_then(|zxid| zxid.strip_prefix("0x"));
        i64::from_str_radix(digits.expect("it is hexadecimal"), 16).expect("it is a number")
    };
    let before = zxid();
    let imported = import(&server, &[], FILE_2);
    assert_eq!((imported.code, imported.stderr.as_str()), (Some(0), ""));
    assert!(zxid() - before < 20);
    assert_eq!(server.run(&["export", "/app"]).success(), FILE_2);
    assert_eq!(server.run(&["create", "-s", "/app/ids/"]).success(), "/app/ids/1500000000\n");
    server.run(&["export", "/app", "--format-version=3"]).failure(2);
}

#[test]
fn existing_znode_keeps_its_version_and_gets_its_counter() {
    let server = Server::start("");
    let file = FILE_2.replace("1500000000", "50");
    let new = file.replace(":50}", ":9}").replace(":100000,", ":4,");
    import(&server, &[], &new).success();
    // The ACL of `/app/ids` lacks ADMIN, so its counter needs the steps.
    let error = import(&server, &["--max-sequence-steps=40"], &file).failure(7);
    let steps = word_after(&error, "/app/ids: it needs --max-sequence-steps ");
    let imported = import(&server, &["--max-sequence-steps", steps], &file);
    let warning = "warning: /app/ids existed already, so its dataVersion is 4 instead of 100000\n";
    assert_eq!((imported.code, imported.stderr.as_str()), (Some(0), warning));
    assert_eq!(server.run(&["export", "/app"]).success(), file.replace(":100000,", ":4,"));
    import(&server, &[], &new).success();
    assert_eq!(server.run(&["create", "-s", "/app/ids/"]).success(), "/app/ids/0000000050\n");
}

#[test]
fn counter_near_its_end_is_not_imported_and_can_be_reset() {
    let server = Server::start("");
    let file = FILE_2.replace("1500000000", "2147483647");
    for options in [&["--dry-run"][..], &[]] {
        let error = import(&server, options, &file).failure(7);
        assert!(error.contains("/app/ids: it is too near its end"), "{error}");
    }
    import(&server, &["--to=/copy", "--reset-counters"], &file).success();
    let reset = file.replace("/app", "/copy").replace(":2147483647}", ":0}").replace(":7}", ":2}");
    assert_eq!(server.run(&["export", "/copy"]).success(), reset);
}

#[test]
fn import_of_an_incomplete_export_fails_the_pipeline() {
    let server = Server::start("");
    server.shell("create /a\ncreate /a/private x world:anyone:c\ncreate /a/private/b").success();
    let mut shell = Command::new("/bin/sh");
    let pipeline = r#""$0" export /a | "$0" import - --to /copy"#;
    shell.args(["-c", pipeline, env!("CARGO_BIN_EXE_zab")]);
    let error = run(shell.env_clear().env("ZABCLI_SERVER", &server.address), b"").failure(7);
    assert!(error.contains("the export is incomplete: it could not read 1 znode"), "{error}");
    server.run(&["get", "/copy"]).success();

    // A file that lacks only hashes is complete with `--acl`.
    server
        .run(&["create", "/shared", "", "world:anyone:r,digest:u:cL126Z+IU/oqNpdKfBqjqSGtCms=:a"])
        .success();
    let file = server.run(&["export", "/shared"]).stdout;
    import(&server, &["--to=/open", "--acl=world:anyone:r"], &file).success();
}

#[test]
fn export_and_import_round_trip_data_and_acls() {
    let server = Server::start("");
    let created = "4 created, 0 overwritten, 0 skipped, 0 unchanged\n";
    assert_eq!(import(&server, &[], FILE).success(), created);
    assert_eq!(server.run(&["get", "/app/binary"]).bytes, b"\0\xff\n");
    assert_eq!(export_version_1(&server, "/app"), FILE);
    assert!(import(&server, &[], FILE).success().contains("4 unchanged"));

    let file = server.directory().join("app.jsonl").display().to_string();
    server.run(&["export", "/app", "-o", &file]).success();
    let mode = std::fs::metadata(&file).expect("the file exists").permissions().mode();
    assert_eq!(mode & 0o077, 0);
    server.run(&["export", "/app", "-o", &file]).failure(4);
    let orphan = ["import", &file, "--to", "/missing/parent/copy"];
    let error = server.run(&orphan).failure(3);
    server.run(&[quoted_command(&error), vec!["/missing/parent"]].concat()).success();
    assert_eq!(server.run(&orphan).success(), created);
    let mut login = server.command(&["import", &file, "--to", "/copy", "--user", "a", "--digest"]);
    assert_eq!(run(login.env("ZABCLI_PASSWORD", "secret"), b"").success(), created);
    assert_eq!(export_version_1(&server, "/copy"), FILE.replace("/app", "/copy"));

    let (everything, other) = (server.run(&["export"]).success(), Server::start(""));
    assert!(!everything.contains("/zookeeper"));
    import(&other, &[], &format!("\u{feff}{}", everything.replace('\n', "\r\n"))).success();
    assert_eq!(other.run(&["export"]).success(), everything);
}

#[test]
fn import_overwrites_only_when_told_to() {
    let server = Server::start("");
    server.run(&["create", "/app", "mine"]).success();
    let error = import(&server, &[], FILE).failure(4);
    assert!(error.contains("conflict /app (different data and acl)"), "{error}");
    let (overwrite, skip) = (word_after(&error, "Pass "), word_after(&error, "--overwrite or "));
    let plan = import(&server, &["--dry-run", "--overwrite"], FILE).success();
    assert!(plan.starts_with("overwrite /app (different data and acl)\ncreate /app/binary\n"));
    assert_eq!(server.run(&["ls", "/app"]).success(), "");
    assert_eq!(import(&server, &[skip, "--json"], FILE).json()[0]["skipped"], 1);
    assert_eq!(server.run(&["get", "/app"]).success(), "mine");
    assert!(import(&server, &[overwrite], FILE).stderr.contains("overwrite /app"));
    assert_eq!(export_version_1(&server, "/app"), FILE);
}

#[test]
fn import_reads_crlf_and_names_other_line_ends() {
    let server = Server::start("");
    let saved = FILE.replace('\n', "\r\n");
    server.run(&["import", &server.write("saved", &saved)]).success();
    assert_eq!(export_version_1(&server, "/app"), FILE);
    let damaged = saved.replace("AP8K", "?");
    assert!(import(&server, &[], &damaged).failure(2).contains("line 3: the data"));
    let error = import(&server, &[], &FILE.replace('\n', "\r")).failure(2);
    assert!(error.contains("Lines must end in LF or CRLF"), "{error}");
}

#[test]
fn imported_queue_continues_after_its_highest_entry() {
    let server = Server::start("");
    let file = file_of(&[
        ("/app", ""),
        ("/app/queue", ""),
        ("/app/queue/a-0000000009", ""),
        ("/app/queue/a-0000000009/detail", ""),
        ("/app/queue/b-0000000005", ""),
    ]);
    let next = |root| server.run(&["create", "-s", &format!("{root}/queue/")]).success();
    import(&server, &["--dry-run"], &file).success();
    assert_eq!(import(&server, &[], &file).stderr, "");
    assert_eq!(next("/app"), "/app/queue/0000000010\n");
    import(&server, &[], &file).success();
    assert_eq!(next("/app"), "/app/queue/0000000011\n");

    let limited = import(&server, &["--to=/copy", "--max-sequence-steps=7"], &file);
    let steps =
        ["--max-sequence-steps", word_after(&limited.stderr, "needs --max-sequence-steps ")];
    assert_eq!((limited.code, next("/copy").as_str()), (Some(0), "/copy/queue/0000000002\n"));
    import(&server, &[&["--to=/copy"], &steps[..]].concat(), &file).success();
    assert_eq!(next("/copy"), "/copy/queue/0000000010\n");

    for (root, acl) in [("/no-delete", "world:anyone:cra"), ("/no-read", "world:anyone:cd")] {
        assert_eq!(import(&server, &["--to", root, "--acl", acl], &file).stderr, "");
        assert_eq!(next(root), format!("{root}/queue/0000000010\n"));
    }
    // A guessed counter gets only a warning.
    let hidden = import(&server, &["--to=/no-read", "--skip-existing"], &file);
    assert!(hidden.stderr.contains("warning: cannot raise the sequence counter"), "{hidden:?}");
    hidden.success();
}

#[test]
fn damaged_file_changes_nothing() {
    let server = Server::start("");
    let cases = [
        (String::new(), "line 1: expected the header"),
        (FILE.replace("\"version\":1", "\"version\":3"), "Use a newer zab"),
        (FILE_2.replace("1500000000", "-1"), "line 5: the sequenceCounter must be between"),
        (FILE.replace("{\"znodes\":4,\"incomplete\":0}", ""), "did not finish"),
        (FILE.replace("\"znodes\":4", "\"znodes\":5"), "the file has 4 znodes"),
        (FILE.replace("\"znodes\":4", "\"znodes\":null"), "line 6: invalid type: null"),
        (FILE.replace("/app/empty/text", "/elsewhere"), "line 5: /elsewhere does not follow"),
        (FILE.replace("/app/empty/text", "/app/.."), "line 5: a path has no"),
        (FILE.replace("AP8K", "?"), "line 3: the data is not Base64"),
        (FILE.replace("hash=", "x"), "lacks its digest hashes"),
        (FILE.repeat(2), "line 7: expected the end of the file"),
    ];
    for (file, expected) in cases {
        let error = import(&server, &[], &file).failure(2);
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(server.run(&["ls"]).success(), "zookeeper\n");
}

#[test]
fn export_reports_what_it_leaves_out() {
    let server = Server::start("");
    let mut shell = crate::terminal::Terminal::start(server.command(&["shell"]));
    server
        .run(&["create", "/a", "", "world:anyone:cr,digest:u:cL126Z+IU/oqNpdKfBqjqSGtCms=:a"])
        .success();
    server.run(&["create", "/a/private", "", "world:anyone:w"]).success();
    shell.expect("> ").press("create -e /a/lock\r").expect("Created /a/lock");
    let export = server.run(&["export", "/a"]);
    let file = export.stdout.clone();
    assert!(file.ends_with("{\"znodes\":1,\"incomplete\":2}\n"), "{file}");
    let notes = export.failure(7);
    for expected in ["lacks its digest hashes", "cannot read /a/private", "ephemeral: 1 znode"] {
        assert!(notes.contains(expected), "{notes}");
    }
    let error = import(&server, &["--to", "/b"], &file).failure(2);
    let imported =
        import(&server, &["--to", "/b", word_after(&error, "or pass "), "world:anyone:r"], &file);
    assert!(imported.failure(7).contains("the export is incomplete: it could not read 1 znode"));
    assert_eq!(server.run(&["acl", "get", "/b"]).success(), "world:anyone:r\n");
}

#[test]
fn import_into_a_tenants_chroot_advises_the_options_that_give_it_the_data() {
    const CHROOT: &str = "/zab-tenants/shop/orders";
    let server = Server::start("skipACL=yes");
    let create = |path: &str, user: &str| {
        server
            .run(&["create", path, "data", "--acl", &format!("user:{user}:cdrwa,inherit::")])
            .success()
    };
    create("/orders", "orders");
    create("/orders/child", "orders");
    let file = export_version_1(&server, "/orders");
    let into = |target: &str, options: &[&str]| {
        import(&server, &[&["--to", target], options].concat(), &file)
    };

    // The namespace's znode exists if the namespace has another tenant.
    for parent in ["/zab-tenants", "/zab-tenants/shop", ""] {
        for target in [CHROOT, &format!("{CHROOT}/below")] {
            for options in [&[][..], &["--acl", "user:_shop.orders:cdrwa"]] {
                let error = into(target, options).failure(3);
                assert!(error.contains("Create its ZabUser") && !error.contains("-p"), "{error}");
            }
        }
        if !parent.is_empty() {
            server.run(&["create", parent]).success();
        }
    }

    server.run(&["create", CHROOT, "--acl", "user:_shop.orders:cdrwa,inherit::"]).success();
    for target in [CHROOT, &format!("{CHROOT}/below")] {
        for option in ["--dry-run", "--overwrite", "--skip-existing"] {
            assert!(into(target, &[option]).failure(4).contains("lock the tenant out"));
        }
    }
    assert_eq!(server.run(&["ls", CHROOT]).success(), "");
    let error = into(CHROOT, &[]).failure(4);
    into(CHROOT, &Vec::from_iter(error.split('`').nth(1).expect(&error).split(' '))).success();
    let moved = export_version_1(&server, CHROOT);
    let expected = file.replace("\"/orders", &format!("\"{CHROOT}"));
    assert_eq!(moved, expected.replace("\"orders\"", "\"_shop.orders\""));

    // The tenant's own export restores its deleted chroot.
    server.run(&["delete", "--recursive", "--yes", CHROOT]).success();
    import(&server, &[], &moved).success();
    // A user of the owner that has adopted the chroot imports its own files.
    server.run(&["acl", "set", CHROOT, "user:orders:cdrwa,inherit::"]).success();
    into(&format!("{CHROOT}/below"), &[]).success();
}

/// Starts a server with the chroot of `shop/orders`, and returns that.
fn tenants_chroot() -> (Server, &'static str) {
    let (server, chroot) = (Server::start("skipACL=yes"), "/zab-tenants/shop/orders");
    server.run(&["create", "-p", chroot, "--acl", "user:_shop.orders:cdrwa,inherit::"]).success();
    (server, chroot)
}

#[test]
fn conflict_with_a_tenants_own_export_advises_to_keep_its_acls() {
    let (server, chroot) = tenants_chroot();
    let file = server.run(&["export", chroot]).success();
    server.run(&["set", chroot, "changed"]).success();
    let error = import(&server, &[], &file).failure(4);
    assert!(error.contains("Pass --overwrite or"), "{error}");
}

#[test]
fn import_that_leaves_a_tenant_only_reading_its_chroot_is_refused() {
    let (server, chroot) = tenants_chroot();
    let import_with = |path: &str, acl: &str| {
        server.run(&["create", path, "--acl", acl]).success();
        let file = server.run(&["export", path]).success();
        import(&server, &["--to", chroot, "--overwrite"], &file)
    };
    // Kafka's secure znodes have this ACL.
    let error = import_with("/kafka", "user:kafka:cdrwa,world:anyone:r").failure(4);
    assert!(error.contains("lock the tenant out"), "{error}");
    import_with("/read-only", "world:anyone:r").success();
}

#[test]
fn commands_of_the_manual_list_and_close_open_znodes() {
    let server = Server::start(
        "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
    );
    let script = "create /legacy\ncreate /legacy/child x world:anyone:r\ncreate /apps x world:anyone:r\n\
                  create /closed x world:anyone:\ncreate /private x user:orders:cdrwa";
    server.shell(script).success();
    let manual = include_str!("../../../../docs/kubernetes/users.md");
    // The plugin logs in as the superuser.
    let run_example = |start: &str| {
        let line = manual.lines().find(|line| line.starts_with(start)).expect("it is documented");
        let line = line.replace("kubectl zab", "\"$0\" --user super --digest");
        let mut shell = Command::new("sh");
        shell.args(["-c", &line, env!("CARGO_BIN_EXE_zab")]).env("ZABCLI_SERVER", &server.address);
        run(shell.env("ZABCLI_PASSWORD", "test"), b"").success()
    };
    assert_eq!(run_example("kubectl zab export /"), "/\n/apps\n/legacy\n/legacy/child\n");
    run_example("kubectl zab acl set --recursive --yes /legacy");
    assert_eq!(run_example("kubectl zab export /"), "/\n/apps\n");
    server.run(&["get", "/legacy/child"]).failure(5);
}

#[test]
fn new_data_is_never_exported_with_an_older_acl() {
    let server = Server::start("");
    let large = "x".repeat(500_000);
    let znodes = [("/app", ""), ("/app/a", &large), ("/app/a/child", ""), ("/app/b", "public")];
    import(&server, &[], &file_of(&znodes)).success();
    let mut command = server.command(&["export", "/app"]);
    let mut export = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = export.stdout.take().unwrap();
    // The command has visited `/app/b`, and waits for the pipe to take the large value.
    output.read_exact(&mut [0; 10_000]).unwrap();
    server.shell("setAcl /app/b ip:127.0.0.1:cdrwa\nset /app/b secret").success();
    let rest = std::io::read_to_string(output).unwrap();
    assert!(export.wait().unwrap().success());
    let line = rest.lines().find(|line| line.contains("/app/b")).unwrap();
    assert!(line.contains("secret") && !line.contains("world"), "{line}");
}
