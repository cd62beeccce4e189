//! In a random mix of operations, the client that causes most of a column must be first.

use std::cell::Cell;
use std::time::Duration;

use client::{Client, CreateMode, Watch};
use futures::future::join_all;
use jute::OpCode;
use jute::event::AddWatchMode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::ReadRequest;
use testkit::Random;

use super::{Application, OPEN, connect, create, create_op, delete_op, set_op};
use crate::server::Server;

const LARGE: &[u8] = &[0; 10_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Read,
    Write,
    Lock,
    WriteLarge,
    ReadLarge,
    Fail,
    Watch,
    Ephemeral,
    Grow,
}

/// Each column, the actions that can fill it, and how many of them outweigh all other clients.
const COLUMNS: [(&str, &[Action], usize); 7] = [
    ("requests", &[Action::Read, Action::Write, Action::Lock], 1200),
    ("in", &[Action::WriteLarge], 20),
    ("out", &[Action::ReadLarge], 25),
    ("errors", &[Action::Fail], 12),
    ("watches", &[Action::Watch], 12),
    ("ephemerals", &[Action::Ephemeral], 12),
    ("growth", &[Action::Grow], 24),
];

/// An action, how often a client takes it in each round, and whether it does so in one multi.
type Step = (Action, usize, bool);

/// Returns the steps of three ordinary clients, and those of the culprit last.
fn plan(random: &mut Random, actions: &[Action], count: usize) -> Vec<Vec<Step>> {
    use Action::{Ephemeral, Fail, Grow, Lock, Read, ReadLarge, Watch, Write, WriteLarge};
    let common = [(Read, 100), (Write, 20), (Lock, 20)];
    let rare = [WriteLarge, ReadLarge, Fail, Watch, Ephemeral, Grow].map(|it| (it, 1));
    let mut step = |(action, most): &(Action, u64)| {
        (*action, random.below(most + 1) as usize, random.one_in(2))
    };
    let mut plan =
        Vec::from_iter((0..4).map(|_| Vec::from_iter(common.iter().chain(&rare).map(&mut step))));
    plan[3].push((random.pick(actions), count, random.one_in(2)));
    plan
}

/// All clients work in the same subtree, so that only the operations tell them apart.
async fn take(client: &Client, (action, count, is_multi): Step, names: &Cell<u64>) {
    let name = |_| format!("/app/{}", names.replace(names.get() + 1));
    let paths = Vec::from_iter((0..count).map(name));
    let read =
        |path: &'static str| MultiOp::GetData(ReadRequest { path: path.into(), watch: false });
    let mut ops = Vec::new();
    for path in &paths {
        match action {
            Action::Read => ops.push(read("/app")),
            Action::ReadLarge => ops.push(read("/large")),
            Action::Write => ops.push(set_op("/app", b"")),
            Action::WriteLarge => ops.push(set_op("/large", LARGE)),
            Action::Lock => ops.extend([create_op(path, CreateMode::Persistent), delete_op(path)]),
            Action::Grow => ops.push(create_op(path, CreateMode::Persistent)),
            Action::Ephemeral => ops.push(create_op(path, CreateMode::Ephemeral)),
            Action::Fail if is_multi => {
                drop(client.multi(vec![set_op("/app", b""), delete_op(path)]).await)
            }
            Action::Fail => drop(client.get_data(path, Watch::No).await.unwrap_err()),
            Action::Watch => client.add_watch(path, AddWatchMode::Persistent).await.unwrap(),
        }
    }
    let is_read = matches!(action, Action::Read | Action::ReadLarge);
    let answers =
        match is_multi {
            true => vec![client.start(
                if is_read { OpCode::MultiRead } else { OpCode::Multi },
                &MultiRequest { ops },
            )],
            false => Vec::from_iter(ops.iter().map(|op| match op {
                MultiOp::GetData(request) => client.start(op.op(), request),
                MultiOp::SetData(request) => client.start(op.op(), request),
                MultiOp::Create(request) => client.start(op.op(), request),
                MultiOp::Delete(request) => client.start(op.op(), request),
                other => unreachable!("no action has {other:?}"),
            })),
        };
    join_all(answers).await.into_iter().for_each(|answer| drop(answer.unwrap()));
}

fn check(seed: u64) {
    let (column, actions, count) = COLUMNS[seed as usize % COLUMNS.len()];
    let plan = plan(&mut Random::new(seed), actions, count);
    let described = format!("seed {seed}: {plan:?}");
    let server = Server::start(OPEN);
    let (address, (ready, is_ready)) = (server.address.clone(), std::sync::mpsc::channel());
    // One thread takes all steps, so their proportions hold on a slow machine too.
    let application = Application::start(async move |is_running| {
        let mut clients = Vec::new();
        for user in ["a", "b", "c", "culprit"] {
            clients.push(connect(&address, user).await);
        }
        create(&clients[0], "/app", CreateMode::Persistent).await;
        create(&clients[0], "/large", CreateMode::Persistent).await;
        clients[0].set_data("/large", LARGE, -1).await.unwrap();
        let names = Cell::new(0);
        while is_running() {
            for (client, steps) in clients.iter().zip(&plan) {
                for step in steps {
                    take(client, *step, &names).await;
                }
            }
            ready.send(()).unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    assert_eq!(is_ready.iter().take(3).count(), 3, "{described}");
    let rows = server.run(&["top", "--json", "--sort", column]).json();
    assert_eq!(rows[0]["user"], "digest:culprit", "{column}, {described}: {rows:?}");
    drop(application);
}

/// `SEEDS=70` runs more mixes than one for each column.
#[test]
fn top_names_the_client_that_causes_most_of_a_column() {
    let count = std::env::var("SEEDS").map_or(COLUMNS.len() as u64, |it| it.parse().unwrap());
    for seeds in Vec::from_iter(0..count).chunks(COLUMNS.len()) {
        std::thread::scope(|scope| {
            seeds.iter().for_each(|seed| drop(scope.spawn(|| check(*seed))))
        });
    }
}
