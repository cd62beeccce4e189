//! Commands do not wait for a hung server while another one answers.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::setup::{Store, count, standalone};
use crate::command::run;
use crate::server::Server;

/// Far below the timeouts of these tests, which are 20 s for a handshake and 2 minutes otherwise.
const PROMPT: Duration = Duration::from_secs(15);

/// Another address of a server. It hangs after it has passed on a number of response bytes.
struct Relay {
    address: String,
    /// The bytes that are left.
    budget: Arc<AtomicUsize>,
}

impl Relay {
    /// With `is_balancer`, only one connection hangs, as behind a load balancer.
    fn start(server: &Server, bytes: usize, is_balancer: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("the port is bound").to_string();
        let (target, budget) = (server.address.clone(), Arc::new(AtomicUsize::new(bytes)));
        let shared = Arc::clone(&budget);
        std::thread::spawn(move || {
            for (number, client) in listener.incoming().flatten().enumerate() {
                let Ok(server) = TcpStream::connect(&target) else { return };
                let has_hung = number > 0 && shared.load(Ordering::SeqCst) == 0;
                let unlimited = (is_balancer && has_hung).then(|| Arc::new(usize::MAX.into()));
                let budget = unlimited.unwrap_or_else(|| Arc::clone(&shared));
                std::thread::spawn(move || relay(&client, &server, &budget));
            }
        });
        Self { address, budget }
    }
}

fn relay(mut client: &TcpStream, mut server: &TcpStream, budget: &AtomicUsize) {
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let _ = std::io::copy(&mut client, &mut server);
            server.shutdown(Shutdown::Both)
        });
        let mut buffer = [0; 1024];
        while let Ok(bytes @ 1..) = server.read(&mut buffer) {
            let spend = |left: usize| Some(left.saturating_sub(bytes));
            if budget.fetch_update(Ordering::SeqCst, Ordering::SeqCst, spend) < Ok(bytes) {
                return;
            }
            let _ = client.write_all(&buffer[..bytes]);
        }
        let _ = client.shutdown(Shutdown::Both);
    });
}

#[test]
fn commands_leave_a_server_that_hangs_before_or_during_a_response() {
    let data = "x".repeat(100_000);
    let check = |server: &Server, bytes, is_balancer, is_backup| {
        let relay = Relay::start(server, bytes, is_balancer).address;
        let all = if is_balancer { relay } else { format!("{relay},{}", server.address) };
        let (store, started) = (Store::new(), Instant::now());
        if is_backup {
            store.create(server, &["--server", &all]).success();
        } else {
            let mut get = server.command(&["get", "/large", "--server", &all]);
            assert!(run(&mut get, b"").success() == data);
        }
        assert!(started.elapsed() < PROMPT, "{bytes} bytes, {all}, backup: {is_backup}");
        assert!(!is_backup || store.restored(&["--to", "latest"]) == ["/large"]);
    };
    let cases = [(0, false), (0, true), (50_000, false), (50_000, true)];
    // A server sends at most two snapshots at once, so the backups cannot share one.
    let servers = cases.map(|_| standalone(""));
    std::thread::scope(|scope| {
        for (server, (bytes, is_balancer)) in servers.iter().zip(cases) {
            server.run(&["create", "/large", &data]).success();
            scope.spawn(move || check(server, bytes, is_balancer, false));
            scope.spawn(move || check(server, bytes, is_balancer, true));
        }
    });
}

#[test]
fn archiver_leaves_a_server_that_hangs() {
    let (server, store) = (standalone(""), Store::new());
    let [first, second] = [usize::MAX, 0].map(|bytes| Relay::start(&server, bytes, false));
    let both = format!("--server={},{}", first.address, second.address);
    let archiver = store.archiver(&server, &["--interval=50ms", &both]);
    archiver.catch_up();
    first.budget.store(0, Ordering::SeqCst);
    second.budget.store(usize::MAX, Ordering::SeqCst);
    let started = Instant::now();
    server.run(&["create", "/after"]).success();
    assert_eq!(count(&archiver.catch_up(), "ranges"), 1);
    assert!(started.elapsed() < PROMPT, "{}", archiver.log());
    assert_eq!(store.restored(&["--to", "latest"]), ["/after"]);
}
