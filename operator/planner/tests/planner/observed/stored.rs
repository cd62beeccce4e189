//! Tests that the stored records of standbys and restores keep their formats.

use planner::model::standby_json::Standby;
use planner::stored::from_backup_json::RestoreRecord;
use serde_json::Value;

#[test]
fn stored_standby_is_read_and_written_unchanged() {
    let text = include_str!("../../../testdata/standby.json");
    let standby: Standby = serde_json::from_str(text).unwrap();
    let stored: Value = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_value(standby).unwrap(), stored);
}

/// An annotation as the first release with restores writes it. It must not be edited.
const STORED: &str = r#"{"resource":"u-1","store":"s3://b/p","target":"latest","result":{"ensembleId":"e1","backup":"b1","zxid":"0x100000007","time":"2026-12-27T09:00:00Z","znodes":12}}"#;

#[test]
fn stored_record_is_read_and_written_unchanged() {
    let record: RestoreRecord = serde_json::from_str(STORED).unwrap();
    assert_eq!(serde_json::to_string(&record).unwrap(), STORED);
    let message = "Restored the data up to zxid 0x100000007 (2026-12-27T09:00:00Z) from s3://b/p.";
    assert_eq!(record.status().message, message);
}
