//! Tests the operator's HTTP endpoints.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use zab_operator::http::{Endpoints, bind, serve};
use zab_operator::metrics::Metrics;
use zab_operator::reconcile::ActiveReconciles;
use zab_operator::servers::scrape;

fn endpoints(active: ActiveReconciles, reconcile_max: Duration) -> Endpoints {
    Endpoints {
        metrics: Metrics::new(),
        ready: Arc::default(),
        active_reconciles: active,
        reconcile_max,
    }
}

/// In an IPv6-only cluster, pods have no IPv4 address.
#[tokio::test]
async fn endpoints_are_served_on_ipv4_and_ipv6() {
    let listener = bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(serve(listener, endpoints(ActiveReconciles::default(), Duration::MAX)));
    let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    for address in loopback {
        let body = scrape::get(SocketAddr::new(address, port), "/livez").await;
        assert_eq!(body.unwrap(), "ok\n", "{address}");
    }
}

/// The kubelet must restart a process in which a reconcile hangs.
#[tokio::test]
async fn hung_reconcile_fails_the_liveness_endpoint() {
    let listener = bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.unwrap();
    let address = listener.local_addr().unwrap();
    let active = ActiveReconciles::default();
    tokio::spawn(serve(listener, endpoints(active.clone(), Duration::ZERO)));
    assert_eq!(scrape::get(address, "/livez").await.unwrap(), "ok\n");
    let registration = active.begin(&("ns".to_owned(), "x".to_owned()));
    assert!(
        scrape::get(address, "/livez").await.is_err(),
        "/livez must fail while a reconcile hangs"
    );
    drop(registration);
    assert_eq!(scrape::get(address, "/livez").await.unwrap(), "ok\n");
}
