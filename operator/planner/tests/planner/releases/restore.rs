//! Volumes that were restored into another namespace get a new ensemble id.

use planner::model::reasons::Reason;
use planner::objects::config_map;

use super::fixture::{Fixture, member_list};

const OLD_ID: &str = "000000000000000000000000000000a1";
const PODS: [&str; 3] = ["zoned-a-0", "zoned-b-0", "zoned-c-0"];

/// Makes server `id` report that it has no leader. `more` holds additional metrics.
fn set_looking(fixture: &mut Fixture, id: usize, epoch: i64, more: &str) {
    let page = format!(
        "zab_role{{role=\"looking\"}} 1\nzab_server_id {id}\nzab_leader_id 0\nzab_epoch {epoch}\n\
         zab_committed_epoch 0\nzab_committed_index 0\nzab_serving 0\n{more}"
    );
    fixture.metrics.insert(PODS[id - 1].to_owned(), page);
}

fn set_restored(fixture: &mut Fixture, id: usize, epoch: i64) {
    let more =
        format!("zab_hold_info{{reason=\"restored\"}} 1\nzab_ensemble_info{{id=\"{OLD_ID}\"}} 1");
    set_looking(fixture, id, epoch, &more);
}

/// Returns the ensemble in another namespace, without its status and its members ConfigMap.
fn restored_from_pvcs() -> Fixture {
    let mut fixture = Fixture::load("5455eba", "zoned");
    fixture.cluster.metadata.namespace = Some("copy".to_owned());
    fixture.cluster.status = None;
    fixture.objects.retain(|object| object["metadata"]["name"] != "zoned-members");
    fixture
}

#[test]
fn restored_majority_gets_a_new_id_new_addresses_and_an_unused_epoch() {
    let mut with_config_maps = Fixture::load("5455eba", "zoned");
    with_config_maps.cluster.metadata.namespace = Some("copy".to_owned());
    for mut fixture in [restored_from_pvcs(), with_config_maps] {
        for (id, epoch) in [(1, 7), (2, 9), (3, 8)] {
            set_restored(&mut fixture, id, epoch);
        }
        let last = fixture.settle();
        assert_eq!(last.steps, []);
        assert!(last.report.wait(&[Reason::Restoring]).is_some(), "{:?}", last.report.waits);
        let restored = fixture.inventory().members().unwrap().table.restored.clone().unwrap();
        assert_ne!(restored.to, OLD_ID);
        let list = member_list(&fixture);
        assert_eq!(list.matches(".zoned-peers.copy.svc:2888:3888:participant").count(), 3);
        let end = format!(
            "version=2718ffffffff\n# operator: restore={OLD_ID}:{0}:10009 ensemble={0} \
             check-volumes=true\n",
            restored.to
        );
        assert!(list.ends_with(&end), "{list}");
    }
}

#[test]
fn copied_config_map_never_tells_the_id_of_its_original() {
    let mut serving = Fixture::load("5455eba", "zoned");
    let mut restoring = restored_from_pvcs();
    (1..=3).for_each(|id| set_restored(&mut restoring, id, 7));
    for fixture in [&mut serving, &mut restoring] {
        fixture.settle();
        assert!(member_list(fixture).contains(" ensemble="));
        fixture.cluster.metadata.namespace = Some("elsewhere".to_owned());
        let inventory = fixture.inventory();
        let map = config_map::members(&fixture.desired(), &inventory.members().unwrap().table);
        assert!(!map.value.to_string().contains(" ensemble="));
    }
}

/// `spec.recovery` can then recover the ensemble from that minority.
#[test]
fn restored_minority_gets_a_new_id_when_the_other_volumes_are_empty() {
    let mut fixture = restored_from_pvcs();
    set_restored(&mut fixture, 1, 7);
    set_looking(&mut fixture, 2, 0, "");
    set_looking(&mut fixture, 3, 0, "");
    fixture.settle();
    assert!(member_list(&fixture).contains(" restore="));
}

#[test]
fn one_restored_volume_does_not_change_the_id_of_an_ensemble_with_its_own_data() {
    let mut serving = Fixture::load("5455eba", "zoned");
    let follower = if serving.status().membership.unwrap().leader_id == 1 { 2 } else { 1 };
    set_restored(&mut serving, follower, 7);
    let mut electing = restored_from_pvcs();
    set_restored(&mut electing, 1, 7);
    set_looking(&mut electing, 2, 3, "");
    set_looking(&mut electing, 3, 0, "");
    let mut down = Fixture::load("5455eba", "zoned");
    down.settle();
    down.metrics.clear();
    set_restored(&mut down, 1, 7);
    for mut fixture in [serving, electing, down] {
        let last = fixture.settle();
        assert!(!member_list(&fixture).contains(" restore="));
        assert!(last.report.wait(&[Reason::OtherEnsembleVolumes]).is_some());
    }
}

#[test]
fn second_restore_into_the_same_resource_gets_another_id_and_a_later_epoch() {
    let mut fixture = restored_from_pvcs();
    let serving = fixture.metrics.clone();
    let mut restore = || {
        (1..=3).for_each(|id| set_restored(&mut fixture, id, 7));
        fixture.settle();
        let restored = fixture.inventory().members().unwrap().table.restored.clone().unwrap();
        // The parser uses the first sample of each metric.
        let id = format!("zab_ensemble_info{{id=\"{}\"}} 1\n", restored.to);
        let pages = serving.iter().map(|(pod, page)| (pod.clone(), format!("{id}{page}")));
        fixture.metrics = pages.collect();
        fixture.settle();
        assert!(!member_list(&fixture).contains(" restore="));
        assert!(member_list(&fixture).contains(&format!(" ensemble={} ", restored.to)));
        restored
    };
    let (first, second) = (restore(), restore());
    assert_ne!(first.to, second.to);
    assert!(second.epoch >= first.epoch + 10_000, "{first:?}, then {second:?}");
}
