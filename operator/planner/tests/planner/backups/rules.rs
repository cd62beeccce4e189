//! Tests the validation rules of backups, and that the manual lists their reasons.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_cel::Validator;
use planner::backups::reasons::{BackupEvent, BackupReason};
use planner::crd::{definition, schedule_definition};
use serde_json::{Value, json};

/// Returns the schema of the field at `path`.
fn schema(definition: &CustomResourceDefinition, path: &[&str]) -> Value {
    let root = json!(definition.spec.versions[0].schema)["openAPIV3Schema"].take();
    path.iter().fold(root, |mut schema, field| schema["properties"][field].take())
}

fn error(schema: &Value, value: &Value) -> String {
    Validator::new()
        .validate(schema, value, None)
        .err()
        .map(|it| it.to_string())
        .unwrap_or_default()
}

#[test]
fn store_has_one_kind_and_one_source_of_credentials() {
    let schema = schema(&definition(), &["spec", "backup", "store"]);
    let (keys, bare) =
        (json!({ "bucket": "b", "credentialsSecret": "s" }), json!({ "bucket": "b" }));
    let (identity, volume) = (json!({ "serviceAccountName": "a" }), json!({ "claimName": "c" }));
    for (store, expected) in [
        (json!({ "s3": keys }), ""),
        (json!({ "gcs": bare, "workloadIdentity": identity }), ""),
        (json!({ "volume": volume }), ""),
        (json!({}), "exactly one of s3"),
        (json!({ "s3": keys, "volume": volume }), "exactly one of s3"),
        (json!({ "s3": bare }), "exactly one of credentialsSecret"),
        (json!({ "gcs": keys, "workloadIdentity": identity }), "exactly one of credentialsSecret"),
        (json!({ "volume": volume, "workloadIdentity": identity }), "needs no credentials"),
    ] {
        let error = error(&schema, &store);
        assert!(
            error.contains(expected) && error.is_empty() == expected.is_empty(),
            "{store}: {error}"
        );
    }
}

#[test]
fn schedule_without_exactly_five_fields_is_refused() {
    let schema = schema(&schedule_definition(), &["spec"]);
    let error = |schedule: &str| error(&schema, &json!({ "cluster": "x", "schedule": schedule }));
    for schedule in ["30 2 * * *", " */5  * * * MON-FRI ", "@daily"] {
        assert_eq!(error(schedule), "");
    }
    for schedule in ["0 30 2 * * *", "30 2 * *", "@every 1h", "TZ=UTC 30 2 * *"] {
        assert!(error(schedule).contains("no field for seconds"), "{schedule}");
    }
}

#[test]
fn manual_lists_every_reason_and_event() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/zabbackup.md");
    let text = std::fs::read_to_string(path).unwrap();
    let rows = text.split_once("\n## Reasons\n").unwrap().1.lines();
    let rows = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let reasons = BackupReason::ALL.iter().map(|it| it.as_str());
    let mut expected = Vec::from_iter(reasons.chain(BackupEvent::ALL.iter().map(|it| it.as_str())));
    let mut documented = Vec::from_iter(rows);
    expected.sort_unstable();
    documented.sort_unstable();
    assert_eq!(documented, expected);
}
