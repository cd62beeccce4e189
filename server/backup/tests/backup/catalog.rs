//! Ranges, gaps, missing segments and the choice of a restore's objects.

use backup::catalog::{self, Catalog, Gap};
use backup::error::Error;
use backup::object_storage::Store;
use backup::target::Target;
use zab::Zxid;

use crate::model::{
    ENSEMBLE, backup, change, damaged, id, marker, minutes, segment, select, timeline,
    with_timeline,
};

fn ranges(catalog: &Catalog) -> Vec<(i64, i64)> {
    catalog.ranges().iter().map(|range| (range.from.zxid.0, range.to.zxid.0)).collect()
}

fn missing(catalog: &Catalog) -> Vec<(i64, i64)> {
    catalog.missing().iter().map(|missing| (missing.after.0, missing.last.0)).collect()
}

/// Returns the zxid of the plan's backup, and the ends of its segments.
fn plan(catalog: &Catalog, target: Target) -> (i64, Vec<i64>) {
    let plan = select(catalog, &target, None).expect("the target is restorable");
    (plan.backup.position.zxid.0, plan.segments.iter().map(|it| it.last.zxid.0).collect())
}

fn refusal(catalog: &Catalog, target: Target) -> String {
    select(catalog, &target, None).expect_err("the target is not restorable").to_string()
}

#[test]
fn plan_starts_at_the_newest_backup_before_the_target() {
    let catalog = timeline(&[10, 25], &[10, 20, 30, 40, 50, 60]);
    assert_eq!(ranges(&catalog), [(10, 60)]);
    assert_eq!(plan(&catalog, Target::Latest), (25, vec![30, 40, 50, 60]));
    assert_eq!(plan(&catalog, Target::Zxid(Zxid(24))), (10, vec![20, 30]));
    assert_eq!(plan(&catalog, Target::Zxid(Zxid(25))), (25, vec![]));
    assert_eq!(plan(&catalog, Target::Zxid(Zxid(40))), (25, vec![30, 40]));
    assert_eq!(plan(&catalog, Target::Backup(id(10))), (10, vec![]));
    assert_eq!(plan(&catalog, Target::Time(minutes(35))), (25, vec![30, 40]));
}

#[test]
fn wrong_time_of_a_backup_changes_neither_the_latest_state_nor_the_end_of_the_log() {
    for (zxid, time) in [(10, 5000), (25, 5000), (45, -5000)] {
        for cuts in [&[][..], &[10, 20, 30, 40, 50]] {
            let mut catalog = timeline(&[10, 25, 45], cuts);
            change(&mut catalog, zxid, |backup| backup.time_ms = minutes(time));
            assert_eq!(plan(&catalog, Target::Latest).0, 45);
            refusal(&catalog, Target::Time(minutes(51)));
            assert_eq!(catalog.gaps().len(), if cuts.is_empty() { 2 } else { 0 });
            assert!(cuts.is_empty() || plan(&catalog, Target::Time(minutes(27))).0 == 25);
        }
    }
}

#[test]
fn timeline_with_lower_zxids_is_the_latest_only_if_it_records_that() {
    let mut catalog = with_timeline(timeline(&[50], &[50, 60]), &[10], &[10, 20]);
    change(&mut catalog, 10, |backup| backup.time_ms = minutes(70));
    catalog.segments[1].complete_until_ms = minutes(80);
    let message = refusal(&catalog, Target::Latest);
    assert!(message.contains("higher zxid 0x3c") && message.contains("zxid 0x14"), "{message}");
    assert!(select(&catalog, &Target::Latest, Some(&id(10))).is_ok());
    for (zxid, follows, latest) in
        [(10, vec![(id(50), Zxid(60))], 10), (10, vec![], 50), (50, vec![(id(10), Zxid(20))], 50)]
    {
        let mut catalog = catalog.clone();
        change(&mut catalog, zxid, |backup| backup.follows = Some(follows.into_iter().collect()));
        assert_eq!(plan(&catalog, Target::Latest).0, latest);
        assert_eq!(catalog.backups[1].position.zxid.0, latest);
    }
}

