//! `zab proxy` as a process, which a test can stop with a signal or take from another release.

use std::net::SocketAddr;

use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind;
use e2e::scratch::free_port;
use testkit::process::{Process, command};

/// Prepares three servers with the default timing, whose links can be cut.
pub(crate) fn prepare_ensemble(name: &str, kinds: [Kind; 3], lines: &str) -> Ensemble {
    let mut ensemble = Ensemble::with_links(name, &kinds).unwrap();
    for (key, value) in [("tickTime", "2000"), ("initLimit", "10"), ("syncLimit", "5")] {
        ensemble.set(&[1, 2, 3], key, value);
    }
    (1..=3).for_each(|id| ensemble.add_lines(id, lines));
    ensemble
}

/// Starts `zab proxy`, with its log in the ensemble's directory. Returns the process and the
/// address for clients.
pub(crate) fn start_proxy(ensemble: &Ensemble, servers: &str) -> (Process, SocketAddr) {
    let mut zab = command(e2e::zab_binary());
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    zab.args(["proxy", "--server", servers, "--listen", &address.to_string()]);
    let log = ensemble.directory().join(format!("proxy-{}.log", address.port()));
    let process = Process::start(zab, &log).unwrap();
    process.wait_for_line(&["the proxy is listening"]).unwrap();
    (process, address)
}
