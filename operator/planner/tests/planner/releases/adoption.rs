//! Tests that a new operator adopts a running ensemble without disrupting it.

use planner::crd::status::{HaltCause, ImageDefaults, Role, RolloutPhase};
use planner::lost_servers::{self, LostServers};
use planner::model::drift;
use planner::names;
use planner::observed::inventory::Kind;
use planner::plan::secret_owners;
use planner::plan::step::Step;
use serde_json::{Value, json};
use testkit::releases;

use super::fixture::{Fixture, member_list};

fn healthy_fixtures() -> impl Iterator<Item = Fixture> {
    Vec::from_iter(healthy_fixtures_of(&releases::all())).into_iter()
}

fn healthy_fixtures_of(releases: &[&str]) -> impl Iterator<Item = Fixture> {
    releases.iter().flat_map(|it| ["zoned", "single"].map(|name| Fixture::load(it, name)))
}

fn running_revision(fixture: &Fixture) -> String {
    let (_, pod) = fixture.inventory().group.pods.unwrap().pop_first().unwrap();
    pod.revision.unwrap()
}

fn templates(fixture: &Fixture) -> Vec<Value> {
    fixture.of_kind(Kind::StatefulSet).map(|set| set["spec"]["template"].clone()).collect()
}

fn is_reported_as_older(fixture: &Fixture) -> bool {
    let conditions = fixture.status().conditions;
    let update = conditions.iter().find(|it| it.type_ == "UpdateAvailable").unwrap();
    update.status == "True"
        && update.reason == "OlderServer"
        && update.message.contains("Upgrade to 0.10.0 first")
}

#[test]
fn adoption_restarts_no_server_and_keeps_the_revision_and_the_image_defaults() {
    for mut fixture in healthy_fixtures() {
        let (before, running) = (fixture.status(), running_revision(&fixture));
        let last = fixture.settle();
        assert_eq!(fixture.disruptions(), [""; 0]);
        assert_eq!(last.steps, []);
        let after = fixture.status();
        let ready = after.conditions.iter().find(|it| it.type_ == "Ready").unwrap();
        assert_eq!(ready.status, "True", "{ready:?}");
        assert_eq!(after.ensemble_id, before.ensemble_id);
        assert_eq!(after.image_defaults, before.image_defaults);
        let rollout = after.rollout.unwrap();
        assert_eq!((&rollout.target, &rollout.last_good.unwrap()), (&running, &running));
    }
}

#[test]
fn releases_before_0_10_are_reported_as_older_servers() {
    let supported = releases::since("cbadb08");
    for release in releases::all() {
        let mut fixture = Fixture::load(release, "zoned");
        fixture.settle();
        assert_eq!(is_reported_as_older(&fixture), !supported.contains(&release), "{release}");
    }
}

#[test]
fn servers_that_do_not_respond_are_older_only_with_a_fixed_member_list() {
    for (release, expected) in [("eb5989e", true), ("bc88fc1", false)] {
        let mut fixture = Fixture::load(release, "zoned");
        fixture.metrics.clear();
        fixture.settle();
        assert_eq!(is_reported_as_older(&fixture), expected, "{release}");
    }
}

#[test]
fn adoption_tells_the_ensemble_id_that_the_servers_report() {
    for mut fixture in healthy_fixtures() {
        fixture.settle();
        let (_, report) = fixture.inventory().group.reports.pop_first().unwrap();
        let mut words = member_list(&fixture).split_whitespace();
        let told = words.find_map(|word| word.strip_prefix("ensemble="));
        assert_eq!(told, report.unwrap().ensemble_id.as_deref());
    }
}

