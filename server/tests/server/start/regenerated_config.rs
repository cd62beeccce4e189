//! Tests ensembles whose `zoo.cfg` is generated at every start, as container images do.

use std::net::TcpStream;
use std::path::Path;

use super::harness::{
    Server, block_on, client_address, client_of, http_port, standalone, start_three, three_members,
    three_members_with_http, wait_for,
};

fn start_on(home: &Path, host: &str) -> Vec<Server> {
    let members = three_members(host, "127.0.0.1:");
    start_three(home, |id| {
        format!("{members}reconfigEnabled=true\nmetricsProvider.httpPort={}\n", http_port(id))
    })
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs loopback addresses other than 127.0.0.1")]
fn regenerated_addresses_apply_if_no_reconfiguration_was_committed() {
    let home = tempfile::tempdir().unwrap();
    for (round, host) in ["127.0.0.2", "127.0.0.3", "127.0.0.4"].into_iter().enumerate() {
        let _servers = start_on(home.path(), host);
        block_on(async {
            for id in 1..=3 {
                let client = client_of(id).await;
                let members = client
                    .get_data("/zookeeper/config", client::Watch::No)
                    .await
                    .unwrap()
                    .0
                    .unwrap();
                let members = String::from_utf8_lossy(&members).into_owned();
                assert_eq!(members.matches(host).count(), 3, "server {id}: {members}");
                // The expected version shows that no earlier write was lost.
                let version = i32::try_from(3 * round as u64 + id - 1).unwrap();
                client.set_data("/", b"", version).await.unwrap();
            }
        });
        let is_rewritten = |id| {
            let file = std::fs::read_to_string(home.path().join(format!("{id}.cfg"))).unwrap();
            file.contains("dynamicConfigFile")
        };
        wait_for("the rewritten files", || (1..=3).all(is_rewritten).then_some(()));
    }
}

#[test]
fn member_without_a_client_port_votes() {
    let home = tempfile::tempdir().unwrap();
    let start = |id: u64| {
        let lines = three_members_with_http(id).replace(&format!(";{}", client_address(2)), "");
        Server::start(home.path(), &id.to_string(), Some(id), &lines)
    };
    let (_first, second) = (start(1), start(2));
    second.wait_for_line(&["WARN", "accepts no clients"]);
    block_on(async {
        assert_eq!(client_of(1).await.set_data("/", b"", 0).await.unwrap().version, 1)
    });
}

#[test]
fn advertised_client_address_is_published_and_not_bound() {
    let home = tempfile::tempdir().unwrap();
    let advertised = |id: u64| client_address(10 + id);
    let _servers = start_three(home.path(), |id| {
        let advertise = |lines: String, id| lines.replace(&client_address(id), &advertised(id));
        let members = (1..=3).fold(three_members_with_http(id), advertise);
        format!("{members}zab.advertiseClientAddress=true\n{}", standalone(id))
    });
    block_on(async {
        let client = client_of(2).await;
        let members = client.get_data("/zookeeper/config", client::Watch::No).await.unwrap().0;
        let members = String::from_utf8_lossy(&members.unwrap()).into_owned();
        assert!(members.contains(&format!(":participant;{}\n", advertised(2))), "{members}");
    });
    assert!(TcpStream::connect(advertised(2)).is_err());
}
