//! Tests cordons and drains, for each kind of volume and each supply of nodes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::world::World;
use crate::world::nodes::{Disks, NodeState, Quota, Spares};

/// The cluster, and the spec with which the ensemble starts.
#[derive(Clone, Copy, Debug)]
struct Setup {
    voters: i32,
    has_zones: bool,
    /// The number of nodes in each zone, if the voters share them.
    nodes: Option<usize>,
    disks: Disks,
    spares: Spares,
    replaces_lost: bool,
    replaces_drained: bool,
}

const PRODUCTION: Setup = Setup {
    voters: 3,
    has_zones: true,
    nodes: None,
    disks: Disks::Local,
    spares: Spares::Never,
    replaces_lost: true,
    replaces_drained: true,
};

impl Setup {
    fn start(self) -> World {
        self.start_with(json!({}))
    }

    fn start_with(self, pods: Value) -> World {
        let mut world = World::new(json!({
            "pods": pods,
            "replicas": self.voters,
            // Five voters cover separate log volumes.
            "storage": { "log": (self.voters == 5).then(|| json!({ "size": "2Gi" })) },
            "replaceLostVolumesAfterSeconds": self.replaces_lost.then_some(30),
            "replaceDrainedVolumes": self.replaces_drained,
        }));
        world.set_zones(if self.has_zones { &["a", "b", "c"] } else { &[] });
        (world.nodes.disks, world.nodes.spares) = (self.disks, self.spares);
        world.nodes.shared = self.nodes;
        assert!(becomes_ready(&mut world));
        world
    }
}

/// Runs the operator for `seconds`. Without `spec.replaceDrainedVolumes`, every voter must keep its
/// data. With it, one at a time may lose it, and the model checks that this one has a node.
fn run(world: &mut World, seconds: i64) {
    let spec = &world.cluster.spec;
    let may_replace = spec.replace_drained_volumes == Some(true)
        && spec.replace_lost_volumes_after_seconds.is_some();
    let end = world.now + seconds;
    while world.now < end {
        world.reconcile(usize::MAX);
        assert_eq!((&world.violation, &world.servers.violation), (&None, &None));
        world.advance(5);
        let voters = world.pods.keys().filter(|pod| world.servers.is_voter(pod));
        let empty = voters.filter(|pod| !world.servers.data.contains_key(*pod)).count();
        assert!(empty <= usize::from(may_replace), "{empty} voters have no data");
    }
}

fn reason(world: &World) -> &str {
    world.condition("Ready").map_or("", |it| &it.reason)
}

fn becomes_ready(world: &mut World) -> bool {
    (0..80).any(|_| {
        run(world, 15);
        reason(world) == "Ready"
    })
}

/// Runs `kubectl drain`, which gives up on the pods that the disruption budget protects.
fn drain(world: &mut World, node: &str) {
    world.cordon(node);
    for pod in Vec::from_iter(world.pods.keys().cloned()) {
        let is_there = world.node_of(&pod, &world.pods[&pod]).is_some_and(|it| it == node);
        if is_there && world.may_evict(&pod) {
            world.terminate(&pod);
        }
    }
}

fn volumes(world: &World) -> Vec<String> {
    world.volumes.values().map(|it| it.uid.clone()).collect()
}

/// Returns each setup with local disks.
fn local_setups() -> impl Iterator<Item = Setup> {
    let layouts = [(3, true), (3, false), (5, true)].into_iter();
    layouts.flat_map(|(voters, has_zones)| {
        [Disks::Local, Disks::HandMade].map(|disks| Setup {
            voters,
            has_zones,
            disks,
            ..PRODUCTION
        })
    })
}

#[test]
fn drain_without_a_spare_node_keeps_the_disk_and_raises_the_alert() {
    for setup in local_setups().filter(|it| it.voters == 3) {
        for quota in [Quota::Nothing, Quota::Claims, Quota::Pods, Quota::Jobs] {
            let mut world = setup.start();
            world.nodes.quota = quota;
            let (before, node) = (volumes(&world), world.nodes.machines.keys().next().cloned());
            drain(&mut world, &node.unwrap());
            run(&mut world, 90);
            assert_eq!(reason(&world), "NodeDrained", "{setup:?} {quota:?}");
            world.nodes.return_all();
            assert!(becomes_ready(&mut world));
            assert_eq!(volumes(&world), before, "{setup:?} {quota:?}");
            assert!(world.objects.keys().all(|key| !key.name.starts_with("x-probe")));
        }
    }
}