#[test]
fn time_is_ambiguous_if_a_newer_state_has_an_earlier_one() {
    let mut catalog = with_timeline(timeline(&[10], &[10, 20]), &[30], &[]);
    catalog.markers.push(marker(10, 20, 90));
    assert!(refusal(&catalog, Target::Time(minutes(40))).contains("the zxid 0x14 or 0x1e"));
}

#[test]
fn backup_that_is_ahead_of_a_running_archiver_leaves_no_gap() {
    assert_eq!(timeline(&[10, 21, 22], &[10, 20]).gaps(), []);
    assert_eq!(timeline(&[10, 500], &[10, 20]).gaps().len(), 1);
}

#[test]
fn backup_from_the_future_does_not_extend_the_log() {
    let mut catalog = timeline(&[10, 20], &[10, 20]);
    change(&mut catalog, 20, |backup| backup.time_ms = minutes(2000));
    assert_eq!(catalog.ranges()[0].to.time_ms, minutes(20));
}

#[test]
fn idle_marker_extends_the_range_in_time() {
    let mut catalog = timeline(&[10], &[10, 20]);
    assert!(refusal(&catalog, Target::Time(minutes(21))).contains("no range contains"));
    catalog.markers.push(marker(10, 20, 90));
    assert_eq!(plan(&catalog, Target::Time(minutes(90))), (10, vec![20]));
    refusal(&catalog, Target::Time(minutes(90) + 1));
}

#[test]
fn target_in_a_gap_is_refused_with_the_ranges() {
    let catalog = with_timeline(timeline(&[10], &[10, 20]), &[50], &[50, 60]);
    assert_eq!(catalog.gaps(), [Gap { from_ms: minutes(20), to_ms: minutes(50) }]);
    assert_eq!(missing(&catalog), []);
    for target in [Target::Time(minutes(30)), Target::Zxid(Zxid(21)), Target::Zxid(Zxid(9))] {
        let message = refusal(&catalog, target);
        assert!(message.contains("00:10:00.000Z (0xa) to 1970-01-01T00:20:00.000Z"), "{message}");
    }
}

#[test]
fn zxid_in_two_timelines_needs_a_timeline() {
    let catalog = with_timeline(timeline(&[10], &[10, 30]), &[20], &[20, 40]);
    assert!(refusal(&catalog, Target::Zxid(Zxid(25))).contains("--timeline"));
    let plan = select(&catalog, &Target::Zxid(Zxid(25)), Some(&id(10))).unwrap();
    assert_eq!(plan.backup.id, id(10));
}

#[test]
fn missing_segment_is_named_at_the_start_in_the_middle_and_at_the_end() {
    for (index, hole) in [(0, (10, 20)), (1, (20, 30)), (2, (30, 40))] {
        let mut catalog = timeline(&[10], &[10, 20, 30, 40]);
        catalog.markers.push(marker(10, 40, 45));
        assert_eq!(missing(&catalog), []);
        let lost = catalog.segments.remove(index);
        assert_eq!((missing(&catalog), ranges(&catalog)), (vec![hole], vec![(10, hole.0)]));
        let (name, _) = lost.object.key.rsplit_once("-f.0").unwrap();
        assert!(refusal(&catalog, Target::Latest).contains(&format!("store/{name}-* is missing")));
        assert_eq!(plan(&catalog, Target::Zxid(Zxid(hole.0))).0, 10);
    }
}

#[test]
fn backup_after_a_missing_segment_makes_the_latest_state_restorable() {
    let mut catalog = timeline(&[10, 35], &[10, 20, 30, 40]);
    catalog.segments.remove(1);
    assert_eq!((missing(&catalog), ranges(&catalog)), (vec![(20, 30)], vec![(10, 20), (35, 40)]));
    assert_eq!(plan(&catalog, Target::Latest), (35, vec![40]));
}

