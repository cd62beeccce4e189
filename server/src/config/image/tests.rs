//! Tests of the files that each image writes. The stage `swap` runs the images themselves.

use std::collections::BTreeMap;
use std::fs;

use tempfile::TempDir;

use super::prepare;
use crate::config::{Config, unread};

/// The volumes of a container.
struct Container(TempDir, &'static str);

impl Container {
    fn new(image: &'static str) -> Self {
        Self(TempDir::new().unwrap(), image)
    }

    /// Prepares the files, and checks that a server would start with them. `variables` are lines.
    fn start(&self, variables: &str) -> Result<(), String> {
        let home = self.0.path().display().to_string();
        let all = format!("ZAB_COMPATIBLE_IMAGE={}|ZOO_DATA_DIR=~/data|{variables}", self.1);
        let pairs = all.split('|').filter_map(|it| it.trim_start().split_once('='));
        let mut environment: BTreeMap<String, String> =
            pairs.map(|(name, value)| (name.into(), value.replace('~', &home))).collect();
        let file = self.0.path().join("conf/zoo.cfg");
        environment.insert("ZAB_SOURCED_DIRECTORY".into(), format!("{home}/conf"));
        let checked = prepare(&file, &environment).and_then(|()| {
            // `zkServer.sh` passes on the options of `java.env`.
            let script = self.read("conf/java.env").unwrap_or_default();
            let options = script.split([' ', '\n', '"', '\'']).filter(|it| it.starts_with("-D"));
            environment.insert("SERVER_JVMFLAGS".into(), Vec::from_iter(options).join(" "));
            unread::check(&Config::load(&file, &environment)?, &environment)
        });
        assert_eq!(checked.map_err(|error| error.to_string())?, [""; 0]);
        Ok(())
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.0.path().join(name)).ok()
    }

    #[track_caller]
    fn assert_lines(&self, name: &str, lines: &[&str]) {
        let text = self.read(name).unwrap();
        for line in lines {
            assert!(text.lines().any(|it| it.trim() == *line), "{line} is not in:\n{text}");
        }
    }
}

#[test]
fn official_image_writes_each_file_once() {
    let container = Container::new("official");
    container
        .start(
            "ZOO_MY_ID=2|ZOO_SERVERS=server.1=a:2888:3888;2181 \n server.2=b:2888:3888;2181\n|\
             ZOO_CFG_EXTRA=tickTime=500 sessionRequireClientSASLAuth=true|ZOO_INIT_LIMIT=",
        )
        .unwrap();
    container.start("ZOO_MY_ID=3|ZOO_TICK_TIME=9").unwrap();
    let lines = ["server.2=b:2888:3888;2181", "tickTime=500", "initLimit=5", "syncLimit=2"];
    container.assert_lines("conf/zoo.cfg", &lines);
    container.assert_lines("conf/zoo.cfg", &["metricsProvider.httpPort=0"]);
    assert_eq!(container.read("data/myid").unwrap(), "2\n");
}

#[test]
fn official_image_is_standalone_by_default_and_refuses_the_switches_of_bitnami() {
    let container = Container::new("official");
    container.start("").unwrap();
    container.assert_lines("conf/zoo.cfg", &["server.1=localhost:2888:3888;2181"]);
    assert!(container.start("ZOO_ENABLE_AUTH=yes").unwrap_err().contains("ZOO_ENABLE_AUTH"));
}

#[test]
fn bitnami_numbers_the_servers_unless_they_have_ids() {
    for (servers, expected) in [
        ("a:1:2, b:1:2:observer;c:1:2", &["server.2=b:1:2:observer;9", "server.3=c:1:2;9"][..]),
        ("a:1:2::7 [::1]:1:2::1 ", &["server.7=a:1:2;9", "server.1=[::1]:1:2;9"]),
        ("a:1:2::1", &[]),
        ("server.1=0.0.0.0:2888:3888", &[]),
        ("a:1:2,b:1:2\n", &["server.2=b:1:2;9"]),
    ] {
        let container = Container::new("bitnami");
        let variables =
            format!("ALLOW_ANONYMOUS_LOGIN=yes|ZOO_PORT_NUMBER=9|ZOO_SERVERS={servers}");
        container.start(&variables).unwrap();
        container.assert_lines("conf/zoo.cfg", expected);
        let has_servers = container.read("conf/zoo.cfg").unwrap().contains("\nserver.");
        assert_eq!(has_servers, !expected.is_empty());
    }
}

