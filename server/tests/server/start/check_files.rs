//! What `--check` says about huge files, and about JAAS files as people save them.

use std::fs;

use tempfile::TempDir;
use testkit::process::{self, InTime as _};

use super::harness::{NO_DEFAULT_PORTS, SERVER};

const JAAS: &str = "java.security.auth.login.config=jaas.conf\n";
const PROVIDER: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// Checks a `zoo.cfg` with `lines`, and with `content` in the file `name`. Returns whether it has
/// passed, and the messages.
fn check(lines: &str, name: &str, content: &[u8]) -> (bool, String) {
    let home = TempDir::new().unwrap();
    let zoo_cfg = format!("dataDir=.\nclientPort=2181\n{NO_DEFAULT_PORTS}{lines}\n");
    fs::write(home.path().join("zoo.cfg"), zoo_cfg).unwrap();
    fs::write(home.path().join(name), content).unwrap();
    let mut command = process::command(SERVER);
    command.args(["--check", "zoo.cfg"]).current_dir(home.path());
    let output = command.output_in_time().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn huge_file_is_refused_with_its_name_and_its_limit() {
    let members = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4";
    for (lines, name, limit) in [
        ("", "zoo.cfg", 1 << 20),
        ("dynamicConfigFile=members", "members", 1 << 20),
        (members, "myid", 1 << 20),
        ("", "myid", 1 << 20),
        (&format!("{JAAS}{PROVIDER}"), "jaas.conf", 16 << 20),
    ] {
        let (has_passed, errors) = check(lines, name, &vec![b'1'; limit + 1]);
        let cause = format!("larger than the limit of {limit} bytes");
        assert!(!has_passed && errors.contains(name) && errors.contains(&cause), "{errors}");
    }
    assert!(
        check(
            "",
            "zoo.cfg",
            format!("dataDir=.\nclientPort=1\n#{}", "x".repeat(1_000_000)).as_bytes()
        )
        .0
    );
}

#[test]
fn jaas_file_that_hides_a_user_gets_a_message() {
    const INVISIBLE: &str = "line 2: a no-break space";
    const MISSING: &str = "\"Server\" is missing or empty";
    let file = |line: &str| format!("Server {{ M required\n{line}\nuser_bob=b; }};").into_bytes();
    let wide = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let peers = b"QuorumServer { M required user_a=b; };";
    for (lines, content, passes, message) in [
        (PROVIDER, file("\tuser_alice=a"), true, ""),
        (PROVIDER, file("user_é=\"a\u{a0}b\" // a\u{a0}note"), true, ""),
        (PROVIDER, [file(""), vec![0; 4]].concat(), true, ""),
        (PROVIDER, file("\u{a0}\u{a0}user_alice=a"), true, INVISIBLE),
        (PROVIDER, file("user_alice\u{200b}=a"), true, INVISIBLE),
        (PROVIDER, b"Server { M required\n\xa0user_alice=a; };".to_vec(), true, INVISIBLE),
        (PROVIDER, file("\u{a0} \u{a0} user_alice=a"), false, INVISIBLE),
        (PROVIDER, wide("\u{feff}Server { M required; };"), false, "UTF-16"),
        (PROVIDER, wide("Server { M required; };"), false, "UTF-16"),
        (PROVIDER, Vec::new(), true, MISSING),
        ("", Vec::new(), true, MISSING),
        ("quorum.auth.enableSasl=true", peers.to_vec(), true, ""),
    ] {
        let (has_passed, errors) = check(&format!("{JAAS}{lines}"), "jaas.conf", &content);
        assert_eq!(has_passed, passes, "{errors}");
        assert_eq!(errors.contains("JAAS file"), !message.is_empty(), "{errors}");
        assert!(errors.contains(message), "{errors}");
    }
}
