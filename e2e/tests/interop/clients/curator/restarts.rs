//! What Curator's clients notice of a rolling restart, directly and through `zab proxy`.
//! `e2e/clients/curator/Latches.java` counts it.

use std::fs;

use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::process::Process;
use e2e::local::proxy::LocalProxy;
use e2e::local::reconfigurable::Change;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use serde_json::Value;

use super::junit::Suite;

const MEMBERS: [u8; 3] = [1, 2, 3];

const ZOO_CONFIG: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n\
                          reconfigEnabled=true\nskipACL=yes\n";

#[test]
fn leader_latches_behind_the_proxy_do_not_notice_a_rolling_restart() {
    let mut ensemble = Ensemble::configured("latches", &[Zab; 3], ZOO_CONFIG).unwrap();
    ensemble.serve(&MEMBERS).unwrap();
    advertise_client_addresses(&ensemble);
    let proxy = LocalProxy::start(&ensemble.addresses(&MEMBERS)).unwrap();
    let suite = Suite::new(Zab, &["Latches.java"]).unwrap();
    let stop = ensemble.directory().join("stop");
    let routes = [("direct", ensemble.address(1)), ("proxied", proxy.address.clone())];
    let applications = routes.map(|(name, servers)| {
        let mut command = suite.java();
        command.arg("Latches").arg(&stop).args([servers, format!("/{name}")]);
        let process = Process::start(command, &ensemble.directory().join(name)).unwrap();
        process.wait_for_line(&["ready"]).unwrap();
        process
    });

    let leader = ensemble.leader().unwrap();
    for id in MEMBERS.into_iter().filter(|id| *id != leader).chain([leader]) {
        ensemble.terminate(id).unwrap();
        ensemble.restart(id).unwrap();
        ensemble.wait_until_healthy(&MEMBERS, TIMEOUT).unwrap();
    }

    fs::write(&stop, "").unwrap();
    let [direct, proxied] = applications.map(|mut process| {
        process.wait_for_exit(TIMEOUT).unwrap();
        let log = process.log();
        log.lines().find_map(|line| serde_json::from_str::<Value>(line).ok()).expect(&log)
    });
    println!("direct: {direct}\nthrough the proxy: {proxied}\n{:?}", proxy.stats());
    for count in ["lost_leaderships", "failed_writes", "missed_events"] {
        assert!(direct[count].as_i64() > Some(0) && proxied[count] == 0, "{count}");
    }
    assert!(proxy.stats().moves >= 12);
    // The ensemble tracker has replaced only the connect string of the direct clients.
    assert_eq!(direct["connect_string"].as_str().unwrap().split(',').count(), 3);
    assert_eq!(proxied["connect_string"], proxy.address);
}

fn advertise_client_addresses(ensemble: &Ensemble) {
    let clients = Clients::new().unwrap();
    let (admin, _events) = clients.connect(&ensemble.address(1)).unwrap();
    let lines = MEMBERS.map(|id| ensemble.member_line(id, "participant")).join(",");
    clients
        .wait(admin.reconfig(&Change { joining: Some(&lines), ..Change::NONE }.request()))
        .unwrap();
}
