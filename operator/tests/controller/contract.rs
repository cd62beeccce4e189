//! Tests the contract between the operator and the servers, without Kubernetes. Real servers start
//! from the files that the operator renders, and the operator's own code scrapes and reconfigures
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use api::status::VolumeState;
use planner::crd::spec::ClientTlsMode;
use planner::crd::status::Role;
use planner::model::ensemble::{Configuration, Member, Observer};
use planner::model::quorum::ServerId;
use planner::names::{DYNAMIC_CFG_KEY, ZOO_CFG_KEY};
use planner::objects::config_map;
use planner::observed::server_report::{ServerReport, WaitReason};
use planner::plan::gate::Permit;
use planner::plan::step::{
    Leader, LeaderLocation, LeaderTransfer, ObserverChange, Reconfiguration,
};
use planner::stored::members_json::{
    Fence, MemberTable, StartupDirectives, VolumeAnswer, VolumeKind,
};
use testkit::wait::block_on;
use zab_operator::servers::{members, scrape};
use zab_server::config::{Config, identity};

use crate::local_servers::{Servers, copy_all, credentials, formed, ids, rendered};

#[test]
fn each_pod_finds_itself_in_the_files_that_the_operator_renders() {
    for voters in [1, 3] {
        let rendered = rendered(voters);
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join(ZOO_CFG_KEY);
        let dynamic = scratch.path().join(DYNAMIC_CFG_KEY);
        std::fs::write(&dynamic, &rendered.dynamic).unwrap();
        let text = rendered.zoo_cfg.replace("/conf/zoo.cfg.dynamic", dynamic.to_str().unwrap());
        std::fs::write(&file, text).unwrap();
        for member in &rendered.ensemble.members {
            let data = scratch.path().join(&member.pod);
            std::fs::create_dir(&data).unwrap();
            let environment: BTreeMap<String, String> = [
                ("ZAB_SERVER_NAME", member.pod.as_str()),
                ("ZAB_DATA_DIR", data.to_str().unwrap()),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
            let config = Config::load(&file, &environment).unwrap();
            assert!(!config.ensemble.is_standalone());
            assert_eq!(config.ensemble.members.as_ref().unwrap().voters().count(), voters);
            let id = identity::server_id(&config, &environment).unwrap();
            assert_eq!(id.0, u64::from(member.id.0));
        }
    }
}

#[test]
fn single_voter_leads_its_ensemble() {
    let mut servers = Servers::new(&rendered(1), &[]);
    servers.start(1);
    let reports = servers.reports(&[1], |reports| reports[0].serving);
    assert_eq!(reports[0].id, ServerId(1));
    assert_eq!(reports[0].role, Role::Leader);
    assert_eq!(reports[0].leader, Some(ServerId(1)));
    assert_eq!((&reports[0].voters, &reports[0].synced), (&ids(&[1]), &ids(&[1])));
}

#[test]
fn reports_show_each_role_and_state() {
    let mut servers = Servers::new(&rendered(3), &[]);
    servers.start(1);
    let alone = servers.reports(&[1], |reports| reports[0].role == Role::Looking);
    assert!(!alone[0].serving && alone[0].leader.is_none() && alone[0].voters.is_empty());

    servers.start(2);
    let two = servers.reports(&[1, 2], |reports| reports.iter().all(|it| it.serving));
    let roles: BTreeSet<String> = two.iter().map(|it| format!("{:?}", it.role)).collect();
    assert_eq!(roles, ["Follower", "Leader"].map(str::to_owned).into());
    let leader = two.iter().find(|it| it.role == Role::Leader).unwrap();
    assert_eq!((&leader.voters, &leader.synced), (&ids(&[1, 2, 3]), &ids(&[1, 2])));
    for report in &two {
        assert_eq!((report.leader, report.epoch), (Some(leader.id), leader.epoch));
    }

    servers.start(3);
    let in_sync = |reports: &[ServerReport]| {
        reports.iter().any(|it| it.role == Role::Leader && it.synced == ids(&[1, 2, 3]))
    };
    servers.reports(&[1, 2, 3], in_sync);

    servers.kill(leader.id.0);
    let others: Vec<u8> = [1, 2, 3].into_iter().filter(|id| *id != leader.id.0).collect();
    let after = servers.reports(&others, |reports| {
        reports
            .iter()
            .all(|it| it.serving && it.leader.is_some_and(|successor| successor != leader.id))
    });
    let successor = after.iter().find(|it| it.role == Role::Leader).unwrap();
    assert!(successor.epoch > leader.epoch);
    assert!(successor.committed >= leader.committed);
    assert_eq!(successor.synced, others.iter().copied().map(ServerId).collect());
    for report in &after {
        let address = SocketAddr::new(servers.host, servers.local(report.id.0).metrics);
        let lost = if report == successor { leader.id.to_string() } else { "unknown".to_owned() };
        assert_eq!(block_on(scrape::get(address, "/lost-servers")).unwrap(), lost + "\n");
    }
}

/// In an IPv6-only cluster, pods have no IPv4 address.
#[test]
fn ipv6_servers_form_an_ensemble_and_can_be_scraped() {
    let mut servers = Servers::at(Ipv6Addr::LOCALHOST.into(), &rendered(3), &[]);
    for id in [1, 2, 3] {
        servers.start(id);
    }
    let in_sync = |reports: &[ServerReport]| {
        reports.iter().any(|it| it.role == Role::Leader && it.synced == ids(&[1, 2, 3]))
    };
    servers.reports(&[1, 2, 3], in_sync);
}

#[test]
fn observer_is_not_reported_as_a_voter() {
    let observer =
        [("x-2.x-peers.ns.svc:2888:3888:participant", "x-2.x-peers.ns.svc:2888:3888:observer")];
    let mut servers = Servers::new(&rendered(3), &observer);
    for id in [1, 2, 3] {
        servers.start(id);
    }
    let all = servers.reports(&[1, 2, 3], |reports| reports.iter().all(|it| it.serving));
    assert_eq!(all[2].role, Role::Observer);
    let leader = all.iter().find(|it| it.role == Role::Leader).unwrap();
    assert_eq!((&leader.voters, &leader.synced), (&ids(&[1, 2]), &ids(&[1, 2])));
}

#[test]
fn server_on_a_foreign_volume_reports_it_and_does_not_join() {
    let (mut first, mut second) =
        (Servers::new(&rendered(3), &[]), Servers::new(&rendered(3), &[]));
    let (own, other) = (formed(&mut first), formed(&mut second));
    assert_ne!(own, other);

    first.kill(3);
    second.kill(3);
    let (volume, foreign_volume) =
        (first.local(3).directory.join("data"), second.local(3).directory.join("data"));
    std::fs::remove_dir_all(&volume).unwrap();
    copy_all(&foreign_volume, &volume);
    // Otherwise the server would connect to its own ensemble and never contact the first one.
    std::fs::remove_file(volume.join("version-2/zab-members")).unwrap();
    first.start(3);

    let all_serve = |reports: &[ServerReport]| reports.iter().all(|it| it.serving);
    first.reports(&[1, 2], all_serve);
    // This is long enough for the server to join, if the leader allowed it.
    std::thread::sleep(Duration::from_secs(2));
    let reports = first.reports(&[1, 2, 3], |reports| {
        reports[2].ensemble_id.is_some() && reports[..2].iter().all(|it| it.serving)
    });
    assert_eq!(reports[2].ensemble_id, Some(other));
    assert!(!reports[2].serving, "{reports:?}");
    let leader = reports.iter().find(|it| it.role == Role::Leader).unwrap();
    assert_eq!((&leader.synced, leader.ensemble_id.as_ref()), (&ids(&[1, 2]), Some(&own)));
}

/// Runs the operator's steps for a change of `spec.replicas` against real servers.
#[test]
fn ensemble_scales_from_one_voter_to_three_and_back() {
    let rendered = rendered(3);
    let mut servers = Servers::new(&rendered, &[]);
    let dynamic_config = |members: usize, configuration| {
        let mut table = MemberTable { configuration, ..MemberTable::new(&rendered.ensemble) };
        table.members.truncate(members);
        let map = config_map::members(&rendered.desired, &table).value;
        map["data"][DYNAMIC_CFG_KEY].as_str().unwrap().to_owned()
    };
    let reconfigure = |servers: &Servers, from: i64, voters: usize| {
        let voters = rendered.ensemble.members.iter().take(voters);
        let lines = voters.map(|it| config_map::voter(&rendered.desired, it));
        let change = Reconfiguration {
            leader: any_leader(),
            version: from,
            members: lines.map(|it| servers.localized(&it).trim().to_owned()).collect(),
            summary: String::new(),
        };
        let leader = SocketAddr::new(servers.host, servers.local(1).client);
        block_on(async {
            members::reconfigure(leader, &credentials(), &change).await?;
            members::write(leader, &credentials()).await
        })
    };
    servers.write_dynamic_config(&dynamic_config(1, None));
    servers.start(1);
    let alone = servers.reports(&[1], |all| all[0].serving);
    let version = alone[0].configuration;
    assert!(version > 0, "{alone:?}");

    servers.is_bootstrapping = false;
    servers.write_dynamic_config(&dynamic_config(
        3,
        Some(Configuration { version, voters: ids(&[1]) }),
    ));
    servers.start(2);
    servers.start(3);
    let joined = servers.reports(&[1, 2, 3], |all| all.iter().all(|it| it.serving));
    assert_eq!(joined[0].voters, ids(&[1]), "joining servers must not vote");
    assert!(joined.iter().all(|it| it.leader == Some(ServerId(1))), "{joined:?}");

    reconfigure(&servers, version, 3).unwrap();
    assert!(
        reconfigure(&servers, version, 1).is_err(),
        "a change of an outdated configuration must fail"
    );
    let three = servers.reports(&[1], |all| all[0].synced == ids(&[1, 2, 3]));
    assert!(three[0].configuration > version);

    reconfigure(&servers, three[0].configuration, 1).unwrap();
    let is_known = |all: &[ServerReport]| {
        all.iter().all(|it| it.configuration > three[0].configuration && it.serving)
    };
    let one = servers.reports(&[1, 2, 3], is_known);
    assert_eq!(one[0].voters, ids(&[1]));
    assert_eq!(one[0].epoch, alone[0].epoch, "scaling must cause no election");
    servers.kill(2);
    servers.kill(3);
    let leader = SocketAddr::new(servers.host, servers.local(1).client);
    block_on(members::write(leader, &credentials())).unwrap();
}

/// Runs the operator's step for a leader outside the preferred zones.
#[test]
fn leadership_transfers_to_the_named_voter() {
    let mut servers = Servers::new(&rendered(3), &[]);
    for id in [1, 2, 3] {
        servers.start(id);
    }
    let is_in_sync = |report: &ServerReport| report.synced == ids(&[1, 2, 3]);
    let reports = servers.reports(&[1, 2, 3], |all| all.iter().any(is_in_sync));
    let leader = reports.into_iter().find(is_in_sync).unwrap();
    let next = ServerId(if leader.id == ServerId(1) { 2 } else { 1 });
    let permit = Permit::unneeded_pod(&Member::new(next, String::new(), None));
    let transfer = LeaderTransfer::new(permit, any_leader(), leader.configuration);
    let address = SocketAddr::new(servers.host, servers.local(leader.id.0).client);
    block_on(members::transfer_leadership(address, &credentials(), &transfer)).unwrap();
    let reports = servers.reports(&[1, 2, 3], |all| {
        all.iter().all(|it| it.serving && it.leader == Some(next) && it.epoch > leader.epoch)
    });
    assert!(reports.iter().all(|it| it.configuration > leader.configuration), "{reports:?}");
}

/// Runs the operator's steps for a pool: an observer is added to the configuration before it
/// starts, and removed after it has stopped.
#[test]
fn observer_joins_and_leaves_a_single_voter_ensemble() {
    let rendered = rendered(3);
    let mut servers = Servers::new(&rendered, &[]);
    let mut table = MemberTable::new(&rendered.ensemble);
    let member = table.members.pop().unwrap();
    table.members.truncate(1);
    let dynamic_config = |table: &MemberTable| {
        let map = config_map::members(&rendered.desired, table).value;
        map["data"][DYNAMIC_CFG_KEY].as_str().unwrap().to_owned()
    };
    servers.write_dynamic_config(&dynamic_config(&table));
    servers.start(1);
    let version = servers.reports(&[1], |all| all[0].serving)[0].configuration;
    let leader = SocketAddr::new(servers.host, servers.local(1).client);
    let change = |version, joining: Vec<String>, leaving| ObserverChange {
        leader: any_leader(),
        version,
        joining,
        leaving,
        summary: String::new(),
    };
    let line = servers.localized(&config_map::observer(&rendered.desired, &member));
    let joins = change(version, vec![line.trim().to_owned()], ids(&[]));
    block_on(members::change_observers(leader, &credentials(), &joins)).unwrap();

    table.configuration = Some(Configuration { version, voters: ids(&[1]) });
    table.observers = vec![Observer { member, pool: "reads".to_owned() }];
    servers.is_bootstrapping = false;
    servers.write_dynamic_config(&dynamic_config(&table));
    servers.start(3);
    let both = servers.reports(&[1, 3], |all| all.iter().all(|it| it.serving));
    assert_eq!((both[1].role, &both[0].voters), (Role::Observer, &ids(&[1])));
    assert!(both[1].configuration > version, "{both:?}");
    // Writes work through the observer too: opening a session is a transaction.
    block_on(members::write(
        SocketAddr::new(servers.host, servers.local(3).client),
        &credentials(),
    ))
    .unwrap();

    servers.kill(3);
    let leaves = change(both[0].configuration, Vec::new(), ids(&[3]));
    block_on(members::change_observers(leader, &credentials(), &leaves)).unwrap();
    let one = servers.reports(&[1], |all| all[0].configuration > both[0].configuration);
    assert_eq!((&one[0].voters, one[0].epoch), (&ids(&[1]), both[0].epoch));
}

#[test]
fn server_waits_when_misplaced_or_fenced_and_resyncs_on_directive() {
    let rendered = rendered(3);
    let mut servers = Servers::new(&rendered, &[]);
    [1, 2].into_iter().for_each(|id| servers.start(id));
    let first = servers.reports(&[1, 2], |reports| reports.iter().all(|it| it.serving)).remove(0);
    let volume = servers.local(3).directory.join("data");
    std::fs::create_dir(volume.join("version-2")).unwrap();
    for file in ["myid", "version-2/zab-incarnation", "version-2/currentEpoch"] {
        std::fs::copy(servers.local(1).directory.join("data").join(file), volume.join(file))
            .unwrap();
    }
    let start = |servers: &mut Servers, fenced: Option<u8>, resync: Option<u8>| {
        let directives = StartupDirectives {
            fence: fenced.map(ServerId).map(Fence::confirmed),
            resync: resync.map(ServerId),
        };
        let table = MemberTable { directives, ..MemberTable::new(&rendered.ensemble) };
        let map = config_map::members(&rendered.desired, &table);
        servers.write_dynamic_config(map.value["data"][DYNAMIC_CFG_KEY].as_str().unwrap());
        servers.start(3);
        servers.reports(&[3], |it| it[0].serving || it[0].wait_reason.is_some()).remove(0)
    };
    let misplaced = WaitReason::Misplaced(ServerId(1));
    for (is_bootstrapping, fenced, resync, reason) in [
        (true, None, Some(3), misplaced),
        (false, None, None, misplaced),
        (false, Some(2), Some(2), misplaced),
        (false, Some(3), Some(3), WaitReason::Fenced),
    ] {
        servers.is_bootstrapping = is_bootstrapping;
        assert_eq!(start(&mut servers, fenced, resync).wait_reason, Some(reason));
        servers.kill(3);
        assert_eq!(std::fs::read_dir(volume.join("version-2")).unwrap().count(), 2);
    }
    let resync = start(&mut servers, None, Some(3));
    assert!(
        resync.serving && resync.incarnation.is_some() && resync.incarnation != first.incarnation
    );
    assert!(volume.join("version-2.of-server-1.1/currentEpoch").exists());
    assert_eq!(std::fs::read_to_string(volume.join("myid")).unwrap(), "3");
}

#[test]
fn server_in_a_new_pod_votes_only_as_the_operator_answers() {
    let rendered = rendered(3);
    let mut original = Servers::new(&rendered, &[]);
    formed(&mut original);
    [1, 2, 3].into_iter().for_each(|id| original.kill(id));
    let state = |report: &ServerReport| report.volume.as_ref().map(|volume| volume.state);
    // The markers of another pod: with their own creation time, with none, and with a wrong one.
    for (answer, marker, expected) in [
        (VolumeKind::Original, "earlier CREATED", None),
        (VolumeKind::Original, "earlier,checked=5 0", None),
        (VolumeKind::Original, "", None),
        (VolumeKind::Copy, "", Some(VolumeState::Copy)),
        (VolumeKind::Original, "earlier 1", Some(VolumeState::Copy)),
        (VolumeKind::Restored, "earlier 1", None),
    ] {
        let mut servers = Servers::new(&rendered, &[]);
        servers.is_bootstrapping = false;
        for id in [1, 2] {
            let data = servers.local(id).directory.join("data");
            copy_all(&original.local(id).directory.join("data"), &data);
            let path = data.join("version-2/zab-checked");
            let created = std::fs::File::create(&path).unwrap().metadata().unwrap().created();
            let created = created.unwrap().duration_since(std::time::UNIX_EPOCH).unwrap();
            std::fs::write(path, marker.replace("CREATED", &created.as_nanos().to_string()))
                .unwrap();
        }
        // The new addresses override those on the volumes.
        let voting = Configuration { version: 2 << 32, voters: ids(&[1, 2, 3]) };
        let mut table =
            MemberTable { configuration: Some(voting), ..MemberTable::new(&rendered.ensemble) };
        let write = |servers: &Servers, table: &MemberTable| {
            let map = config_map::members(&rendered.desired, table);
            servers.write_dynamic_config(map.value["data"][DYNAMIC_CFG_KEY].as_str().unwrap());
        };
        write(&servers, &table);
        [1, 2].into_iter().for_each(|id| servers.start(id));
        for report in servers.reports(&[1, 2], |all| all.iter().all(|it| it.volume.is_some())) {
            let (server, volume) = (report.id, report.volume.unwrap());
            assert_eq!(volume.has_own_files, marker.ends_with("CREATED"));
            assert!(volume.waits_for.is_some());
            assert_eq!(volume.checked_ms, marker.contains("checked").then_some(5));
            let pod_uid = volume.pod_uid;
            table.volume_answers.push(VolumeAnswer { server, pod_uid, kind: answer });
        }
        write(&servers, &table);
        if expected.is_some() {
            // An election takes 200 ms.
            std::thread::sleep(Duration::from_secs(1));
        }
        let is_done = |it: &ServerReport| state(it) == expected && it.serving == expected.is_none();
        servers.reports(&[1, 2], |all| all.iter().all(is_done));
    }
}

/// Returns a leader for a step whose address the test supplies.
fn any_leader() -> Leader {
    Leader {
        pod: String::new(),
        location: LeaderLocation::Pod { ip: String::new() },
        client_tls: ClientTlsMode::Disabled,
    }
}
