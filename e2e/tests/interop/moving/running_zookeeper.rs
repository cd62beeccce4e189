//! `zab-server --check` beside a running Apache ZooKeeper that requires a login.

use std::fs;
use std::process::Command;

use e2e::local::{java, server};
use e2e::scratch::{Scratch, free_port};
use jute::OpCode;
use jute::request::PathRequest;
use testkit::process::{self, InTime as _, Process};
use testkit::raw_client::RawClient;

const FLAG: &str = "-Dzookeeper.sessionRequireClientSASLAuth";

/// Each case has the flag in two sources, so Java's answer also shows which one wins.
#[test]
fn check_fails_unless_it_finds_the_login_that_java_requires() {
    let (off, on) = (format!("{FLAG}=false"), format!("{FLAG}=true"));
    for variables in [
        [("JAVA_TOOL_OPTIONS", off.as_str()), ("JDK_JAVA_OPTIONS", "@options")],
        [("JDK_JAVA_OPTIONS", &off), ("JVMFLAGS", &on)],
        [("JVMFLAGS", &off), ("_JAVA_OPTIONS", "-XX:VMOptionsFile=options")],
    ] {
        let scratch = Scratch::new("running-zookeeper").unwrap();
        let (home, port) = (scratch.path(), free_port());
        let lines = "dataDir=data\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
                     authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        fs::write(home.join("zoo.cfg"), format!("{lines}\nclientPort={port}\n")).unwrap();
        fs::write(home.join("options"), format!("'{on}'\n")).unwrap();
        let mut command = process::command("sh");
        let start = format!("exec java $JVMFLAGS -cp \"$0/*\" {} zoo.cfg", java::MAIN_CLASS);
        command.args(["-c", &start]).arg(java::jars().unwrap()).envs(variables).current_dir(home);
        let mut zookeeper = Process::start(command, &home.join("log")).unwrap();
        let address = ([127, 0, 0, 1], port).into();
        zookeeper.wait_until_serving(address).unwrap();
        let mut client = RawClient::connect(address, 10_000).unwrap();
        assert_eq!(client.call(OpCode::Sync, &PathRequest { path: "/".into() }).unwrap().err, -124);

        let mut check = Command::new(server::binary().unwrap());
        check.args(["--check", "zoo.cfg"]).current_dir(home);
        let refusal = check.output_in_time().unwrap();
        let text = String::from_utf8_lossy(&refusal.stderr);
        assert!(!refusal.status.success() && text.contains("sessionRequireClient"), "{text}");
        let accepted = check.envs(variables).output_in_time().unwrap();
        assert!(accepted.status.success(), "{accepted:?}");
    }
}