#[test]
fn blue_green_upgrade_moves_every_voter_before_its_node_is_deleted() {
    let pools = [
        (Spares::Always, Quota::Nothing),
        (Spares::Always, Quota::Claims),
        (Spares::Always, Quota::Pods),
        (Spares::Always, Quota::Jobs),
        (Spares::FromZero, Quota::Nothing),
        (Spares::FromZero, Quota::Claims),
    ];
    for (setup, (spares, quota)) in local_setups().flat_map(|it| pools.map(|pool| (it, pool))) {
        // A new node gets hand-made volumes for one server, and no autoscaler knows that.
        if (setup.voters, setup.disks, spares) == (5, Disks::HandMade, Spares::FromZero) {
            continue;
        }
        let mut world = Setup { spares, ..setup }.start();
        world.nodes.quota = quota;
        let blue = Vec::from_iter(world.nodes.machines.keys().cloned());
        blue.iter().for_each(|node| world.cordon(node));
        for node in &blue {
            drain(&mut world, node);
            assert!(becomes_ready(&mut world), "{setup:?} {spares:?} {quota:?} {node}");
        }
        let mut nodes = world.pods.keys().map(|pod| world.last_node(pod).unwrap());
        assert!(nodes.all(|node| !blue.contains(&node)), "{setup:?} {spares:?} {quota:?}");
    }
}

/// Returns the setup without zones in which `voters` share this number of `nodes`.
fn sharing(voters: i32, nodes: usize) -> Setup {
    Setup { voters, has_zones: false, nodes: Some(nodes), ..PRODUCTION }
}

fn used_nodes(world: &World) -> BTreeSet<String> {
    world.pods.keys().map(|pod| world.last_node(pod).unwrap()).collect()
}

/// Cordons the nodes of all voters, and evicts them in `order`, each as soon as the disruption
/// budget allows it. Returns the nodes to which they have moved, unless one could not.
fn empty_pool(world: &mut World, order: &[usize]) -> Option<BTreeSet<String>> {
    let (blue, pods) = (used_nodes(world), Vec::from_iter(world.pods.keys().cloned()));
    blue.iter().for_each(|node| world.cordon(node));
    for pod in order.iter().filter_map(|index| pods.get(*index)) {
        (0..200).find(|_| {
            run(world, 5);
            world.may_evict(pod) && world.pods.len() == pods.len()
        })?;
        world.terminate(pod);
    }
    becomes_ready(world).then(|| used_nodes(world)).filter(|used| used.is_disjoint(&blue))
}

#[test]
fn pool_empties_into_fewer_nodes_in_every_order_and_uses_them_all() {
    for blue in 1..=3 {
        let started = sharing(3, blue).start();
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            for green in 1..=2 {
                let mut world = started.clone();
                (0..green).for_each(|_| _ = world.nodes.add_spare(""));
                let used = empty_pool(&mut world, &order).map(|used| used.len());
                assert_eq!(used, Some(green), "from {blue} nodes in the order {order:?}");
            }
        }
    }
}

#[test]
fn pool_empties_although_the_node_without_a_voter_has_no_room() {
    let mut world = sharing(3, 3).start();
    world.nodes.add_spare("").is_full = true;
    world.nodes.add_spare("");
    assert_eq!(empty_pool(&mut world, &[0, 1, 2]), Some(["spare-2".to_owned()].into()));
}

#[test]
fn voter_waits_for_the_node_that_an_autoscaler_has_announced() {
    let mut world = Setup { spares: Spares::Slowly, ..sharing(3, 3) }.start();
    assert_eq!(empty_pool(&mut world, &[0, 1, 2]).map(|used| used.len()), Some(3));
}