#[test]
fn revision_of_format_1_renders_the_pod_template_that_its_release_wrote() {
    for name in ["zoned", "single"] {
        let fixture = Fixture::load("eb5989e", name);
        let revision = fixture.inventory().revision(&running_revision(&fixture)).unwrap();
        for written in templates(&fixture) {
            let zone = written["metadata"]["labels"][names::ZONE_LABEL].as_str().unwrap();
            let zone = Some(zone.to_owned()).filter(|zone| !zone.is_empty());
            let mut rendered = revision.pod_template(name, &zone);
            assert!(drift::covers(&written, &rendered), "{written:#}\n{rendered:#}");
            // The reverse also holds, apart from the defaults that the API server adds.
            for field in ["dnsPolicy", "restartPolicy", "schedulerName"] {
                rendered["spec"][field] = written["spec"][field].clone();
            }
            let container = &mut rendered["spec"]["containers"][0];
            container["terminationMessagePath"] = json!("/dev/termination-log");
            container["terminationMessagePolicy"] = json!("File");
            for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
                container[probe]["successThreshold"] = json!(1);
            }
            rendered["spec"]["volumes"][0]["configMap"]["defaultMode"] = json!(0o644);
            assert!(drift::covers(&rendered, &written), "{written:#}\n{rendered:#}");
        }
    }
}

/// Release 5455eba overwrote the defaults of every ensemble that the previous release had created.
#[test]
fn image_defaults_that_were_overwritten_are_recovered_from_the_revision() {
    let mut fixture = Fixture::load("eb5989e", "zoned");
    let overwritten = ImageDefaults { repository: "other".to_owned(), version: "0.1.0".to_owned() };
    let before = fixture.cluster.status.as_mut().unwrap().image_defaults.replace(overwritten);
    fixture.settle();
    assert_eq!(fixture.disruptions(), [""; 0]);
    assert_eq!(fixture.status().image_defaults, before);
}

#[test]
fn image_defaults_stay_while_a_config_map_is_unreadable() {
    for key in [names::ENSEMBLE_KEY, names::REVISION_KEY] {
        let mut fixture = Fixture::load("eb5989e", "zoned");
        let before = fixture.status().image_defaults;
        let map = fixture.objects.iter_mut().find(|map| map["data"][key].is_string()).unwrap();
        map["data"][key] = json!("{}");
        fixture.settle();
        assert_eq!(fixture.status().image_defaults, before, "{key}");
    }
}

#[test]
fn adoption_without_a_status_restarts_no_server() {
    for mut fixture in healthy_fixtures() {
        let before = fixture.cluster.status.take().unwrap();
        fixture.settle();
        assert_eq!(fixture.disruptions(), [""; 0]);
        assert_eq!(fixture.status().image_defaults, before.image_defaults);
    }
}

#[test]
fn halted_rollout_stays_halted_and_keeps_its_last_good_revision() {
    for release in releases::all() {
        for cause in [HaltCause::ServerNotBack, HaltCause::CommittedWentBack] {
            let mut fixture = Fixture::load(release, "halted");
            let members = names::members_config_map("zoned");
            fixture.objects.retain(|object| object["metadata"]["name"] != members);
            let before = fixture.cluster.status.as_mut().unwrap().rollout.as_mut().unwrap();
            before.halted_cause = Some(cause);
            let before = before.clone();
            fixture.settle();
            assert_eq!(fixture.disruptions(), [""; 0]);
            let after = fixture.status().rollout.unwrap();
            assert_eq!((after.phase, after.halted_cause), (RolloutPhase::Halted, Some(cause)));
            assert_eq!((after.target, after.last_good), (before.target, before.last_good));
        }
    }
}

#[test]
fn spec_change_after_adoption_restarts_a_server_with_the_old_image() {
    for release in releases::all() {
        let mut fixture = Fixture::load(release, "zoned");
        fixture.settle();
        "second".clone_into(&mut fixture.cluster.spec.rollout.restart_nonce);
        fixture.cluster.metadata.generation = Some(2);
        fixture.settle();
        assert!(fixture.done.iter().any(|step| step.restart().is_some()));
        for template in templates(&fixture) {
            let image = &template["spec"]["containers"][0]["image"];
            assert_eq!(*image, format!("lab.local/zab-server:{release}"));
        }
    }
}

