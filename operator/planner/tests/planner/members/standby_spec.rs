//! Tests the validation and the defaults of `spec.bootstrap.fromZooKeeper`.

use planner::error::SpecError;
use planner::model::quorum::ServerId;
use planner::model::standby_json::SourceEnsemble;
use planner::model::standby_request::StandbyRequest;
use serde_json::{Value, json};

fn read(spec: Value) -> Result<SourceEnsemble, SpecError> {
    let spec = serde_json::from_value(spec).expect("the spec has the right shape");
    StandbyRequest::read(&spec, "x", "ns").map(|request| request.source)
}

#[test]
fn stateful_set_yields_the_hosts_and_ids_of_the_bitnami_chart() {
    let source = read(json!({ "statefulSet": { "name": "zk", "replicas": 3 } })).unwrap();
    assert_eq!(source.summary(), "zk-0.zk-headless.ns.svc:2888 and 2 more");
    assert_eq!(source.voters.iter().map(|it| it.id.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(source.standby_ids().next(), Some(ServerId(101)));
}

#[test]
fn standby_ids_lie_above_the_source_and_below_255() {
    let source = read(json!({ "servers": [{ "id": 233, "host": "fd00::1" }] })).unwrap();
    assert_eq!(source.summary(), "[fd00:0:0:0:0:0:0:1]:2888");
    assert!(source.standby_ids().map(|id| id.0).eq(244..=254));
}

#[test]
fn request_that_admission_did_not_check_is_rejected() {
    let one = |host: &str| json!({ "servers": [{ "id": 1, "host": host }] });
    let twice = json!([{ "id": 1, "host": "a" }, { "id": 1, "host": "b" }]);
    for (spec, expected) in [
        (json!({}), "exactly one"),
        (json!({ "servers": [] }), "at least one"),
        (json!({ "servers": twice }), "listed twice"),
        (json!({ "servers": [{ "id": 250, "host": "a" }] }), "at most 244"),
        (json!({ "servers": [{ "id": 7, "host": "a" }], "firstServerId": 7 }), "than 7"),
        (one("a:2888"), "neither"),
        (one("a\n# operator: promote=1"), "neither"),
        (one("x-0.x-peers.ns.svc.cluster.local"), "this ZabCluster"),
    ] {
        let error = read(spec).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
