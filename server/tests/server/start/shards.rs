//! Tests that many shards multiply neither the costs nor the limits of a server. Each test prints
//! its figures, and `SHARDS=n` repeats it with another number of shards.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use jute::data::Stat;
use jute::keeper::{KeeperRead, KeeperReads};
use jute::request::{AddWatchRequest, ReadRequest, SetDataRequest, SetWatches, xid};
use jute::{Decode as _, Encode, OpCode};
use testkit::frames;
use testkit::process;
use testkit::raw_client::RawClient;

use super::harness::http_get;
use crate::server::Server;

fn shards_or(default: usize) -> usize {
    std::env::var("SHARDS").map_or(default, |count| count.parse().unwrap())
}

/// Starts a standalone server that may open 1,024 files.
fn start(shards: usize, memory_mib: u64, lines: &str) -> Server {
    let lines = format!(
        "maxClientCnxns=0\nmaxSessionTimeout=600000\n4lw.commands.whitelist=*\n\
         zab.ioShards={shards}\nzab.memoryBytes={}\n{lines}",
        memory_mib << 20
    );
    let mut command = process::command("sh");
    command.args(["-c", "ulimit -n 1024; exec \"$0\" \"$1\"", env!("CARGO_BIN_EXE_zab-server")]);
    Server::start_with(command, &lines)
}

#[track_caller]
fn assert_peak_below(server: &Server, limit_mib: u64) {
    let peak_mib = process::peak_mib(server.process.id()).unwrap();
    println!("peak: {peak_mib} MiB");
    assert!(peak_mib < limit_mib);
}

/// Returns how often the threads whose names start with `prefix` have gone to sleep.
fn sleeps(server: &Server, prefix: &str) -> u64 {
    let threads = fs::read_dir(format!("/proc/{}/task", server.process.id())).unwrap();
    let counts = threads.filter_map(|thread| {
        let status = fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
        let rest = status.strip_prefix("Name:\t")?.strip_prefix(prefix)?;
        let count = rest.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?;
        count.trim().parse::<u64>().ok()
    });
    counts.sum()
}

fn try_connect(server: &Server) -> Option<RawClient> {
    RawClient::connect(server.address(), 600_000).ok()
}

/// Opens sessions, which go to the shards in the order of their ids.
fn connect(server: &Server, count: usize) -> Vec<RawClient> {
    (0..count).map(|_| try_connect(server).unwrap()).collect()
}

#[track_caller]
fn call(client: &mut RawClient, op: OpCode, body: &impl Encode) -> Bytes {
    client.call(op, body).unwrap().expect_ok(|| format!("{op:?}")).unwrap()
}

fn write(client: &mut RawClient, path: &str, data: &[u8]) {
    let request = SetDataRequest { path: path.into(), data: Some(data), version: -1 };
    call(client, OpCode::SetData, &request);
}