#[test]
fn latest_state_is_refused_if_a_newer_backup_is_damaged() {
    let mut catalog = timeline(&[10], &[10, 20]);
    let damaged = |zxid| damaged(backup(10, zxid));
    catalog.unreadable.push(damaged(15));
    assert_eq!(plan(&catalog, Target::Latest), (10, vec![20]));
    catalog.unreadable.push(damaged(30));
    assert!(refusal(&catalog, Target::Latest).contains("snapshot.1e.gz: lost"));
}

#[test]
fn segments_of_two_archivers_are_never_mixed() {
    let mut catalog = timeline(&[10], &[10, 20, 30]);
    catalog.segments.extend([segment(10, 10, 15), segment(10, 15, 25), segment(10, 25, 35)]);
    assert_eq!((missing(&catalog), ranges(&catalog)), (vec![], vec![(10, 35)]));
    assert_eq!(plan(&catalog, Target::Latest), (10, vec![15, 25, 35]));
    // This segment follows another transaction with the zxid 20.
    let mut foreign = segment(10, 20, 50);
    foreign.after.fingerprint = "other".to_owned();
    catalog.segments.push(foreign);
    assert_eq!(plan(&catalog, Target::Latest), (10, vec![15, 25, 35]));
}

#[test]
fn chain_follows_the_archiver_whose_log_starts_first() {
    let mut catalog = timeline(&[10, 18], &[10, 15, 20, 30, 40]);
    catalog.segments.push(segment(10, 18, 30));
    assert_eq!((missing(&catalog), ranges(&catalog)), (vec![], vec![(10, 40)]));
}

#[tokio::test]
async fn catalog_comes_from_names_and_manifests_and_reports_unusable_backups() {
    let directory = tempfile::tempdir().unwrap();
    let (store, model) = (Store::directory(directory.path()), timeline(&[1, 2, 3, 4], &[1, 3, 5]));
    for backup in &model.backups {
        store.put(&backup.snapshot.key, "x".into()).await.unwrap();
        store.put(&backup.manifest_key(), backup.encode().into()).await.unwrap();
    }
    let others = ["notes/backups/a/b", "ensemble/.DS_Store", &backup(1, 9).snapshot.key];
    for key in model.segments.iter().map(|it| it.object.key.as_str()).chain(others) {
        store.put(key, "x".into()).await.unwrap();
    }
    store.put(&model.backups[1].manifest_key(), r#"{"format":2}"#.into()).await.unwrap();
    store.put(&model.backups[2].snapshot.key, "".into()).await.unwrap();
    store.delete(&model.backups[3].snapshot.key).await.unwrap();
    assert_eq!(catalog::ensembles(&store).await.unwrap(), [ENSEMBLE]);
    let catalog = catalog::load_one(&store, None).await.unwrap();
    assert_eq!((&catalog.backups[..], &catalog.segments), (&model.backups[..1], &model.segments));
    assert_eq!(catalog.unfinished.len(), 1);
    let problems = catalog.backup_problems();
    assert!(problems[0].contains("manifest.json: the manifest has format 2"), "{problems:?}");
    assert!(
        problems[1].ends_with("snapshot.3.gz: the snapshot is truncated to 0 bytes, expected 1")
    );
    assert!(problems[2].ends_with("snapshot.4.gz: the snapshot is missing"));
}

#[tokio::test]
async fn missing_directory_is_not_listed_as_an_empty_store() {
    let directory = tempfile::tempdir().unwrap();
    assert!(catalog::ensembles(&Store::directory(directory.path())).await.unwrap().is_empty());
    let mistyped = Store::directory(&directory.path().join("mistyped"));
    let error = catalog::ensembles(&mistyped).await.unwrap_err();
    assert!(matches!(error, Error::NotRestorable(_)), "{error:?}");
    assert!(error.to_string().contains("mistyped has no backups, because the directory does not"));
}

#[test]
fn two_weeks_of_segments_form_one_range() {
    let cuts = Vec::from_iter(0..=14 * 2880);
    let catalog = timeline(&Vec::from_iter((0..14).map(|day| day * 2880)), &cuts);
    assert_eq!(ranges(&catalog), [(0, 14 * 2880)]);
    assert_eq!(plan(&catalog, Target::Latest).1.len(), 2880);
}
