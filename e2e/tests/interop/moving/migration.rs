//! Migration from Apache ZooKeeper to zab-server and back loses no write or session. `make
//! migration` measures the same migrations.

use e2e::local::migration::Method;

#[test]
fn in_place_migration_loses_nothing() {
    Method::InPlace
        .run()
        .and_then(|report| report.ensure_nothing_lost())
        .expect("the migration failed");
}

#[test]
fn migration_by_reconfiguration_loses_nothing() {
    Method::ByJoining
        .run()
        .and_then(|report| report.ensure_nothing_lost())
        .expect("the migration failed");
}
