//! The addresses from which the pods of other members have recently connected.
//!
//! A new pod has a new address, and a DNS cache can return the old one for another 30 s. A new pod
//! connects to the others at once, so they know better. They keep the address in a file, because
//! their own pods may be replaced next, and two new pods could not find each other otherwise.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::UNIX_EPOCH;
use std::{fs, thread};

use parking_lot::Mutex;

/// The file in the data directory. Each line has the form `HOST IP UNIX_SECONDS`.
const FILE: &str = "pod-addresses";
/// How long an address is used. It outlasts two DNS caches in a row. Later, the address may belong
/// to another pod.
const LIFETIME_S: u64 = 90;

static SYSTEM: OnceLock<PodAddresses> = OnceLock::new();

/// Starts to keep addresses, beginning with those in `data_dir`.
pub fn enable(data_dir: &Path) {
    SYSTEM.get_or_init(|| PodAddresses::read(data_dir.join(FILE)));
}

/// Records that the member on `host` has connected from `ip`.
pub fn record(host: &str, ip: IpAddr) {
    let Some(all) = SYSTEM.get().filter(|all| all.insert(host, ip, now_s())) else { return };
    // A stalled disk must delay neither an election nor the exit.
    if let Err(error) = thread::Builder::new().name(FILE.to_owned()).spawn(|| all.write()) {
        tracing::debug!(%error, "failed to start the thread that writes {FILE}");
    }
}

/// Returns the address from which the member on `host` has recently connected.
#[must_use]
pub fn recent(host: &str) -> Option<IpAddr> {
    SYSTEM.get()?.get(host, now_s())
}

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

struct PodAddresses {
    /// The address of each host, and the Unix time at which it was first seen.
    hosts: Mutex<BTreeMap<String, (IpAddr, u64)>>,
    /// The lock orders the writes.
    file: Mutex<PathBuf>,
}

impl PodAddresses {
    /// Skips whatever is missing or damaged, because DNS has the addresses too.
    fn read(file: PathBuf) -> Self {
        let parse = |line: &str| {
            let mut words = line.split(' ');
            let host = words.next()?.to_owned();
            Some((host, (words.next()?.parse().ok()?, words.next()?.parse().ok()?)))
        };
        let hosts =
            fs::read_to_string(&file).unwrap_or_default().lines().filter_map(parse).collect();
        Self { hosts: Mutex::new(hosts), file: Mutex::new(file) }
    }

    fn write(&self) {
        let file = self.file.lock();
        let hosts = self.hosts.lock().clone();
        let lines = hosts.iter().map(|(host, (ip, seen_s))| format!("{host} {ip} {seen_s}"));
        if let Err(error) = fs::write(&*file, Vec::from_iter(lines).join("\n")) {
            tracing::debug!(%error, "failed to write {}", file.display());
        }
    }

    fn get(&self, host: &str, now_s: u64) -> Option<IpAddr> {
        let (ip, seen_s) = *self.hosts.lock().get(host)?;
        (now_s.abs_diff(seen_s) <= LIFETIME_S).then_some(ip)
    }

    /// Returns whether the address is new. Only pods in one network see each other's real
    /// addresses, and not through the proxy of a service mesh.
    fn insert(&self, host: &str, ip: IpAddr, now_s: u64) -> bool {
        let ip = ip.to_canonical();
        if !host.ends_with(".svc") || ip.is_loopback() || self.get(host, now_s) == Some(ip) {
            return false;
        }
        let mut hosts = self.hosts.lock();
        hosts.retain(|_, (other, seen_s)| *other != ip && now_s.abs_diff(*seen_s) <= LIFETIME_S);
        hosts.insert(host.to_owned(), (ip, now_s));
        true
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    #[test]
    fn address_outlasts_a_restart_until_it_is_old() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(FILE);
        fs::write(&file, "damaged\na.svc 192.0").unwrap();
        let before = PodAddresses::read(file.clone());
        assert!(before.insert("a.svc", IP, 1000));
        before.write();
        let after = PodAddresses::read(file);
        assert_eq!(after.get("a.svc", 1000 + LIFETIME_S), Some(IP));
        assert_eq!(after.get("a.svc", 1001 + LIFETIME_S), None);
    }

    #[test]
    fn address_belongs_to_one_pod_and_never_to_a_proxy() {
        let all = PodAddresses::read(PathBuf::new());
        assert!(all.insert("a.svc", IP, 0) && all.insert("b.svc", IP, 0));
        assert_eq!(all.get("a.svc", 0), None);
        assert!(!all.insert("a.svc", [127, 0, 0, 6].into(), 0));
        assert!(!all.insert("a.example.com", IP, 0));
    }
}
