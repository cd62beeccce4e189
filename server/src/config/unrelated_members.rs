//! Compares the stored members with those in the configuration, by their text.
//!
//! The stored members override those in the configuration. If the two lists share no address, the
//! data may be a copy, unless this server has followed its ensemble to the new addresses.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use membership::{HostPort, Members};
use store::Recovered;
use store::placement::{INCARNATION, OUTDATED_MEMBERS, VERSION_DIR};

use super::load::Config;
use super::startup_members::kept_members;

/// Returns the quorum and election addresses in a comparable form. A wildcard names no server.
fn addresses(members: &Members, form: fn(HostPort) -> HostPort) -> BTreeSet<String> {
    let all = members.servers().values();
    let all = all.flat_map(|it| [it.quorum_addresses(), it.election_addresses()].concat());
    all.filter(|it| !it.is_wildcard()).map(|it| form(it).to_string().to_lowercase()).collect()
}

fn are_disjoint(lists: [&Members; 2], form: fn(HostPort) -> HostPort) -> bool {
    let [one, other] = lists.map(|it| addresses(it, form));
    !one.is_empty() && !other.is_empty() && one.is_disjoint(&other)
}

/// Whether `stored` shares no address with the configuration. The operator has a check of its own.
pub(crate) fn are_unrelated(config: &Config, stored: &Members) -> bool {
    let listed = config.ensemble.members.as_ref().filter(|_| config.directives.is_none());
    listed.is_some_and(|listed| are_disjoint([listed, stored], |it| it))
}

/// Records that `listed` is an outdated list of the ensemble whose data is in `data_dir`.
pub(crate) fn accept(data_dir: &Path, listed: &Members) -> io::Result<()> {
    let path = data_dir.join(VERSION_DIR).join(OUTDATED_MEMBERS);
    store::volume::replace(&path, listed.dynamic_file_text().as_bytes(), None)
}

/// Whether [`accept`] has recorded a list that shares an address with `listed`.
pub(crate) fn is_accepted(data_dir: &Path, listed: &Members) -> bool {
    let accepted = fs::read(data_dir.join(VERSION_DIR).join(OUTDATED_MEMBERS)).unwrap_or_default();
    Members::read(&accepted).is_ok_and(|it| !are_disjoint([listed, &it], |it| it))
}

/// Returns the stored members that the server would use, if they may be those of another ensemble.
pub(crate) fn find(config: &Config, listed: &Members, recovered: &Recovered) -> Option<Members> {
    let stored = Members::read(&kept_members(config, listed, recovered)?.newest().text).ok()?;
    let data_dir = &config.process.data_dir;
    let directory = data_dir.join(VERSION_DIR);
    // Earlier releases accept no list. A file that is older than the change shows that the data was
    // not copied afterwards, unless the whole disk was cloned to another host.
    let changed_ms = recovered.tree.get(tree::path::CONFIG).map_or(0, |it| it.stat().mtime_ms);
    let file_ms = |it: fs::Metadata| it.ctime() * 1000 + it.ctime_nsec() / 1_000_000;
    let was_here = directory.join(INCARNATION).metadata().is_ok_and(|it| file_ms(it) < changed_ms)
        && !are_disjoint([listed, &stored], |it| HostPort { port: 0, ..it });
    // A server that has lost its data keeps the list in the configuration.
    let is_lost = !recovered.trusted && recovered.report.quarantined.is_none();
    let is_exempt = is_accepted(data_dir, listed) || was_here || is_lost;
    (are_unrelated(config, &stored) && !is_exempt).then_some(stored)
}

#[cfg(test)]
mod tests {
    use super::super::directives::StartupDirectives;
    use super::*;

    #[test]
    fn lists_are_unrelated_only_without_a_common_address_and_without_an_operator() {
        let file = "dataDir=/d\ninitLimit=5\nsyncLimit=2\nserver.1=0.0.0.0:1:2;3\n\
                    server.2=Host:1:2;3\nserver.3=[fd00::1]:1:2;3";
        let mut config = Config::parse(file.as_bytes()).unwrap();
        let stored = |line| Members::read(format!("server.1=0.0.0.0:1:2\n{line}").as_bytes());
        for (line, expected) in [
            ("server.2=other:1:2;3", true),
            ("server.2=host:4:5;3", true),
            ("server.7=host:1:5", false),
            ("server.2=host:4:2", false),
            ("server.3=[fd00:0:0:0:0:0:0:1]:1:2", false),
            ("", false),
        ] {
            assert_eq!(are_unrelated(&config, &stored(line).unwrap()), expected, "{line}");
        }
        config.directives = Some(StartupDirectives::default());
        assert!(!are_unrelated(&config, &stored("server.2=other:1:2;3").unwrap()));
    }
}