#[test]
fn bitnami_reads_all_lines_of_the_servers_unless_the_data_is_standalone() {
    for (file, joins) in [("notes", true), ("acceptedEpoch", true), ("log.1", false)] {
        let container = Container::new("bitnami");
        fs::create_dir_all(container.0.path().join("data/version-2")).unwrap();
        fs::write(container.0.path().join("data/version-2").join(file), "1").unwrap();
        container.start("ALLOW_ANONYMOUS_LOGIN=yes|ZOO_SERVERS=a:1:2\nb:1:2").unwrap();
        assert_eq!(container.read("conf/zoo.cfg").unwrap().contains("server.2="), joins, "{file}");
    }
}

#[test]
fn invalid_id_is_ignored_once_myid_exists() {
    for (image, name) in [("official", "ZOO_MY_ID"), ("bitnami", "ZOO_SERVER_ID")] {
        let container = Container::new(image);
        let start = |id| container.start(&format!("ALLOW_ANONYMOUS_LOGIN=yes|{name}={id}"));
        assert!(start("zk-0").unwrap_err().contains(name));
        start("1").unwrap();
        fs::remove_dir_all(container.0.path().join("conf")).unwrap();
        start("zk-0").unwrap();
        assert_eq!(container.read("data/myid").unwrap(), "1\n");
    }
}

#[test]
fn bitnami_reads_files_and_keeps_passwords_as_text() {
    let container = Container::new("bitnami");
    fs::write(container.0.path().join("passwords"), "\u{feff}a\"b\\,c\r\n").unwrap();
    let variables = "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=app,ops|ZOO_CLIENT_USER=app|\
        ZOO_SERVER_PASSWORDS_FILE=~/passwords|ZOO_CLIENT_PASSWORD=it's $(x)|ZOO_LOG_LEVEL=ERROR|\
        ZOO_TLS_CLIENT_ENABLE=true|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k|ZOO_TLS_CLIENT_TRUSTSTORE_FILE=/t|\
        ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE=/missing|ZOO_CFG_audit_enable=true|ZOO_HEAP_SIZE=1";
    container.start(variables).unwrap();
    container.assert_lines("conf/zoo_jaas.conf", &[r#"user_app="a\"b\\""#, r#"user_ops="c";"#]);
    container.assert_lines("conf/zkCli.env", &[r"export ZABCLI_PASSWORD='it'\''s $(x)'"]);
    container.assert_lines("conf/setup.env", &[r#"export ZABCLI_PASSWORD='a"b\'"#]);
    container.assert_lines("conf/zoo.cfg", &["admin.serverAddress=127.0.0.1"]);
    container.assert_lines("conf/java.env", &["export ZAB_LOG='error'"]);
    let lines = ["secureClientPort=3181", "ssl.keyStore.location=/k", "audit.enable=true"];
    container.assert_lines("conf/zoo.cfg", &lines);

    let pending = "data/pending-root-acl";
    assert_eq!(container.read(pending).unwrap(), "sasl:app:cdrwa,sasl:ops:cdrwa");
    fs::remove_file(container.0.path().join(pending)).unwrap();
    container.start(variables).unwrap();
    assert_eq!(container.read(pending), None, "the ACL of existing data must not change");
}

#[test]
fn invalid_variable_is_named_and_nothing_is_written() {
    for (variables, name) in [
        ("ALLOW_ANONYMOUS_LOGIN=no", "ALLOW_ANONYMOUS_LOGIN"),
        ("ZOO_SERVERS=server.1=a:1:2 server.2=b:1:2", "ZOO_SERVERS"),
        ("ZOO_SERVERS=a:1:2::1 b:1:2", "ZOO_SERVERS"),
        ("ZOO_SERVER_ID=zk-1", "ZOO_SERVER_ID"),
        ("ZOO_TICK_TIME=1\nskipACL=yes", "ZOO_TICK_TIME"),
        ("ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a,b|ZOO_SERVER_PASSWORDS=c", "ZOO_SERVER_PASSWORDS"),
        ("ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a=b|ZOO_SERVER_PASSWORDS=c", "ZOO_SERVER_USERS"),
    ] {
        let container = Container::new("bitnami");
        let error = container.start(&format!("ALLOW_ANONYMOUS_LOGIN=yes|{variables}")).unwrap_err();
        assert!(error.starts_with(&format!("environment variable {name}: ")), "{error}");
        assert_eq!(fs::read_dir(container.0.path()).unwrap().count(), 0);
    }
}
