//! Tests that the types read the responses of other releases, and write the same JSON.

use std::fs;
use std::path::Path;

use api::digests::DigestStatus;
use api::history::{ChangeLog, Client};
use api::lost_servers::{Query, parse_response};
use api::standby::{Reachability, StandbyPhase};
use api::status::{Status, VolumeState};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks that `written` has every field of `read`, with the same value.
fn assert_keeps(written: &Value, read: &Value, path: &str) {
    match read {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_keeps(&written[name.as_str()], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, item)| assert_keeps(&written[at], item, path));
        }
        Value::Number(number) => assert_eq!(written.as_f64(), number.as_f64(), "{path}"),
        _ => assert_eq!(written, read, "{path}"),
    }
}

fn assert_round_trip<T: Serialize + DeserializeOwned>(body: &str, name: &str) {
    let parsed: T = api::parse("a route", body.as_bytes()).expect(name);
    assert_keeps(&json!(parsed), &serde_json::from_str::<Value>(body).expect(name), name);
}

/// Returns a recorded status without the fields that were removed on purpose.
fn status(body: &str) -> Value {
    let mut status: Value = serde_json::from_str(body).expect("JSON");
    for removed in ["last_committed", "stored_users", "user_certificates"] {
        status.as_object_mut().expect("an object").remove(removed);
    }
    status
}

#[test]
fn status_of_the_previous_release_is_read() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/releases");
    let previous = include_str!("../../testkit/releases.txt").lines().last().unwrap();
    let bodies = fs::read_to_string(releases.join(previous).join("status.jsonl")).unwrap();
    assert_eq!(bodies.lines().count(), 5, "a response for each role");
    for body in bodies.lines() {
        assert_keeps(&json!(Status::parse(body).unwrap()), &status(body), previous);
    }
}

/// The bodies in `testdata` come from a development build of 0.5.0 that did not use these types.
/// The operator must read such a server's report to say that it is too old.
#[test]
fn recorded_bodies_keep_their_fields() {
    let leader = include_str!("../testdata/leader.json");
    assert_keeps(&json!(Status::parse(leader).unwrap()), &status(leader), "leader");
    assert_round_trip::<api::top::Report>(include_str!("../testdata/top.json"), "top");
    assert_round_trip::<ChangeLog>(include_str!("../testdata/history.json"), "history");
    assert_round_trip::<Vec<Client>>(include_str!("../testdata/sessions.json"), "sessions");
    let follower = include_str!("../testdata/follower.json");
    let mut expected = status(follower);
    expected["digests"] = json!(DigestStatus::default());
    assert_eq!(json!(Status::parse(follower).unwrap()), expected);
}

#[test]
fn status_of_a_later_release_is_read() {
    let body = json!({
        "later": 1,
        "volume": { "pod_uid": "a", "state": "later" },
        "standby": { "phase": "later", "source": [{ "id": 1, "address": "a", "state": "later" }] },
    });
    let status = Status::parse(&body.to_string()).unwrap();
    assert_eq!(status.volume.unwrap().state, VolumeState::Unknown);
    let standby = status.standby.unwrap();
    assert_eq!(standby.phase, StandbyPhase::Unknown);
    assert_eq!(standby.source[0].state, Reachability::Unknown);
    assert!(standby.source[0].state < Reachability::Silent);
}

#[test]
fn invalid_status_is_an_error_with_a_reason() {
    for (body, reason) in [
        ("<html>", "expected value"),
        (r#"{"role": "lea"#, "EOF while parsing"),
        (r#"{"ensemble_id": 7}"#, "invalid type: integer `7`"),
        (r#"{"last_logged": "7"}"#, "expected a hexadecimal zxid"),
        (r#"{"volume": {"state": "copy"}}"#, "missing field `pod_uid`"),
    ] {
        let error = Status::parse(body).unwrap_err().to_string();
        let expected = format!("the response of /status is invalid: {reason}");
        assert!(error.starts_with(&expected), "{error}");
    }
}

#[test]
fn lost_servers_route_refuses_an_invalid_wait_or_response() {
    for query in ["wait_ms=", "wait_ms=-1", "wait_ms=60001"] {
        assert!(Query::parse(query).is_err(), "{query}");
    }
    assert_eq!(Query::parse("other=1&flag"), Ok(Query::default()));
    assert!(parse_response::<u8>("<html>").is_err());
}
