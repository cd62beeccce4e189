//! Which requests `zab ui` accepts. The interoperability tests run its page in a browser.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use serde_json::{Value, json};
use testkit::process::Process;
use testkit::raw_client::http_text;
use testkit::wait::poll_for;

use crate::server::Server;

const WAIT: Duration = Duration::from_secs(120);

struct Ui {
    process: Process,
    host: String,
    token: String,
}

impl Ui {
    fn start(server: &Server, options: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut command = server.command(&[&["ui"], options].concat());
        command.envs(variables.iter().copied());
        let log = server.directory().join(format!("ui-{}.log", options.len()));
        let process = Process::start(command, &log).expect("the binary starts");
        process.wait_for_line(&["Ctrl-C"]).expect("it prints a link");
        let log = process.log();
        let link = log.lines().find_map(|it| it.strip_prefix("http://")?.split_once("/#token="));
        let (host, token) = link.expect(&log);
        Self { host: host.to_owned(), token: token.to_owned(), process }
    }

    fn send(&self, target: &str, headers: &str, body: &str) -> String {
        let address = self.host.parse().expect("it is an address");
        http_text(address, target, headers, body).expect("it responds")
    }

    fn call_with(&self, token: &str, call: &Value) -> String {
        let headers = format!("Host: {}\r\nzab-token: {token}\r\n", self.host);
        self.send("POST /call", &headers, &call.to_string())
    }

    fn call(&self, call: &Value) -> String {
        self.call_with(&self.token, call)
    }
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).expect(response)
}

#[test]
fn request_needs_the_token_and_the_own_site() {
    let server = Server::start("");
    server.run(&["create", "/private"]).success();
    let mut ui = Ui::start(&server, &[], &[]);
    assert!(ui.host.starts_with("127.0.0.1:"));
    assert_ne!(Ui::start(&server, &["--no-open"], &[]).token, ui.token);
    let (own, token) = (ui.host.as_str(), ui.token.as_str());
    for (host, origin, token, expected) in [
        (own, Some(format!("http://{own}")), Some(token), "200"),
        ("localhost:9", Some("http://localhost:9".into()), Some(token), "200"),
        (own, None, None, "401"),
        (own, None, Some(""), "401"),
        (own, None, Some(&token[1..]), "401"),
        ("example.com", None, Some(token), "403"),
        ("127.0.0.1.example.com:80", None, Some(token), "403"),
        (own, Some("http://example.com".into()), Some(token), "403"),
        (own, Some("http://127.0.0.1:9".into()), Some(token), "403"),
        (own, Some("null".into()), Some(token), "403"),
    ] {
        let headers = [("Host", Some(host)), ("Origin", origin.as_deref()), ("zab-token", token)];
        let lines = headers.iter().filter_map(|(name, it)| Some(format!("{name}: {}\r\n", (*it)?)));
        let headers = String::from_iter(lines);
        let response = ui.send("POST /call", &headers, r#"{"call":"children","path":"/"}"#);
        assert_eq!(status(&response), expected, "{headers}");
        assert_eq!(response.contains("private"), expected == "200", "{response}");
        assert_eq!(response.contains(&ui.token), expected == "200", "{response}");
    }
    assert_eq!(status(&ui.send("GET /", "Host: example.com\r\n", "")), "403");
    let page = ui.send("GET /", "Host: localhost\r\n", "");
    assert!(page.contains("default-src 'none'") && !page.contains(&ui.token), "{page}");
    assert!(ui.process.terminate().unwrap().success());
}

#[test]
fn write_needs_the_option_and_the_znode_that_was_shown() {
    let server = Server::start("");
    server.run(&["create", "/a", "old"]).success();
    let seen = || server.run(&["stat", "/a", "--json"]).json()[0]["stat"].take();
    let writes = |seen: Value| {
        let acl = "world:anyone:cdrwa";
        [
            json!({"call": "setData", "path": "/a", "data": "", "isGzip": false, "seen": seen}),
            json!({"call": "setAcl", "path": "/a", "acl": acl, "seen": seen}),
            json!({"call": "delete", "path": "/a", "isRecursive": false, "seen": seen}),
            json!({"call": "delete", "path": "/a", "isRecursive": true, "seen": seen}),
            json!({"call": "create", "path": "/a", "data": "", "acl": acl, "isSequential": false}),
        ]
    };
    let (read_only, first) = (Ui::start(&server, &[], &[]), seen());
    let refusals = writes(first.clone()).map(|call| read_only.call(&call));
    assert!(refusals.iter().all(|it| status(it) == "403"), "{refusals:?}");
    assert_eq!(seen(), first);

    let ui = Ui::start(&server, &[crate::command::word_after(&refusals[0], "` with ")], &[]);
    for change in ["set /a new\nsetAcl /a world:anyone:cdrwa", "delete /a\ncreate /a new"] {
        server.shell(change).success();
        for response in writes(first.clone()).map(|call| ui.call(&call)) {
            assert!(response.contains(r#""exitCode":4"#), "{change}: {response}");
        }
    }
    assert!(ui.call(&writes(seen())[0]).contains("result"));
    assert_eq!(server.run(&["get", "/a"]).success(), "");
}

#[test]
fn browser_gets_a_token_that_works_once() {
    let server = Server::start("");
    let browser = server.write("browser", "#!/bin/sh\necho \"$1\" > \"$0.link\"\n");
    std::fs::set_permissions(&browser, std::fs::Permissions::from_mode(0o700)).unwrap();
    let ui = Ui::start(&server, &[], &[("BROWSER", &browser)]);
    let token = poll_for(WAIT, "the browser to start", || {
        let link = std::fs::read_to_string(format!("{browser}.link"))?;
        Ok(link.split_once("#token=").map(|(_, token)| token.trim().to_owned()))
    });
    let (token, about) = (token.unwrap(), json!({"call": "about", "path": "/"}));
    assert!(ui.call_with(&token, &about).contains(&format!("zab-token: {}", ui.token)));
    assert_eq!(status(&ui.call_with(&token, &about)), "401");
}

#[test]
fn verifiers_stay_hidden_from_the_superuser() {
    let digest = tree::acl::digest_id("super:secret");
    let server = Server::start(&format!("DigestAuthenticationProvider.superDigest={digest}"));
    let script = "addauth digest super:secret\ncreate /zookeeper/users\n\
                  create /zookeeper/users/alice 'digest-md5 27f2'";
    server.shell(script).success();
    let chroot = format!("--server={}/zookeeper", server.address);
    let login = ["--user=super", "--digest", chroot.as_str()];
    for (options, root) in [(&login[..2], "/zookeeper"), (&login[..], "")] {
        let ui = Ui::start(&server, options, &[("ZABCLI_PASSWORD", "secret")]);
        let (top, users) = (if root.is_empty() { "/" } else { root }, format!("{root}/users"));
        let search = |name: &str, data: &str| {
            ui.call(&json!({
                "call": "search", "path": "/", "name": name, "data": data, "isRegex": false,
                "isEphemeral": false,
            }))
        };
        assert!(search("ALI", "").contains("alice") && !search("", "27f2").contains("alice"));
        let alice = format!("{users}/alice");
        for (call, path) in
            [("data", &*alice), ("export", &*alice), ("export", &*users), ("export", top)]
        {
            let response = ui.call(&json!({"call": call, "path": path}));
            assert!(response.contains(r#""exitCode":5"#), "{call} {path}: {response}");
        }
        assert!(!ui.call(&json!({"call": "export", "path": "/"})).contains("digest-md5"));
    }
}