/// Each row has the voters, their nodes, the drained node, and how many voters give up their disks.
/// The first of two voters on a node must move, or the second could not be evicted.
#[test]
fn voter_of_one_drained_node_shares_a_node_only_if_that_protects_the_majority() {
    for (voters, nodes, drained, expected) in
        [(3, 3, 0, 0), (5, 5, 0, 0), (5, 3, 2, 0), (5, 3, 0, 1), (3, 2, 1, 1), (3, 2, 0, 2)]
    {
        let mut world = sharing(voters, nodes).start();
        if expected == 0 {
            // A node that is cordoned for a repair does not make a pool.
            world.nodes.add_spare("");
            world.cordon("spare-1");
        }
        let node = format!("node-of-x-{drained}");
        let on_node = |world: &World| {
            world.pods.keys().filter(|pod| world.last_node(pod).as_ref() == Some(&node)).count()
        };
        let before = on_node(&world);
        for _ in 0..before {
            drain(&mut world, &node);
            run(&mut world, 180);
        }
        assert_eq!(before - on_node(&world), expected, "{voters} voters on {nodes} nodes");
    }
}

/// The voters are in the racks 0 to 2, and the first is drained. Each row has changes to the spread
/// constraint, the rack of the spare node, and whether the voter moves there.
#[test]
fn voter_keeps_its_disk_if_the_spare_node_would_violate_a_spread_constraint() {
    let role = json!({ "key": "zab.dev/role", "operator": "In", "values": ["voter"] });
    let with_job = json!({ "matchLabels": { "app.kubernetes.io/instance": "x" } });
    for (changes, rack, moves) in [
        (json!({}), 1, false),
        (json!({}), 0, true),
        (json!({}), 3, true),
        (json!({ "maxSkew": 2 }), 1, true),
        (json!({ "whenUnsatisfiable": "ScheduleAnyway" }), 1, true),
        (json!({ "nodeTaintsPolicy": "Honor" }), 1, true),
        (json!({ "nodeTaintsPolicy": "Honor", "minDomains": 3 }), 1, false),
        (json!({ "matchLabelKeys": ["zab.dev/ensemble"] }), 1, false),
        (json!({ "labelSelector": { "matchExpressions": [role] } }), 1, false),
        (json!({ "labelSelector": with_job }), 1, false),
        (json!({ "labelSelector": with_job }), 0, true),
    ] {
        let mut started = spread_over("rack", &changes);
        started.nodes.machines.values_mut().zip(0..).for_each(|(node, rack)| node.rack = rack);
        started.nodes.add_spare("").rack = rack;
        let hand_made = (Quota::Nothing, Disks::HandMade);
        for (quota, disks) in
            [(Quota::Nothing, Disks::Local), (Quota::Pods, Disks::Local), hand_made]
        {
            let mut world = started.clone();
            (world.nodes.quota, world.nodes.disks) = (quota, disks);
            drain(&mut world, "node-of-x-0");
            run(&mut world, 110);
            let ready = world.condition("Ready").unwrap();
            let context = format!("{changes} {rack} {quota:?} {disks:?}: {}", ready.message);
            assert_eq!(used_nodes(&world).contains("spare-1"), moves, "{context}");
            assert_eq!(volumes(&world) == volumes(&started), !moves, "{context}");
            assert_eq!(ready.message.contains("spread constraint"), !moves, "{context}");
        }
    }
}

#[test]
fn voter_of_a_drained_pool_shares_no_node_against_a_spread_constraint() {
    let mut world = spread_over("kubernetes.io/hostname", &json!({}));
    world.nodes.add_spare("");
    assert_eq!(empty_pool(&mut world, &[0, 1, 2]), None);
    assert_eq!(world.last_node("x-0").as_deref(), Some("spare-1"));
    assert_eq!(world.last_node("x-1").as_deref(), Some("node-of-x-1"));
}

/// Starts three voters with a hard spread constraint, which has these `changes`.
fn spread_over(key: &str, changes: &Value) -> World {
    let mut constraint = json!({
        "maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "zab.dev/ensemble": "x", "zab.dev/role": "voter" } },
    });
    constraint.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    sharing(3, 3).start_with(json!({ "topologySpreadConstraints": [constraint] }))
}