#[test]
fn pod_defaults_never_reach_an_ensemble_of_a_release() {
    let has_defaults = |fixture: &Fixture| json!(templates(fixture)).to_string().contains("128Mi");
    for release in releases::all() {
        let mut edited = Fixture::load(release, "zoned");
        "second".clone_into(&mut edited.cluster.spec.rollout.restart_nonce);
        edited.settle();
        assert!(edited.done.iter().any(|step| step.restart().is_some()));
        assert!(!has_defaults(&edited));

        let mut restored = Fixture::load(release, "zoned");
        restored.cluster.status = None;
        restored.objects.retain(|it| it["kind"] == "PersistentVolumeClaim" || it["kind"] == "Pod");
        // The fixture takes its clock from the pods.
        for pod in restored.objects.iter_mut().filter(|it| it["kind"] == "Pod") {
            pod["metadata"]["annotations"] = json!({});
        }
        restored.settle();
        assert_eq!(templates(&restored).len(), 3);
        assert!(!has_defaults(&restored));
    }
}

#[test]
fn requests_that_a_release_ignored_delete_and_restart_nothing() {
    // Release 0.2.0 follows these requests.
    let fixtures = healthy_fixtures_of(&["eb5989e", "5455eba"]);
    // Until an ensemble has bootstrapped, a class edit restarts the bootstrap in every release.
    for mut fixture in fixtures.filter(|fixture| fixture.status().bootstrapped) {
        fixture.cluster.spec.storage.data.claim.storage_class_name = Some("other".to_owned());
        for set in fixture.objects.iter_mut().filter(|it| it["kind"] == "StatefulSet") {
            let annotations = &mut set["spec"]["template"]["metadata"]["annotations"];
            annotations[names::RESTARTED_AT_ANNOTATION] = json!("2025-01-01T00:00:00Z");
        }
        fixture.settle();
        assert_eq!(fixture.disruptions(), [""; 0]);
        assert!(fixture.status().storage_refused);
    }
}

#[test]
fn scaling_waits_while_the_pods_have_a_fixed_member_list() {
    let mut fixture = Fixture::load("eb5989e", "zoned");
    fixture.cluster.spec.replicas = 5;
    // In a half-finished rollout a new leader reports a configuration version.
    for page in fixture.metrics.values_mut() {
        page.insert_str(0, "zab_config_version 4294967296\n");
    }
    let last = fixture.settle();
    assert_eq!(fixture.inventory().members().unwrap().table.members.len(), 3);
    assert!(!fixture.done.iter().any(|step| matches!(step, Step::Reconfigure(_))));
    assert!(format!("{:?}", last.report.waits).contains("spec.version"), "{:?}", last.report.waits);
}

/// With the required spread of release 5455eba, voters whose volumes are on one node stay Pending.
#[test]
fn host_spread_of_an_adopted_ensemble_becomes_a_preference_without_a_restart() {
    let mut fixture = Fixture::load("5455eba", "zoned");
    let is_required = |template: &Value| {
        template["spec"]["topologySpreadConstraints"][0]["whenUnsatisfiable"] == "DoNotSchedule"
    };
    assert!(templates(&fixture).iter().all(is_required));
    fixture.settle();
    assert!(!templates(&fixture).iter().any(is_required));
    assert_eq!(fixture.disruptions(), [""; 0]);
}

#[test]
fn stored_members_and_revisions_are_written_back_byte_for_byte() {
    let fixture = Fixture::load("5455eba", "halted");
    let inventory = fixture.inventory();
    let stored =
        |key: &'static str| fixture.objects.iter().filter_map(move |it| it["data"][key].as_str());
    let table = serde_json::to_string_pretty(&inventory.members().unwrap().table).unwrap();
    assert_eq!(stored(names::MEMBERS_KEY).collect::<Vec<_>>(), [table]);
    let revisions = inventory.group.revisions.unwrap();
    let written = revisions.values().map(|it| serde_json::to_string(&*it.revision).unwrap());
    assert_eq!(stored(names::REVISION_KEY).collect::<Vec<_>>(), written.collect::<Vec<_>>());
}

