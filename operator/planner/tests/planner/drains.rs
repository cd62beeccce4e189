//! Tests cordons and drains, for each kind of volume and each supply of nodes.

use serde_json::json;

use crate::world::World;
use crate::world::nodes::{Disks, NodeState, Quota, Spares};

/// The cluster, and the spec with which the ensemble starts.
#[derive(Clone, Copy, Debug)]
struct Setup {
    voters: i32,
    has_zones: bool,
    disks: Disks,
    spares: Spares,
    replaces_lost: bool,
    replaces_drained: bool,
}

const PRODUCTION: Setup = Setup {
    voters: 3,
    has_zones: true,
    disks: Disks::Local,
    spares: Spares::Never,
    replaces_lost: true,
    replaces_drained: true,
};

impl Setup {
    fn start(self) -> World {
        let mut world = World::new(json!({
            "replicas": self.voters,
            // Five voters cover separate log volumes.
            "storage": { "log": (self.voters == 5).then(|| json!({ "size": "2Gi" })) },
            "replaceLostVolumesAfterSeconds": self.replaces_lost.then_some(30),
            "replaceDrainedVolumes": self.replaces_drained,
        }));
        world.set_zones(if self.has_zones { &["a", "b", "c"] } else { &[] });
        (world.nodes.disks, world.nodes.spares) = (self.disks, self.spares);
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