#[test]
fn rollout_waits_only_for_a_local_disk_on_a_cordoned_node() {
    for (disks, expected) in
        [(Disks::Local, "NodeCordoned"), (Disks::HandMade, "NodeCordoned"), (Disks::Zonal, "Ready")]
    {
        let mut world = Setup { disks, spares: Spares::Always, ..PRODUCTION }.start();
        let before = volumes(&world);
        world.cordon("node-of-x-a-0");
        world.edit(|spec| spec.image.tag = Some("1.1".to_owned()));
        run(&mut world, 180);
        assert_eq!((reason(&world), volumes(&world)), (expected, before));
        assert_eq!(world.servers.synced(world.now).len(), 3);
    }
}

mod properties {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    use super::*;

    #[derive(Clone, Debug)]
    enum Action {
        Cordon(Index),
        Drain(Index),
        Uncordon(Index),
        Wait(i64),
        Image(&'static str),
        Voters(i32),
    }

    fn action() -> impl Strategy<Value = Action> {
        prop_oneof![
            2 => any::<Index>().prop_map(Action::Cordon),
            3 => any::<Index>().prop_map(Action::Drain),
            1 => any::<Index>().prop_map(Action::Uncordon),
            4 => (5..90_i64).prop_map(Action::Wait),
            1 => (90..700_i64).prop_map(Action::Wait),
            2 => select(&["1.0", "1.1", "bad"][..]).prop_map(Action::Image),
            1 => select(&[3, 5][..]).prop_map(Action::Voters),
        ]
    }

    fn setup() -> impl Strategy<Value = Setup> {
        let disks = select(&[Disks::Local, Disks::HandMade, Disks::Zonal][..]);
        let mostly = || prop::bool::weighted(0.8);
        (select(&[3, 5][..]), mostly(), disks, mostly(), mostly()).prop_map(
            |(voters, has_zones, disks, replaces_lost, replaces_drained)| Setup {
                voters,
                has_zones,
                disks,
                replaces_lost,
                replaces_drained,
                ..PRODUCTION
            },
        )
    }

    fn apply(world: &mut World, action: &Action) {
        let nodes = Vec::from_iter(world.nodes.machines.keys().cloned());
        match action {
            Action::Cordon(node) => world.cordon(node.get::<String>(&nodes)),
            Action::Drain(node) => drain(world, node.get::<String>(&nodes)),
            Action::Uncordon(node) => {
                world.nodes.set_state(node.get::<String>(&nodes), NodeState::Ready);
            }
            Action::Wait(seconds) => run(world, *seconds),
            Action::Image(tag) => world.edit(|spec| spec.image.tag = Some((*tag).to_owned())),
            Action::Voters(voters) => world.edit(|spec| spec.replicas = *voters),
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

        #[test]
        fn cordoned_pool_empties_if_another_has_room(
            voters in select(&[3, 5][..]),
            has_zones in any::<bool>(),
            (blue, green) in (1..=5_usize, 1..=4_usize),
            quota in select(&[Quota::Nothing, Quota::Claims, Quota::Pods, Quota::Jobs][..]),
            order in Just(vec![0, 1, 2, 3, 4]).prop_shuffle(),
        ) {
            let mut world = Setup { has_zones, ..sharing(voters, blue) }.start();
            world.nodes.quota = quota;
            let zones: &[&str] = if has_zones { &["a", "b", "c"] } else { &[""] };
            let mut expected = 0;
            for zone in zones {
                (0..green).for_each(|_| _ = world.nodes.add_spare(zone));
                let pods = world.pods.keys().filter(|pod| pod.starts_with(&format!("x-{zone}")));
                expected += pods.count().min(green);
            }
            let used = empty_pool(&mut world, &order).map(|used| used.len());
            prop_assert_eq!(used, Some(expected), "{:?}", world.condition("Ready"));
        }

        #[test]
        fn ordinary_actions_keep_the_data_and_can_be_undone(
            setup in setup(),
            has_spare_nodes in any::<bool>(),
            actions in prop::collection::vec(action(), 1..14),
        ) {
            let mut world = setup.start();
            let spec = world.cluster.spec.clone();
            for zone in ["a", "b", "c"].into_iter().filter(|_| has_spare_nodes) {
                world.nodes.add_spare(if setup.has_zones { zone } else { "" });
            }
            actions.iter().for_each(|action| apply(&mut world, action));
            world.nodes.return_all();
            world.edit(|edited| *edited = spec);
            prop_assert!(becomes_ready(&mut world), "{:?}", world.condition("Ready"));
        }
    }
}
