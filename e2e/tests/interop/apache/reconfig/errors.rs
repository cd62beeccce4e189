//! zab-server and Apache ZooKeeper return the same errors for `reconfig` requests.

use anyhow::Result;
use client::{Client, Error, ErrorCode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::{self, Java, Zab};

/// The expected error of a request, or `None` for success.
type Expected = Option<ErrorCode>;

/// A named request and its expected result. In `change`, `{1}` stands for the voter line of
/// server 1.
struct Case {
    name: &'static str,
    change: Change<'static>,
    expected: Expected,
}

const fn joins(what: &'static str, joining: &'static str, response: Expected) -> Case {
    Case {
        name: what,
        change: Change { joining: Some(joining), ..Change::NONE },
        expected: response,
    }
}

const fn leaves(what: &'static str, leaving: &'static str, response: Expected) -> Case {
    Case {
        name: what,
        change: Change { leaving: Some(leaving), ..Change::NONE },
        expected: response,
    }
}

const fn all(what: &'static str, members: &'static str, response: Expected) -> Case {
    Case {
        name: what,
        change: Change { members: Some(members), ..Change::NONE },
        expected: response,
    }
}

const fn from(what: &'static str, from: i64, response: Expected) -> Case {
    Case { name: what, change: Change { from, ..Change::NONE }, expected: response }
}

const BAD: Expected = Some(ErrorCode::BadArguments);
const UNREADABLE: Expected = Some(ErrorCode::MarshallingError);
const NO_QUORUM: Expected = Some(ErrorCode::NewConfigNoQuorum);
const BAD_VERSION: Expected = Some(ErrorCode::BadVersion);

/// Requests without authentication. The permission check comes after the other checks.
const UNAUTHENTICATED_CASES: &[Case] = &[
    joins("a valid change", "server.7=127.0.7.7:1:2;3", Some(ErrorCode::NoAuth)),
    from("stale version", 7, BAD_VERSION),
    joins(
        "too many unreachable voters",
        "server.6=127.0.7.6:1:2;3,server.7=127.0.7.7:1:2;3,server.8=127.0.7.8:1:2;3,\
         server.9=127.0.7.9:1:2;3",
        NO_QUORUM,
    ),
];

/// Requests from the superuser. They run in order, and each starts from the configuration that the
/// previous ones left.
const SUPERUSER_CASES: &[Case] = &[
    from("version 0", 0, BAD_VERSION),
    from("empty change", -1, None),
    joins("missing client port", "server.7=127.0.7.7:1:2", BAD),
    joins("duplicate port", "server.7=127.0.7.7:1:1;3", BAD),
    joins("missing ports", "server.7=127.0.7.7", BAD),
    joins("non-numeric id", "server.x=127.0.7.7:1:2;3", UNREADABLE),
    joins("port out of range", "server.7=127.0.7.7:1:70000;3", UNREADABLE),
    joins("unknown role", "server.7=127.0.7.7:1:2:boss;3", BAD),
    joins("key without a value", "server.7", BAD),
    // No server dials this address, because the change is rejected.
    joins("two servers on one port", "server.7=192.0.2.7:1:2;3,server.8=192.0.2.7:2:4;5", BAD),
    joins("one loopback port", "server.7=127.0.7.7:1:2;3,server.8=127.0.7.7:2:4;3", None),
    joins("two servers on one host", "server.7=127.0.7.7:1:2;3,server.8=127.0.7.7:4:5;6", None),
    joins("changed ports", "server.7=127.0.7.7:7:8;9", None),
    leaves("removing both", "7,8", None),
    leaves("non-numeric id to remove", "abc", UNREADABLE),
    leaves("unknown id to remove", "99", None),
    leaves("removing all voters", "1,2,3", BAD),
    all("empty member list", "", UNREADABLE),
    all("unrelated key", "{1},{2},{3},tickTime=7", BAD),
    all("member list without a client port", "{1},{2},{3},server.7=127.0.7.7:1:2:observer", None),
    all("only observers", "server.7=127.0.7.7:1:2:observer;3", UNREADABLE),
    all("a voter in no group", "{1},{2},{3},group.1=1:2", BAD),
    all("a voter twice in a group", "{1},{2},{3},group.1=1:1:2:3", BAD),
    all("a voter in two groups", "{1},{2},{3},group.1=1:2:3,group.2=3", BAD),
    all(
        "an observer in a group",
        "{1},{2},{3},server.7=127.0.7.7:1:2:observer;3,group.1=1:2:3:7",
        UNREADABLE,
    ),
    all(
        "all weights zero",
        "{1},{2},{3},group.1=1:2:3,weight.1=0,weight.2=0,weight.3=0",
        NO_QUORUM,
    ),
    all("groups", "{1},{2},{3},group.1=1,group.2=2:3,weight.2=2", None),
    leaves("removing a member of a group", "3", BAD),
    all("back to a majority quorum", "{1},{2},{3}", None),
    Case {
        name: "both a member list and joining servers",
        change: Change { joining: Some("x"), members: Some("{1},{2},{3}"), ..Change::NONE },
        expected: None,
    },
    leaves("removing one of three", "3", None),
    leaves("removing one of two", "2", None),
    leaves("removing the last voter", "1", BAD),
];

#[test]
fn apache_zookeeper_returns_the_expected_errors() {
    run_cases(Java).expect("failed to run the cases");
}

#[test]
fn zab_server_returns_the_expected_errors() {
    run_cases(Zab).expect("failed to run the cases");
}

fn run_cases(kind: Kind) -> Result<()> {
    let (clients, mut servers) = (
        Clients::new()?,
        Ensemble::reconfigurable(&format!("reconfig-errors-{kind:?}"), &[kind; 3])?,
    );
    for id in [1, 2, 3] {
        servers.start_among(id, &[1, 2, 3])?;
    }
    servers.wait_until_new_leader(&[1, 2, 3])?;
    let (client, _events) = clients.connect(&servers.address(1))?;
    let mut mismatches = Vec::new();
    for case in UNAUTHENTICATED_CASES {
        mismatches.extend(mismatch(&clients, &client, &servers, case)?);
    }
    clients.wait(client.add_auth("digest", SUPER_CREDENTIALS))?;
    for case in SUPERUSER_CASES {
        mismatches.extend(mismatch(&clients, &client, &servers, case)?);
    }
    assert!(mismatches.is_empty(), "{kind:?}: {mismatches:#?}");
    Ok(())
}

/// Sends the request of `case`. Returns a message if the result is not the expected one.
fn mismatch(
    clients: &Clients,
    client: &Client,
    servers: &Ensemble,
    case: &Case,
) -> Result<Option<String>> {
    let members = case.change.members.map(|members| {
        let line = |id| (format!("{{{id}}}"), servers.member_line(id, "participant"));
        let lines = [1, 2, 3].map(line);
        lines.iter().fold(members.to_owned(), |text, (name, line)| text.replace(name, line))
    });
    let change = Change { members: members.as_deref(), ..case.change };
    let _limit = e2e::wait::limit(case.name);
    let response = loop {
        match clients.wait(change.send(client)).map_err(anyhow::Error::downcast::<Error>) {
            Ok(_) => break None,
            Err(Ok(Error::Zookeeper(code))) => break Some(code),
            // The leader was removed and an election is in progress, so retry.
            Err(Ok(Error::ConnectionLoss)) => {}
            Err(Ok(error)) => return Err(error.into()),
            Err(Err(error)) => return Err(error),
        }
    };
    let differs = response != case.expected;
    Ok(differs.then(|| format!("{}: got {response:?}, expected {:?}", case.name, case.expected)))
}
