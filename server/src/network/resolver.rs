//! Resolves host names, so that a slow or failing DNS does not stop an election.
//!
//! - Every use of a name starts a lookup, unless one is running. A lookup runs to its end even if
//!   its caller gives up, and the next caller gets the result.
//! - A name keeps its last good addresses while its lookups fail or are slow.
//! - Each lookup has a detached thread. The runtime waits for its blocking pool when it shuts down,
//!   so a lookup there would delay the exit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use membership::HostPort;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// How long after the start of a lookup callers fall back to the last good addresses. A healthy DNS
/// answers well within this time.
const FALLBACK_AFTER: Duration = Duration::from_millis(100);

/// How often a name is looked up again while its address does not answer. A restarted pod gets a
/// new address, and a connection to the old one would wait for its whole timeout.
const RECHECK_EVERY: Duration = Duration::from_millis(500);

/// Names that are remembered. Joiners choose their own names, so the table needs a bound.
const NAMES_MAX: usize = 1024;

/// The texts of `EAI_NONAME` and `EAI_NODATA` in glibc, musl and macOS. The standard library does
/// not return the code.
const MISSING_NAME_ERRORS: [&str; 5] = [
    "Name or service not known",
    "No address associated with hostname",
    "Name does not resolve",
    "Name has no usable address",
    "nodename nor servname provided",
];

static SYSTEM: LazyLock<Resolver> =
    LazyLock::new(|| Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));

/// Returns the process-wide resolver, which uses the operating system's lookup.
#[must_use]
pub fn system() -> &'static Resolver {
    &SYSTEM
}

/// A blocking lookup of one host name. It returns socket addresses with port 0, because an `IpAddr`
/// would lose the scope of a link-local IPv6 address.
type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// A table of names and their last good addresses. Cheap to clone.
#[derive(Clone)]
pub struct Resolver {
    lookup: Arc<Lookup>,
    names: Arc<Mutex<BTreeMap<String, Name>>>,
}

struct Name {
    state: watch::Sender<State>,
    /// The ports that the name was used with.
    ports: BTreeSet<u16>,
    last_used: Instant,
}

#[derive(Default)]
struct State {
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// The error of the last lookup, if it failed.
    error: Option<String>,
    /// When the running lookup started.
    running_since: Option<Instant>,
}

impl Resolver {
    fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self { lookup: Arc::new(lookup), names: Arc::default() }
    }

    /// Returns the addresses of a name: the new ones if the lookup is quick, otherwise the last
    /// good ones. Waits for the lookup to finish only if the name has no address yet.
    ///
    /// # Errors
    /// If the lookup fails and the name has no last good address.
    pub async fn resolve(&self, name: &HostPort) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = name.host.parse() {
            return Ok(vec![SocketAddr::new(ip, name.port)]);
        }
        let mut state = self.start(name);
        let fallback_at = {
            let state = state.borrow();
            let since = state.running_since.filter(|_| !state.addresses.is_empty());
            since.map(|since| since + FALLBACK_AFTER)
        };
        match fallback_at {
            Some(deadline) => drop(timeout_at(deadline, finished(&mut state)).await),
            None => finished(&mut state).await,
        }
        let state = state.borrow();
        if state.addresses.is_empty() {
            let reason = state.error.as_deref().unwrap_or("the name has no address");
            return Err(io::Error::new(io::ErrorKind::NotFound, reason));
        }
        let mut addresses = state.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(name.port));
        Ok(addresses)
    }

    /// Starts a lookup and does not wait for it.
    pub fn refresh(&self, name: &HostPort) {
        if name.host.parse::<IpAddr>().is_err() {
            self.start(name);
        }
    }

    /// Whether the last lookup of a name failed. Its last good addresses may then belong to another
    /// host by now.
    #[must_use]
    pub fn is_failing(&self, name: &HostPort) -> bool {
        self.names.lock().get(&name.host).is_some_and(|it| it.state.borrow().error.is_some())
    }

    /// Whether `ip` is one of the last good addresses of a name.
    #[must_use]
    pub fn has_address(&self, name: &HostPort, ip: IpAddr) -> bool {
        let has = |it: &Name| it.state.borrow().addresses.iter().any(|it| it.ip() == ip);
        self.names.lock().get(&name.host).is_some_and(has)
    }

    /// Whether the last lookup found that a name does not exist, as opposed to getting no answer.
    #[must_use]
    pub fn is_missing(&self, name: &HostPort) -> bool {
        let error =
            self.names.lock().get(&name.host).and_then(|it| it.state.borrow().error.clone());
        error.is_some_and(|error| MISSING_NAME_ERRORS.iter().any(|it| error.contains(it)))
    }

    /// Repeats the lookup of a name until the name has none of the `old` addresses any more.
    pub async fn moved(&self, name: &HostPort, old: &[SocketAddr]) {
        let is_old = |address: &SocketAddr| old.iter().any(|it| it.ip() == address.ip());
        loop {
            sleep(RECHECK_EVERY).await;
            if self.resolve(name).await.is_ok_and(|found| !found.iter().any(is_old)) {
                return;
            }
        }
    }

    /// Starts a lookup unless one is running.
    fn start(&self, name: &HostPort) -> watch::Receiver<State> {
        let now = Instant::now();
        let mut names = self.names.lock();
        if !names.contains_key(&name.host) {
            evict_if_full(&mut names);
        }
        let entry = names.entry(name.host.clone()).or_insert_with(|| Name {
            state: watch::Sender::default(),
            ports: BTreeSet::new(),
            last_used: now,
        });
        entry.last_used = now;
        entry.ports.insert(name.port);
        if entry.state.borrow().running_since.is_none() {
            let (resolver, host) = (self.clone(), name.host.clone());
            let thread = std::thread::Builder::new().name("lookup".to_owned());
            // The thread cannot record its result before this function releases the lock.
            let started = thread.spawn(move || resolver.record(&host, (resolver.lookup)(&host)));
            entry.state.send_modify(|state| match started {
                Ok(_) => state.running_since = Some(now),
                Err(error) => state.error = Some(format!("failed to start a lookup: {error}")),
            });
        }
        entry.state.subscribe()
    }

    /// Stores the result of a lookup and wakes the callers that wait for it.
    fn record(&self, host: &str, result: io::Result<Vec<SocketAddr>>) {
        let names = self.names.lock();
        let Some(name) = names.get(host) else { return };
        let had_addresses = !name.state.borrow().addresses.is_empty();
        let was_failing = name.state.borrow().error.is_some();
        if let Ok(found) = &result {
            // Kubernetes gives the address of a deleted pod to a new one. Two servers cannot share
            // an address and a port, so the name that no longer resolves loses the address.
            for other in names.values().filter(|it| !it.ports.is_disjoint(&name.ports)) {
                if !std::ptr::eq(other, name) && other.state.borrow().error.is_some() {
                    other.state.send_modify(|it| it.addresses.retain(|old| !found.contains(old)));
                }
            }
        }
        name.state.send_modify(|state| {
            state.running_since = None;
            state.error = result.as_ref().err().map(io::Error::to_string);
            if let Ok(found) = &result {
                state.addresses.clone_from(found);
            }
        });
        drop(names);
        match result {
            Err(error) if had_addresses && !was_failing => {
                tracing::warn!(host, %error, "failed to resolve a host name; using its last known address");
            }
            Ok(_) if had_addresses && was_failing => {
                tracing::info!(host, "host name resolves again")
            }
            _ => {}
        }
    }
}

