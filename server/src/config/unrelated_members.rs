//! Keeps a copy of the data from using the addresses of its original ensemble.
//!
//! The stored members override those in the configuration. If the two lists share no address, the
//! data is probably a copy, unless this server has followed its ensemble to the new addresses.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use membership::{HostPort, Members};
use store::Recovered;
use store::placement::{INCARNATION, OUTDATED_MEMBERS, VERSION_DIR};

use super::error::{Error, Location};
use super::load::Config;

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

/// Fails if the data, whose newest members are `stored`, may be a copy from another ensemble.
pub(super) fn check(
    config: &Config,
    listed: &Members,
    stored: &Members,
    recovered: &Recovered,
) -> Result<(), Error> {
    let directory = config.process.data_dir.join(VERSION_DIR);
    let accepted = fs::read(directory.join(OUTDATED_MEMBERS)).unwrap_or_default();
    let is_accepted =
        Members::read(&accepted).is_ok_and(|it| !are_disjoint([listed, &it], |it| it));
    // Earlier releases accept no list. A file that is older than the change shows that the data was
    // not copied afterwards, unless the whole disk was cloned to another host.
    let changed_ms = recovered.tree.get(tree::path::CONFIG).map_or(0, |it| it.stat().mtime_ms);
    let file_ms = |it: fs::Metadata| it.ctime() * 1000 + it.ctime_nsec() / 1_000_000;
    let was_here = directory.join(INCARNATION).metadata().is_ok_and(|it| file_ms(it) < changed_ms)
        && !are_disjoint([listed, stored], |it| HostPort { port: 0, ..it });
    // A server that has lost its data keeps the list in the configuration.
    let is_lost = !recovered.trusted && recovered.report.quarantined.is_none();
    if !are_unrelated(config, stored) || is_accepted || was_here || is_lost {
        return Ok(());
    }
    let file = std::path::absolute(&config.process.file).unwrap_or_default();
    let (file, lines) = (file.display(), stored.dynamic_file_text().replace('\n', " "));
    let problem = format!(
        "server.N: no address in this list is among the members that are stored with the data \
         ({lines}). The data may be a copy, and this server would join the original ensemble. To \
         start a separate ensemble with the list in this file, run `zab-server --use-members=file \
         {file}` on each server that has the data. To join the stored members, run `zab-server \
         --use-members=stored {file}`"
    );
    Err(Error::new(Location::File(config.members_file().to_owned()), problem))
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