#[test]
fn secrets_of_every_release_get_the_volumes_as_owners_once() {
    let settled = |mut fixture: Fixture| {
        // The operator's inventory does not have the connection Secret.
        fixture.objects.retain(|it| it["type"] != planner::model::connection::SECRET_TYPE);
        fixture.settle();
        fixture
    };
    let plan = |fixture: &Fixture| secret_owners::plan(&fixture.desired(), &fixture.inventory());
    // The releases from 0.3.0 on have added the owners themselves.
    let releases = releases::all();
    let (earlier, later) = releases.split_at(3);
    for fixture in healthy_fixtures_of(later).map(settled) {
        assert_eq!(plan(&fixture), []);
    }
    for mut fixture in healthy_fixtures_of(earlier).map(settled) {
        let steps = plan(&fixture);
        let [Step::Patch { key, patch, .. }] = &steps[..] else { panic!("{steps:?}") };
        let added = patch["metadata"]["ownerReferences"].as_array().unwrap();
        let claims = fixture.of_kind(Kind::PersistentVolumeClaim).map(|it| &it["metadata"]["uid"]);
        assert_eq!(Vec::from_iter(added.iter().map(|it| &it["uid"])), Vec::from_iter(claims));

        let secret = fixture.objects.iter_mut().find(|it| it["metadata"]["name"] == key.name);
        let owners = secret.unwrap()["metadata"]["ownerReferences"].as_array_mut().unwrap();
        owners.extend(added.clone());
        assert_eq!((plan(&fixture), fixture.settle().steps), (vec![], vec![]));
    }
}

#[test]
fn voter_leaves_the_service_if_the_leader_and_the_operator_have_both_lost_it() {
    for (is_synced, responds, is_paused, leaves) in [
        (false, false, false, true),
        (true, false, false, false),
        (false, true, false, false),
        (false, false, true, false),
    ] {
        let mut fixture = Fixture::load("4042395", "zoned");
        fixture.cluster.spec.maintenance.paused = is_paused;
        let status = fixture.status();
        let follower = status.members.iter().find(|it| it.role == Role::Follower).unwrap();
        let series = |value| format!("zab_voter_synced{{id=\"{}\"}} {value}", follower.id);
        for page in fixture.metrics.values_mut() {
            *page = page.replace(&series(1), &series(u8::from(is_synced)));
        }
        fixture.metrics.retain(|pod, _| responds || *pod != follower.pod);
        let (report, pods) = (fixture.settle().report, fixture.inventory().group.pods.unwrap());
        let (lost, ids) = (LostServers::of_reconcile(&report), lost_servers::ids(&report));
        let changes = lost.changes(&ids, &pods, jiff::Timestamp::UNIX_EPOCH);
        let changed: Vec<_> = changes.iter().map(|it| (&it.pod, it.is_ready)).collect();
        assert_eq!(changed, Vec::from_iter(leaves.then_some((&follower.pod, false))));
        assert_eq!(lost_servers::voters(&report).len(), if is_paused { 0 } else { 3 });
    }
}

#[test]
fn leader_with_a_stalled_disk_is_not_in_sync() {
    let mut fixture = Fixture::load("4042395", "zoned");
    let status = fixture.status();
    let leader = status.members.iter().find(|it| it.role == Role::Leader).unwrap();
    let series = |value| format!("zab_voter_synced{{id=\"{}\"}} {value}", leader.id);
    for page in fixture.metrics.values_mut() {
        *page = page.replace(&series(1), &series(0));
    }
    let report = fixture.settle().report;
    let view = report.view.leader_view().unwrap();
    assert!(view.synced.len() == 2 && !view.synced.contains(&view.leader), "{view:?}");
}
