//! What a member of an ensemble is told when it starts: who the others are, and where it is reached
//! itself.

use membership::{AsText, Member, Members};
use shell::known_members;
use store::Recovered;
use zab::{Configuration, Configurations, EPOCH_LENGTH_MAX, Epoch, Fixed, Joiners, ServerId, Zxid};

use super::complete::Config;

/// See the module.
#[derive(Clone, Debug)]
pub struct Known {
    /// This server.
    pub id: ServerId,
    /// Where it is reached.
    pub own: Member,
    /// All that counts.
    pub configurations: Configurations,
}

impl Known {
    /// For member `id`, from its files and from what it found. None on a standalone server.
    ///
    /// # Panics
    /// When the files have no line for `id`: see [`Config::adopt`].
    #[must_use]
    pub fn find(config: &Config, id: ServerId, recovered: &Recovered) -> Option<Self> {
        let files = config.ensemble.members.as_ref()?;
        let configurations = match config.ensemble.reconfig {
            Some(_) => known_members(files.configuration(), recovered),
            None => Configurations::new(files.configuration()),
        };
        let line = |configuration: &Configuration| {
            let members = Members::read(&configuration.text).ok()?;
            members.servers().get(&id).cloned()
        };
        let known = line(&configurations.in_force);
        let known = known.or_else(|| configurations.next.as_ref().and_then(line));
        let own = known.or_else(|| files.servers().get(&id).cloned());
        let own = own.expect("the files have our own line");
        let known = Self { id, own, configurations };
        let accepted = recovered.epochs.accepted;
        let odd = [known.difference(config), unheard_of(files.version(), accepted)];
        odd.into_iter().flatten().for_each(|it| tracing::warn!("{it}"));
        Some(known)
    }

    /// A sentence for people when the files name others than the ensemble has.
    fn difference(&self, config: &Config) -> Option<String> {
        let files = config.ensemble.members.as_ref()?.configuration();
        let counts = &self.configurations.in_force;
        (files.ensemble != counts.ensemble || files.places != counts.places).then(|| {
            format!(
                "{} names other members than the ensemble has since {}, which count; they are \
                 changed by reconfig",
                config.process.file.display(),
                counts.version
            )
        })
    }
}

/// A sentence for people when files have a version of an epoch that this server has not heard of,
/// though it is not new: whoever named them so has every server believe them that looks for a
/// leader.
fn unheard_of(version: Zxid, accepted: Epoch) -> Option<String> {
    (accepted > Epoch(0) && version.epoch() > accepted).then(|| {
        format!(
            "the members in the files have version {:x}, of an epoch that this server has never \
             heard of: if that is no mistake, others will take them over",
            version.0
        )
    })
}

impl Config {
    /// Whether servers may join that no file names.
    #[must_use]
    pub fn joiners(&self) -> Joiners {
        if self.ensemble.reconfig.is_some() { Joiners::Welcome } else { Joiners::Refused }
    }

    /// How changes of the members are read: not at all where nobody may make them.
    #[must_use]
    pub fn notation(&self) -> &'static dyn zab::Notation {
        if self.ensemble.reconfig.is_some() { &AsText } else { &Fixed }
    }

    /// What the protocol is told of server `id`.
    #[must_use]
    pub fn protocol(&self, id: ServerId, configurations: Configurations) -> zab::Config {
        zab::Config {
            id,
            configurations,
            named: self
                .ensemble
                .members
                .iter()
                .flat_map(|it| it.servers().keys())
                .copied()
                .collect(),
            notation: self.notation(),
            joiners: self.joiners(),
            tick_ms: self.ensemble.tick_ms,
            init_limit_ticks: self.ensemble.init_limit_ticks,
            sync_limit_ticks: self.ensemble.sync_limit_ticks,
            finalize_wait_ms: self.process.finalize_wait_ms,
            history_bytes_max: shell::history_bytes_max(
                self.process.history_bytes_max,
                self.process.link_queue_bytes_max,
            ),
            epoch_length_max: EPOCH_LENGTH_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use store::{Options, OsDisk, SavedMembers, Store};

    use super::super::settings::Settings;
    use super::*;

    /// What server 1 knows whose files name three, and that was alone when it ended.
    fn found(more: &str) -> Known {
        let directory = tempfile::tempdir().unwrap();
        let open = || {
            let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
            Store::open(Arc::new(disk), Options::default()).unwrap()
        };
        let in_force = Bytes::from("server.1=a:1:2;3\nversion=100000001");
        open().0.save_members(&SavedMembers { in_force, next: None }).unwrap();
        let file = format!(
            "dataDir=/d\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2;3\nserver.2=b:1:2;3\n\
             server.3=c:1:2;3\n{more}"
        );
        let settings = Settings::parse(Path::new("zoo.cfg"), file.as_bytes()).unwrap();
        let config = Config::interpret(settings, None, 2).unwrap();
        Known::find(&config, ServerId(1), &open().1).unwrap()
    }

    /// Otherwise no restart would bring another member (ZOOKEEPER-2819, 3814).
    #[test]
    fn where_nobody_may_reconfigure_the_files_count_and_nothing_else() {
        let members = |known: Known| known.configurations.newest().ensemble.members().count();
        assert_eq!(members(found("")), 3);
        assert_eq!(members(found("reconfigEnabled=true")), 1);
    }

    #[test]
    fn a_version_of_an_epoch_to_come_is_told_of() {
        let version = Zxid::new(Epoch(9), 0);
        assert!(unheard_of(version, Epoch(8)).unwrap().contains("version 900000000, of an epoch"));
        assert_eq!(unheard_of(version, Epoch(9)), None);
        // It is new here, and was given the files of the others.
        assert_eq!(unheard_of(version, Epoch(0)), None);
    }
}