async fn finished(state: &mut watch::Receiver<State>) {
    // An error means that the name was evicted, which happens only after its lookup has finished.
    drop(state.wait_for(|state| state.running_since.is_none()).await);
}

/// Evicts the least recently used name when the table is full.
fn evict_if_full(names: &mut BTreeMap<String, Name>) {
    if names.len() < NAMES_MAX {
        return;
    }
    let idle = names.iter().filter(|(_, it)| it.state.borrow().running_since.is_none());
    if let Some(host) = idle.min_by_key(|(_, it)| it.last_used).map(|(host, _)| host.clone()) {
        names.remove(&host);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::timeout;

    use super::*;

    type Answers = mpsc::Sender<io::Result<Vec<SocketAddr>>>;

    /// A resolver whose lookups block until the test sends their answer.
    fn scripted() -> (Resolver, Answers) {
        let (answers, queue) = mpsc::channel();
        let queue = Mutex::new(queue);
        (Resolver::new(move |_| queue.lock().recv().map_err(io::Error::other)?), answers)
    }

    fn name(host: &str) -> HostPort {
        HostPort { host: host.to_owned(), port: 3888 }
    }

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![([127, 0, 0, last], 3888).into()]
    }

    /// Lets one lookup of `host` end with the address `127.0.0.<last>`, or with an error.
    async fn answer(resolver: &Resolver, answers: &Answers, host: &str, last: Option<u8>) {
        let mut state = resolver.start(&name(host));
        let found = last.map(at);
        answers.send(found.ok_or_else(|| io::Error::other("DNS is down"))).unwrap();
        finished(&mut state).await;
    }

    #[tokio::test]
    async fn lookup_finishes_after_its_caller_timed_out() {
        let (resolver, answers) = scripted();
        assert!(timeout(Duration::from_millis(1), resolver.resolve(&name("a"))).await.is_err());
        answer(&resolver, &answers, "a", Some(1)).await;
        // The lookup that this call starts never ends.
        assert_eq!(resolver.resolve(&name("a")).await.unwrap(), at(1));
    }

    #[tokio::test]
    async fn name_keeps_its_last_good_address_until_a_lookup_finds_another() {
        let (resolver, answers) = scripted();
        answer(&resolver, &answers, "a", Some(1)).await;
        answer(&resolver, &answers, "a", None).await;
        assert!(resolver.is_failing(&name("a")));
        assert_eq!(resolver.resolve(&name("a")).await.unwrap(), at(1));

        answers.send(Ok(at(2))).unwrap();
        resolver.moved(&name("a"), &at(1)).await;
        assert!(!resolver.is_failing(&name("a")));
        assert_eq!(resolver.resolve(&name("a")).await.unwrap(), at(2));
    }

    #[tokio::test]
    async fn failing_name_loses_an_address_that_another_server_has_taken() {
        let (resolver, answers) = scripted();
        answer(&resolver, &answers, "a", Some(1)).await;
        answer(&resolver, &answers, "a", None).await;
        answer(&resolver, &answers, "b", Some(1)).await;
        answers.send(Err(io::Error::other("no such name"))).unwrap();
        assert_eq!(resolver.resolve(&name("a")).await.unwrap_err().to_string(), "no such name");
    }

    #[tokio::test]
    async fn table_evicts_the_least_recently_used_name() {
        let resolver = Resolver::new(|_| Ok(at(1)));
        for number in 0..=NAMES_MAX {
            finished(&mut resolver.start(&name(&format!("joiner-{number}")))).await;
            finished(&mut resolver.start(&name("member"))).await;
        }
        let names = resolver.names.lock();
        assert_eq!(names.len(), NAMES_MAX);
        assert!(names.contains_key("member") && !names.contains_key("joiner-0"));
    }
}
