//! A tree that outgrows the memory of zab-server.

use std::ops::Range;

use e2e::abuse::abusive_client::{Request, create, request};
use e2e::local::process::peak_mib;
use e2e::local::server::{Kind, Server, TIMEOUT};
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use jute::data::CreateMode;
use jute::request::{DeleteRequest, ReadRequest};
use jute::{ErrorCode, OpCode};

use super::connection::{Connection, Options};

const MEMORY_MIB: u64 = 128;

const REFUSED_METRIC: &str = "zab_memory_writes_refused_total";

fn for_each(numbers: Range<usize>, request: impl Fn(&str) -> Request) -> Vec<Request> {
    numbers.map(|number| request(&format!("/{number}"))).collect()
}

/// Creates znodes until the server refuses one. Returns the numbers of successes and of refusals.
async fn fill(client: &mut Connection, value: &[u8]) -> (usize, usize) {
    let (mut created, mut refused) = (0, 0);
    while refused == 0 {
        assert!(created * value.len() < (MEMORY_MIB as usize) << 20, "no write was refused");
        let numbers = created..created + 500;
        client.send(&for_each(numbers.clone(), |it| create(it, value, CreateMode::Persistent)));
        for _ in numbers {
            match client.response().await.header.err {
                0 => created += 1,
                code if code == ErrorCode::QuotaExceeded.code() => refused += 1,
                code => panic!("a create failed with {code}"),
            }
        }
    }
    (created, refused)
}

async fn outgrow_memory(name: &str, value: &[u8], znodes_min: usize) {
    let scratch = Scratch::new(name).unwrap();
    let lines = format!("tickTime=2000\nzab.memoryBytes={}\n", MEMORY_MIB << 20);
    let start = || Server::serve_standalone(Kind::Zab, scratch.path(), &lines).unwrap();
    let check_memory = |server: &Server| {
        let peak = peak_mib(server.process_id()).unwrap();
        assert!(peak <= MEMORY_MIB, "the server used {peak} MiB");
    };
    let mut server = start();
    let mut client = Connection::open(server.client_address(), Options::default()).await;
    let (created, refused) = fill(&mut client, value).await;
    assert!(created >= znodes_min, "only {created} znodes fit");
    let has_counted = || {
        let metrics = server.http_get("/metrics")?.1;
        Ok(metrics.contains(&format!("\n{REFUSED_METRIC} {refused}\n")).then_some(()))
    };
    wait_for(TIMEOUT, "the refusals are counted", has_counted).unwrap();
    check_memory(&server);

    server.kill().unwrap();
    let server = start();
    let mut client = Connection::open(server.client_address(), Options::default()).await;
    let read =
        |path: &str| request(OpCode::GetData, &ReadRequest { path: path.into(), watch: false });
    client.expect_all(&for_each(0..100, read), 0).await;
    let too_large = create("/large", &vec![7; 1_000_000], CreateMode::PersistentSequential);
    client.send(&vec![too_large; 4]);
    let mut last = 0;
    for _ in 0..4 {
        last = client.response().await.header.err;
    }
    assert_eq!(last, ErrorCode::QuotaExceeded.code(), "the tree is still full");
    let delete =
        |path: &str| request(OpCode::Delete, &DeleteRequest { path: path.into(), version: 0 });
    client.expect_all(&for_each(0..created / 10, delete), 0).await;
    client.call(create("/again", value, CreateMode::Persistent)).await;
    check_memory(&server);
}

#[tokio::test]
async fn tree_of_large_znodes_stops_growing_within_the_memory() {
    outgrow_memory("limits-large-znodes", &[7; 10_000], 5500).await;
}

#[tokio::test]
async fn tree_of_small_znodes_stops_growing_within_the_memory() {
    outgrow_memory("limits-small-znodes", &[7; 100], 120_000).await;
}
