//! Polls the dynamic configuration file for a new member list or directive.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::config::Config;

/// How often the file is read. A change takes effect after two equal reads, so that a file that an
/// editor is still writing does not count. Clients wait for two changes during a promotion.
const POLL_EVERY: Duration = Duration::from_millis(25);

/// Waits until the file gives a configuration that `is_wanted` accepts, and returns it. Only the
/// members and the directives differ from `old`.
pub(super) async fn wait_for(
    old: &Config,
    environment: &BTreeMap<String, String>,
    is_wanted: impl Fn(&Config) -> bool,
) -> Config {
    let (mut previous, mut loaded) = (None, None);
    loop {
        sleep(POLL_EVERY).await;
        let path = old.members_file().to_owned();
        let content = spawn_blocking(move || tls::small_file::read(path).ok()).await.ok();
        let is_stable = std::mem::replace(&mut previous, content) == previous;
        if !is_stable || loaded == previous {
            continue;
        }
        loaded.clone_from(&previous);
        match old.reload_members(environment) {
            Ok(new) if is_wanted(&new) => return new,
            Ok(_) => {}
            Err(error) => tracing::warn!("ignoring the changed member list: {error}"),
        }
    }
}
