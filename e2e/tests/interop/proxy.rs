//! `zab proxy` before Apache ZooKeeper, which cannot move a session.

use ::proxy::Reason;
use e2e::local::ensemble::Ensemble;
use e2e::local::proxy::LocalProxy;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use jute::OpCode;
use jute::request::SetDataRequest;
use testkit::raw_client::RawClient;

/// The default tick allows a session that outlasts the start of a JVM. With secret passwords, the
/// servers would disconnect all clients when Apache ZooKeeper joins.
const ZOO_CONFIG: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n\
                          zab.sessionPasswords=derived\n";

fn write(client: &mut RawClient) {
    let request = SetDataRequest { path: "/".into(), data: None, version: -1 };
    assert_eq!(client.call(OpCode::SetData, &request).unwrap().err, 0);
}

#[test]
fn session_that_leaves_or_reaches_apache_zookeeper_reconnects_as_without_a_proxy() {
    let mut ensemble = Ensemble::configured("proxy-mixed", &[Java, Zab, Zab], ZOO_CONFIG).unwrap();
    ensemble.serve(&[2, 3]).unwrap();
    let proxy = LocalProxy::start(&ensemble.addresses(&[1, 2])).unwrap();
    let address = proxy.address.parse().unwrap();
    let mut client = RawClient::connect(address, 30_000).unwrap();
    for (from, to) in [(2, 1), (1, 2)] {
        ensemble.start(to).unwrap();
        ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
        write(&mut client);
        let session = *client.session();
        ensemble.terminate(from).unwrap();
        assert_eq!(client.wait_until_closed().unwrap(), 0);
        client = RawClient::resume(address, &session).unwrap();
        write(&mut client);
    }
    let stats = proxy.stats();
    assert_eq!((stats.moves, stats.closes), (0, [(Reason::UnsupportedServer, 2)].into()));
}
