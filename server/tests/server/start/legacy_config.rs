//! Configurations that the first release started with and ZooKeeper refuses or reads differently.
//! The script `testdata/releases/record` runs the same cases against that release's binary.

use std::path::Path;

use super::harness::{
    NO_DEFAULT_PORTS, Server, client_address, client_port, election_port, exchange, quorum_port,
};
use super::releases::{current_binary, to_record, write};

/// Lines that every case has.
const COMMON: &str = "4lw.commands.whitelist=conf\npreAllocSize=16\n";
const BASE: &str = "dataDir=data\nclientPort=2181\n";
const ONE_VOTER: &str = "dataDir=data\nstandaloneEnabled=false\n";
const MYID: (&str, &str) = ("data/myid", "1");

/// The two parts of `zoo.cfg`, other files, and a part of the expected response to `conf`.
type Case = (&'static str, &'static str, &'static [(&'static str, &'static str)], &'static str);

const CASES: &[Case] = &[
    (
        "zookeeper.dataDir=data\n",
        "zookeeper.clientPort=2181\nzookeeper.tickTime=7",
        &[],
        "tickTime=7",
    ),
    (BASE, "zookeeper.dataLogDir=log", &[], "/log/version-2"),
    (BASE, "standaloneEnabled=yes\ndb.autocreate=yes\nquorumListenOnAllIPs=No", &[], "serverId=0"),
    (BASE, "standaloneEnabled=no\nserver.1=localhost:2888:3888", &[MYID], "serverId=1"),
    (BASE, "standaloneEnabled=false", &[], "serverId=0"),
    (BASE, "reconfigEnabled=yes\nsnapSizeLimitInKb=4G", &[], "serverId=0"),
    (BASE, "snapCount=1099511627776\nmaxCnxns=09", &[], "serverId=0"),
    (BASE, "tickTime=7\u{a0}\n\u{a0}maxClientCnxns=9", &[], "tickTime=7\nmaxClientCnxns=9"),
    (BASE, "ssl.keyStore.location=C:\\users\\zk", &[], "serverId=0"),
    (BASE, "tickTime=\\ \n  17", &[], "tickTime=17"),
    (BASE, "server.1=localhost:2888:2888", &[], "serverId=0"),
    ("clientPort=2181\n", "dataDir=data-ä", &[("data-ä/myid", "1")], "/data-ä/version-2"),
    ("clientPort=2181\n", "dataDir=a\\b", &[("a\\b/myid", "1")], "/a\\b/version-2"),
    ("clientPort=2181\n", "dataDir=a\\users", &[], "/a\\users/version-2"),
    (ONE_VOTER, "zookeeper.server.1=localhost:2888:3888;2181", &[MYID], "serverId=1"),
    (ONE_VOTER, "server.1=localhost:2888:3888;2181", &[("data/myid", "\n1\n")], "serverId=1"),
    (ONE_VOTER, "clientPortAddress=::1\nserver.1=localhost:2888:3888;2181", &[MYID], "serverId=1"),
    (
        ONE_VOTER,
        "clientPort=2181\nclientPortAddress=127.0.0.2\nserver.1=localhost:2888:3888;2181",
        &[MYID],
        "serverId=1",
    ),
    (
        ONE_VOTER,
        "dynamicConfigFile=ä",
        &[MYID, ("ä", "server.1=localhost:2888:3888;2181")],
        "quorumPort=2888",
    ),
    (
        ONE_VOTER,
        "server.1=localhost:1:2;2181\nzookeeper.dynamicConfigFile=members",
        &[MYID, ("members", "server.1=localhost:2888:3888;2181")],
        "quorumPort=2888",
    ),
    (
        ONE_VOTER,
        "tickTime=900\nserver.1=localhost:2888:3888;2181\ndynamicConfigFile=members",
        &[MYID, ("members", "tickTime=700")],
        "tickTime=700",
    ),
];

/// Replaces the usual ports in `text` with free ones.
fn with_free_ports(text: &str) -> String {
    let ports = [("2181", client_port(1)), ("2888", quorum_port(1)), ("3888", election_port(1))];
    let replace = |number: &str| match ports.iter().find(|(usual, _)| *usual == number) {
        Some((_, free)) => free.to_string(),
        None => number.to_owned(),
    };
    let runs = text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| replace(str::from_utf8(run).unwrap())).collect()
}

/// Starts `binary` with every case, and returns each case's lines with what the server logged.
fn start_all(binary: &Path) -> Vec<(&'static str, String)> {
    let start = |(base, lines, files, expected): &Case, variables| {
        let home = tempfile::tempdir().unwrap();
        let zoo_cfg = format!("{NO_DEFAULT_PORTS}{COMMON}{base}{lines}\n");
        for (name, content) in [("zoo.cfg", zoo_cfg.as_str())].iter().chain(*files) {
            write(&home.path().join(name), with_free_ports(content));
        }
        let mut server = Server::start_in(binary, home.path(), variables);
        server.wait_until_serving(&client_address(1));
        let conf = exchange(&client_address(1), "conf").unwrap();
        assert!(conf.contains(&with_free_ports(expected)), "{lines}: no {expected:?} in {conf}");
        (*lines, server.log())
    };
    let mut logs = Vec::from_iter(CASES.iter().map(|case| start(case, &[])));
    for variables in [
        &[("ZAB_ZAB_IO_SHARDS", "2")],
        &[("ZAB_STANDALONE_ENABLED", "yes")],
        &[("ZAB_LOG", "zab_server")],
    ] {
        logs.push((variables[0].0, start(&(BASE, "", &[], "serverId=0"), variables).1));
    }
    logs
}

#[test]
fn first_release_configuration_starts_with_a_deprecation_warning() {
    for (lines, log) in start_all(current_binary()) {
        assert!(log.contains("deprecated"), "{lines}: {log}");
    }
}

#[test]
#[ignore = "needs the binary of release eb5989e: testdata/releases/record runs it"]
fn first_release_starts_with_every_case() {
    start_all(&to_record().0);
}