/// Makes each client watch the same `count` missing znodes.
fn watch(clients: &mut [RawClient], count: usize) {
    let paths = Vec::from_iter((0..count).map(|number| format!("/{number:080}")));
    for paths in paths.chunks(5000) {
        let (exist, none) = (Some(paths.iter().map(Into::into).collect()), Some(Vec::new()));
        let request = SetWatches { relative_zxid: 0, data: none.clone(), exist, child: none };
        clients.iter_mut().for_each(|client| drop(call(client, OpCode::SetWatches, &request)));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn write_wakes_only_the_shard_of_its_client() {
    const WRITES: u64 = 300;
    let shards = shards_or(15);
    let server = start(shards, 1024, "");
    let mut clients = connect(&server, shards);
    watch(&mut clients, 1);
    let count = || ["", "shard"].map(|prefix| sleeps(&server, prefix));
    for (shard, writer) in (0..2).zip(&mut clients) {
        let (start, before) = (Instant::now(), count());
        (0..WRITES).for_each(|_| write(writer, "/", b""));
        let (all, of_shards) = (count()[0] - before[0], count()[1] - before[1]);
        println!("{WRITES} writes on shard {shard}: {all} wake-ups, {of_shards} of shards");
        // Timers wake each shard about 8 times per second.
        let by_timers = shards as u64 * 16 * (start.elapsed().as_secs() + 1);
        assert!(of_shards < by_timers + shard * 4 * WRITES);
    }
    // The peak would include the pages of the binary, whose number varies by tens of MiB.
    let status = fs::read_to_string(format!("/proc/{}/status", server.process.id())).unwrap();
    let allocated = status.split_whitespace().skip_while(|word| *word != "RssAnon:").nth(1);
    let allocated_mib = allocated.unwrap().parse::<usize>().unwrap() / 1024;
    println!("allocated: {allocated_mib} MiB");
    assert!(allocated_mib < 32 + 2 * shards);
}

/// Without a wake-up, each event would wait 125 ms on average for the shard's next timer.
#[test]
fn event_reaches_a_sleeping_shard_at_once() {
    let server = start(2, 1024, "");
    let mut clients = connect(&server, 2);
    let waits = (0..21).map(|_| {
        call(&mut clients[1], OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
        write(&mut clients[0], "/", b"");
        let start = Instant::now();
        clients[1].receive_event().unwrap();
        start.elapsed()
    });
    let mut waits = Vec::from_iter(waits);
    waits.sort();
    assert!(waits[10] < Duration::from_millis(60), "{waits:?}");
}

#[test]
fn every_shard_sends_each_event_once_and_before_the_data() {
    let server = start(shards_or(4), 1024, "");
    let (mut readers, mut writer, is_done) =
        (connect(&server, 4), try_connect(&server).unwrap(), &AtomicBool::new(false));
    let read = |reader: &mut RawClient| {
        let (mut events, mut zxid) = (0, 0);
        while !is_done.load(Ordering::Relaxed) {
            reader.send(OpCode::Exists, &ReadRequest { path: "/".into(), watch: false }).unwrap();
            let stat = loop {
                let reply = reader.receive_reply().unwrap().unwrap();
                match reply.xid {
                    xid::NOTIFICATION => events += 1,
                    _ => break Stat::decode_all(&reply.body).unwrap(),
                }
            };
            assert_eq!(stat.version, events);
            assert!(std::mem::replace(&mut zxid, stat.mzxid) <= stat.mzxid);
        }
    };
    std::thread::scope(|scope| {
        for reader in &mut readers {
            call(reader, OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 0 });
            scope.spawn(|| read(reader));
        }
        // Most writes fail, so they wake only a shard whose reader waits for them.
        let writes = (0..10_000).map(|number| {
            let path = if number % 100 == 0 { "/" } else { "/missing" };
            SetDataRequest { path: path.into(), data: None, version: -1 }.to_bytes()
        });
        let written = writer.call_all(OpCode::SetData, writes, |_, _| Ok(()));
        is_done.store(true, Ordering::Relaxed);
        written.unwrap();
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn leaked_connections_leave_descriptors_for_the_server() {
    zab_server::runtime::descriptors::raise_open_files_max();
    let server = start(shards_or(63), 1024, "localSessionsEnabled=true\n");
    let mut leaked = Vec::from_iter(std::iter::from_fn(|| try_connect(&server)));
    let open = fs::read_dir(format!("/proc/{}/fd", server.process.id())).unwrap().count();
    println!("{} clients, {open} descriptors", leaked.len());
    // A kernel without scheduler statistics saves one descriptor for each shard.
    assert!((680..800).contains(&open));
    // These writes need new log files.
    (0..4).for_each(|_| write(&mut leaked[0], "/", &vec![0; 900_000]));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn top_samples_the_watches_of_the_whole_server() {
    let server = start(shards_or(63), 256, "");
    let mut clients = connect(&server, 63);
    watch(&mut clients, 1000);
    let response = http_get(&server.address().to_string(), api::top::TOP_PATH).unwrap();
    let body = &response[response.find('{').unwrap()..=response.rfind('}').unwrap()];
    let mut samples = serde_json::from_str::<api::top::Report>(body).unwrap().samples;
    assert_peak_below(&server, 256);
    samples.retain(|sample| sample.kind == api::top::Kind::Watch);
    let estimate: u32 = samples.iter().map(|sample| sample.count).sum();
    assert!(samples.len() <= 2048 && estimate.abs_diff(63_000) < 31, "{estimate}");
}

#[test]
#[ignore = "sets 1.3 million watches; the stage abuse runs it"]
fn clients_that_watch_the_same_paths_stay_connected() {
    let server = start(shards_or(15), 256, "");
    let mut clients = connect(&server, 64);
    watch(&mut clients, 20_000);
    clients.iter_mut().for_each(|client| write(client, "/", b""));
    assert_peak_below(&server, 256);
}

/// Sends 16 multi reads at once, each for `count` times `path`.
fn read_at_once(path: &str, count: usize) {
    let server = start(shards_or(15), 512, "zab.keeperExtensions=true\n");
    let (mut clients, mut frame) = (connect(&server, 16), BytesMut::new());
    // A response has a copy of a value of this size.
    write(&mut clients[0], "/", &[0; 900]);
    let reads = Vec::from_iter((0..count).map(|_| KeeperRead::new(OpCode::GetData, path.into())));
    frames::push_request(9, OpCode::MultiRead, &KeeperReads(&reads), &mut frame);
    std::thread::scope(|scope| {
        for client in &mut clients {
            // ClickHouse reads this znode, and may then exceed `jute.maxbuffer`.
            let flags = ReadRequest { path: "/keeper/feature_flags".into(), watch: false };
            call(client, OpCode::GetData, &flags);
            scope.spawn(|| {
                client.send_bytes(&frame);
                assert_eq!(client.receive(9).unwrap().err, 0);
            });
        }
    });
    assert_peak_below(&server, 512);
}

#[test]
#[ignore = "sends 480 MB; the stage abuse runs it"]
fn requests_of_30_megabytes_share_the_memory() {
    read_at_once(&format!("/{:0999}", 0), 30_000);
}

#[test]
#[ignore = "receives 480 MB; the stage abuse runs it"]
fn responses_of_30_megabytes_share_the_memory() {
    read_at_once("/", 30_000);
}
