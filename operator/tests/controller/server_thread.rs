//! A real server in a thread of the test's process. Cargo does not build another package's binary
//! for a test.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread::JoinHandle;

use tokio::sync::oneshot;
use zab_server::config::Config;

/// Dropping this stops the server without a graceful shutdown, as a node failure does.
pub(crate) struct ServerThread(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl ServerThread {
    pub(crate) fn start(zoo_cfg: &Path, environment: BTreeMap<String, String>) -> Self {
        let config = Config::load(zoo_cfg, &environment).unwrap();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            tokio::task::LocalSet::new().block_on(&runtime.unwrap(), async {
                tokio::select! {
                    ended = zab_server::server::run(config, environment) => ended.unwrap(),
                    _ = stopped => {}
                }
            });
        });
        Self(Some((stop, thread)))
    }

    /// Stops the server, and checks that it was still running.
    pub(crate) fn kill(mut self) {
        let (stop, thread) = self.0.take().unwrap();
        stop.send(()).unwrap();
        thread.join().unwrap();
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            // Both fail only if the server has ended, and has printed its reason.
            let _ = stop.send(());
            let _ = thread.join();
        }
    }
}
