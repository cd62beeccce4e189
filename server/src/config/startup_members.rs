//! Determines the membership and the server's own addresses at startup, and refuses configurations
//! that contradict the data.

use driver::{known_members, missed_change};
use membership::{Member, Members, TextCodec};
use store::Recovered;
use zab::{
    Configuration, Configurations, EPOCH_LENGTH_MAX, Epoch, FixedMembership, Joiners, Membership,
    ServerId, Zxid,
};

use super::dynamic_file;
use super::error::{Error, Location};
use super::load::Config;

/// The membership with which a member of an ensemble starts.
#[derive(Clone, Debug)]
pub struct StartupMembers {
    /// The id of this server.
    pub id: ServerId,
    /// This server's `server.N` line.
    pub own: Member,
    /// The current and the proposed configuration.
    pub configurations: Configurations,
}

impl StartupMembers {
    /// Determines the membership for server `id` from its configuration files and its data. Returns
    /// `None` for a standalone server. Rewrites the files if they differ from the data under the
    /// same version.
    ///
    /// # Errors
    /// If damaged files would make a member of an ensemble run standalone, or if a fixed member
    /// list is older than the data.
    ///
    /// # Panics
    /// If the files have no line for `id`, which [`Config::adopt`] rules out.
    pub fn find(
        config: &Config,
        id: ServerId,
        recovered: &Recovered,
    ) -> Result<Option<Self>, Error> {
        let known = Self::predict(config, id, recovered)?;
        if let Some((known, files)) = known.as_ref().zip(config.ensemble.members.as_ref()) {
            known.repair_files(config, files);
        }
        Ok(known)
    }

    /// Like [`Self::find`], but changes no file.
    pub(crate) fn predict(
        config: &Config,
        id: ServerId,
        recovered: &Recovered,
    ) -> Result<Option<Self>, Error> {
        let Some(files) = &config.ensemble.members else {
            return check_standalone(config, recovered).map(|()| None);
        };
        let configurations = match config.reconfig() {
            _ if config.follows_source() => Configurations::new(standby_members(files)),
            Some(_) => dynamic_members(config, files, recovered),
            None => fixed_members(config, files.configuration(), recovered)?,
        };
        let line = |configuration: &Configuration| {
            let members = Members::read(&configuration.text).ok()?;
            members.servers().get(&id).cloned()
        };
        let known = line(&configurations.current);
        let known = known.or_else(|| configurations.next.as_ref().and_then(line));
        let own = known.or_else(|| files.servers().get(&id).cloned());
        let own = own.expect("Config::adopt checked that the files have this server's line");
        let known = Self { id, own, configurations };
        let accepted = recovered.epochs.accepted;
        let warnings = [
            known.mismatch_warning(config),
            known.unlogged_change_warning(config),
            future_epoch_warning(files.version(), accepted),
        ];
        warnings.into_iter().flatten().for_each(|it| tracing::warn!("{it}"));
        Ok(Some(known))
    }

    /// Returns a warning if `zoo.cfg.dynamic.next` has a change that the data lacks. Apache
    /// ZooKeeper would complete that change.
    fn unlogged_change_warning(&self, config: &Config) -> Option<String> {
        let file = dynamic_file::next_file(&config.rewritable_file()?.canonicalize().ok()?);
        let version = Members::read(&tls::small_file::read(&file).ok()?).ok()?.version();
        // A version with the counter 0 only gives the initial members a version.
        (version > self.configurations.newest().version && version.counter() > 0).then(|| {
            format!(
                "{} is ignored, because this server never logged that reconfiguration. Repeat the \
                 reconfig if /zookeeper/config lacks it",
                file.display()
            )
        })
    }

    /// Rewrites configuration files that list other members than the data under the same version.
    /// Apache ZooKeeper trusts the files if it takes over this server. It would detect an old
    /// version, but not wrong content.
    fn repair_files(&self, config: &Config, files: &Members) {
        let Some(main_file) = config.rewritable_file() else { return };
        let read = |it: &Configuration| Members::read(&it.text).ok();
        let is_other = |it: &Members| {
            it.version() == files.version() && it.dynamic_file_text() != files.dynamic_file_text()
        };
        let Some(current) = read(&self.configurations.current).filter(is_other) else { return };
        let next = self.configurations.next.as_ref().and_then(read);
        if let Err(error) = dynamic_file::write(main_file, self.id, &current, next.as_ref()) {
            let file = config.members_file().display();
            tracing::warn!(
                %error,
                "failed to correct the member list in {file}; do not start Apache ZooKeeper with \
                 this file"
            );
        }
    }

    /// Returns a warning if the files list other members than the current configuration. The
    /// operator's file has no manual edits, and usually lacks the committed client addresses.
    fn mismatch_warning(&self, config: &Config) -> Option<String> {
        let files = config.ensemble.members.as_ref().filter(|_| config.directives.is_none())?;
        let current = &self.configurations.current;
        (files.dynamic_file_text() != Members::read(&current.text).ok()?.dynamic_file_text()).then(
            || {
                format!(
                    "the member list in {} is ignored, because it differs from the membership \
                     committed at {}. Use reconfig to change the members. A manual edit applies \
                     only with a version above {:x}, set in the suffix of dynamicConfigFile or, \
                     without that file, in a version= line",
                    config.members_file().display(),
                    current.version,
                    current.version.0
                )
            },
        )
    }
}

/// Returns the members of a standby that follows its source.
///
/// The version is 0, because Apache ZooKeeper would adopt a list with a higher version than its
/// own. The source's voters have no client address, so that clients that track `/zookeeper/config`
/// stay with the standby.
fn standby_members(files: &Members) -> Configuration {
    let mut servers = files.servers().clone();
    for voter in servers.values_mut().filter(|it| it.membership == Membership::Voter) {
        voter.client = None;
        voter.secure_client = None;
    }
    let members = Members::new(Zxid::ZERO, servers, files.groups().clone());
    members.expect("the voters and groups are those of a valid list").configuration()
}

/// Returns the newest known members, or `None` if the list in the files replaces them.
///
/// A list without a version replaces stored members that no reconfiguration has changed. Container
/// images generate such a list at every start. The operator does not depend on this, because it
/// changes addresses with `reconfig`.
pub(super) fn kept_members(
    config: &Config,
    files: &Members,
    recovered: &Recovered,
) -> Option<Configurations> {
    let known = known_members(files.configuration(), recovered);
    // The first leader gives the initial list a version with counter 0, which no transaction has.
    let was_reconfigured =
        [&known.current, known.newest()].iter().any(|it| it.version.counter() > 0);
    let differs = Members::read(&known.newest().text)
        .is_ok_and(|it| it.dynamic_file_text() != files.dynamic_file_text());
    (files.version() > Zxid::ZERO || config.directives.is_some() || was_reconfigured || !differs)
        .then_some(known)
}

/// Returns the members for a server with `reconfigEnabled`.
fn dynamic_members(config: &Config, files: &Members, recovered: &Recovered) -> Configurations {
    if let Some(known) = kept_members(config, files, recovered) {
        return known;
    }
    tracing::warn!(
        "using the member list in {} instead of the stored one, because this server knows of no \
         reconfiguration. Change the voters in this way only while all servers are stopped",
        config.members_file().display()
    );
    Configurations::new(files.configuration())
}

/// Returns the members in the files, for a server without `reconfigEnabled`. Fails if the data
/// shows a later change of the voters.
fn fixed_members(
    config: &Config,
    file: Configuration,
    recovered: &Recovered,
) -> Result<Configurations, Error> {
    let Some(change) = missed_change(&file, recovered) else {
        return Ok(Configurations::new(file));
    };
    let (version, above) = (change.version.0, change.version.next().0);
    let voters = Vec::from_iter(change.ensemble.voters().iter().map(ToString::to_string));
    let remedy = match config.dynamic_file {
        Some(_) => format!("in a dynamicConfigFile whose name ends in .dynamic.{above:x}"),
        None => format!("with the line version={above:x}"),
    };
    let problem = format!(
        "server.N: the member list is outdated: according to the data, the voters are {} (version \
         {version:x}). With this list, a minority of them could elect a leader. List those \
         voters, or set reconfigEnabled=true. To change the voters manually, stop all servers and \
         give each the same list {remedy}",
        voters.join(", ")
    );
    Err(Error::new(Location::File(config.members_file().to_owned()), problem))
}

/// Refuses to run standalone on the data of an ensemble, unless the configuration has no ensemble
/// settings at all.
///
/// A standalone server would write under zxids that its ensemble uses for other transactions. The
/// divergence could not be detected if the server later rejoined.
fn check_standalone(config: &Config, recovered: &Recovered) -> Result<(), Error> {
    let saved = recovered.members.as_ref().map(|it| &it.current[..]);
    let texts = saved.into_iter().chain(recovered.tree.config());
    // `zab restore` sets an epoch without an election.
    let restored = store::volume::restored_epoch(&config.process.data_dir);
    let elected = Some(recovered.epochs.accepted).filter(|epoch| Some(*epoch) != restored);
    let Some(evidence) = ensemble_evidence(config, texts, elected.unwrap_or_default()) else {
        return Ok(());
    };
    if !has_ensemble_settings(config) {
        tracing::warn!(
            "running standalone on the data of an ensemble; never return this data to that \
             ensemble, unless it replaces the data of every member"
        );
        return Ok(());
    }
    let problem = format!(
        "{evidence}, but this server would run standalone. Restore the server.N lines of all \
         members. For a copy that will never rejoin the ensemble, use a zoo.cfg with clientPort \
         and without server.N, dynamicConfigFile and reconfigEnabled"
    );
    Err(Error::new(Location::File(config.members_file().to_owned()), problem))
}

/// Returns the sign that data with these member lists and this epoch belongs to an ensemble.
fn ensemble_evidence<'a>(
    config: &Config,
    texts: impl Iterator<Item = &'a [u8]>,
    accepted: Epoch,
) -> Option<String> {
    let found: Vec<_> = texts.filter_map(|text| Members::read(text).ok()).collect();
    let standalone_id = config.ensemble.standalone_id;
    match found.iter().flat_map(Members::voters).find(|id| Some(*id) != standalone_id) {
        Some(other) => Some(format!(
            "server.{other}: missing; the data belongs to an ensemble in which that server is a \
             voter"
        )),
        // Fixed members are not recorded in the data until the first snapshot. An accepted epoch
        // still identifies an ensemble, because only an election sets it.
        None if accepted > Epoch(0) && found.iter().all(|it| it.servers().is_empty()) => {
            Some("server.N: missing; the data belongs to an ensemble".to_owned())
        }
        None => None,
    }
}

fn has_ensemble_settings(config: &Config) -> bool {
    config.ensemble.standalone_id.is_some()
        || config.dynamic_file.is_some()
        || config.ensemble.reconfig.is_some()
}

/// Returns a warning if the membership version in the files is from a later epoch than this server
/// has accepted, unless the server is new. Every server that is looking for a leader would adopt
/// that membership.
fn future_epoch_warning(version: Zxid, accepted: Epoch) -> Option<String> {
    (accepted > Epoch(0) && version.epoch() > accepted).then(|| {
        format!(
            "the member list has version {:x}, from a later epoch than this server has accepted. \
             Other servers may adopt this list, so check that the version is correct",
            version.0
        )
    })
}

impl Config {
    /// Returns whether this standalone server starts if its only data is a snapshot as of `zxid`
    /// with the member list `members`.
    pub(crate) fn starts_on_snapshot(&self, zxid: Zxid, members: Option<&[u8]>) -> bool {
        !has_ensemble_settings(self)
            || ensemble_evidence(self, members.into_iter(), zxid.epoch()).is_none()
    }

    /// Returns whether servers that are not in the configuration may connect in order to join.
    #[must_use]
    pub fn joiners(&self) -> Joiners {
        if self.reconfig().is_some() { Joiners::Accepted } else { Joiners::Refused }
    }

    /// Returns the codec for membership changes. Without `reconfigEnabled`, changes are not decoded
    /// at all.
    #[must_use]
    pub fn codec(&self) -> &'static dyn zab::ConfigurationCodec {
        if self.reconfig().is_some() { &TextCodec } else { &FixedMembership }
    }

    /// Returns the settings of the consensus protocol for server `id`.
    #[must_use]
    pub fn zab_config(&self, id: ServerId, configurations: Configurations) -> zab::Config {
        let early_commit = if self.process.early_commits {
            zab::Capabilities::EARLY_COMMIT
        } else {
            zab::Capabilities::NONE
        };
        zab::Config {
            id,
            configurations,
            configured_ids: self
                .ensemble
                .members
                .iter()
                .flat_map(|it| it.servers().keys())
                .copied()
                .collect(),
            codec: self.codec(),
            joiners: self.joiners(),
            tick_ms: self.ensemble.tick_ms,
            init_limit_ticks: self.ensemble.init_limit_ticks,
            sync_limit_ticks: self.ensemble.sync_limit_ticks,
            finalize_wait_ms: self.process.finalize_wait_ms,
            failure_timeout_ms: self.process.failure_timeout_ms,
            capabilities: zab::Capabilities::LEASES
                .union(zab::Capabilities::LEASE_UPDATES)
                .union(zab::Capabilities::CONDITIONS)
                .union(zab::Capabilities::COMPRESSED_SNAP)
                .union(
                    // A standby has stricter checks of its own, and counts toward no quorum.
                    if self.follows_source() {
                        zab::Capabilities::NONE
                    } else {
                        zab::Capabilities::HISTORY_CHECK
                            .union(zab::Capabilities::DIGESTS)
                            .union(early_commit)
                            .union(zab::Capabilities::RAISE_COUNTERS)
                            .union(zab::Capabilities::TREE_BUDGETS)
                    },
                ),
            history_bytes_max: driver::history_bytes_max(
                self.process.history_bytes_max,
                self.process.link_queue_bytes_max,
            ),
            epoch_length_max: EPOCH_LENGTH_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use store::{Options, OsDisk, SavedMembers, Store};

    use super::super::settings::Settings;
    use super::*;
    use crate::config::process::host::Host;

    /// Returns the startup membership of server 1, whose file lists three members and whose data
    /// lists only itself.
    fn found(more: &str) -> Result<StartupMembers, Error> {
        let directory = tempfile::tempdir().unwrap();
        let open = || {
            let disk = OsDisk::open(directory.path(), directory.path()).unwrap();
            Store::open(Arc::new(disk), Options::default()).unwrap()
        };
        let current = Bytes::from("server.1=a:1:2;3\nversion=100000001");
        open().0.save_members(&SavedMembers { current, next: None }).unwrap();
        let file = format!(
            "dataDir=/d\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2;3\nserver.2=b:1:2;3\n\
             server.3=c:1:2;3\n{more}"
        );
        let settings = Settings::parse(Path::new("zoo.cfg"), file.as_bytes()).unwrap();
        let config = Config::interpret(settings, None, Host::EXAMPLE).unwrap();
        StartupMembers::find(&config, ServerId(1), &open().1).map(Option::unwrap)
    }

    const TWO: &str = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=b:1:2:participant;0.0.0.0:3";

    /// Starts server 1 with these configuration lines, on data whose saved members are [`TWO`].
    fn start(home: &Path, lines: &str) -> Result<Option<StartupMembers>, Error> {
        let open = || {
            let disk = OsDisk::open(home, home).unwrap();
            Store::open(Arc::new(disk), Options::default()).unwrap()
        };
        let current = Bytes::from(format!("{TWO}\nversion=100000001"));
        open().0.save_members(&SavedMembers { current, next: None }).unwrap();
        let file = home.join("zoo.cfg");
        fs::write(&file, format!("dataDir=/d\ninitLimit=5\nsyncLimit=2\n{lines}\n")).unwrap();
        StartupMembers::find(&Config::load(&file, &[].into()).unwrap(), ServerId(1), &open().1)
    }

    #[test]
    fn ensemble_data_runs_standalone_only_without_ensemble_settings() {
        let home = tempfile::tempdir().unwrap();
        for left in ["server.1=a:1:2", "dynamicConfigFile=/dev/null", "reconfigEnabled=true"] {
            let refused = start(home.path(), &format!("clientPort=3\n{left}")).unwrap_err();
            assert!(refused.to_string().contains("would run standalone"), "{refused}");
        }
        assert!(start(home.path(), "clientPort=3").unwrap().is_none());
    }

    #[test]
    fn accepted_epoch_identifies_ensemble_data_without_saved_members() {
        let home = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(home.path(), home.path()).unwrap();
        let mut recovered = Store::open(Arc::new(disk), Options::default()).unwrap().1;
        let file = b"dataDir=/d\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2;3\n";
        let settings = Settings::parse(Path::new("zoo.cfg"), file).unwrap();
        let config = Config::interpret(settings, None, Host::EXAMPLE).unwrap();
        assert!(check_standalone(&config, &recovered).is_ok());
        recovered.epochs.accepted = Epoch(1);
        assert!(check_standalone(&config, &recovered).is_err());
    }

    /// Otherwise a restart could never add a member (ZOOKEEPER-2819, ZOOKEEPER-3814).
    #[test]
    fn fixed_members_in_the_file_apply_if_newer_than_the_last_change() {
        let members =
            |more| found(more).unwrap().configurations.newest().ensemble.members().count();
        assert_eq!(members("version=100000002"), 3);
        assert_eq!(members("reconfigEnabled=true"), 1);
    }

    /// Two servers with the same outdated file could form a second ensemble.
    #[test]
    fn fixed_members_older_than_the_data_are_refused() {
        let refused = found("").unwrap_err().to_string();
        assert!(refused.contains("reconfigEnabled=true"), "{refused}");
        assert!(refused.contains("the voters are 1 ("), "{refused}");
        assert!(refused.contains("the line version=100000002"), "{refused}");
        assert!(
            found("version=100000001").is_err(),
            "a different list with the same version is refused"
        );
        let home = tempfile::tempdir().unwrap();
        assert!(start(home.path(), TWO).is_ok(), "an older list with the same voters is accepted");
        assert!(start(home.path(), &format!("{TWO}\nserver.3=c:1:2:observer;3")).is_ok());
    }

    /// Starts server 1, whose data has host `old` and whose file has host `new`.
    fn start_with_new_host(
        saved_version: &str,
        next_version: Option<&str>,
        more: &str,
    ) -> (StartupMembers, Config) {
        let home = tempfile::tempdir().unwrap();
        let open = || {
            let disk = OsDisk::open(home.path(), home.path()).unwrap();
            Store::open(Arc::new(disk), Options::default()).unwrap()
        };
        let list = |host| format!("server.1={host}:1:2;3\nserver.2=b:1:2;3\n");
        let saved = |version| Bytes::from(format!("{}version={version}", list("old")));
        let members = SavedMembers { current: saved(saved_version), next: next_version.map(saved) };
        open().0.save_members(&members).unwrap();
        let (file, dynamic) = (home.path().join("zoo.cfg"), home.path().join("members"));
        fs::write(&dynamic, list("new") + more).unwrap();
        let keys = "dataDir=/d\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true\ndynamicConfigFile";
        fs::write(&file, format!("{keys}={}", dynamic.display())).unwrap();
        let config = Config::load(&file, &[].into()).unwrap();
        (StartupMembers::find(&config, ServerId(1), &open().1).unwrap().unwrap(), config)
    }

    fn host_in_use(saved_version: &str, next_version: Option<&str>, more: &str) -> String {
        start_with_new_host(saved_version, next_version, more).0.own.addresses[0].host.clone()
    }

    #[test]
    fn ignored_list_causes_a_warning_unless_the_operator_wrote_it() {
        for (more, warns) in [("", true), ("# operator:\n", false)] {
            let (found, config) = start_with_new_host("100000001", None, more);
            assert_eq!(found.mismatch_warning(&config).is_some(), warns, "{more}");
        }
    }

    #[test]
    fn regenerated_list_wins_only_if_the_members_were_never_reconfigured() {
        assert_eq!(host_in_use("100000000", None, ""), "new");
        assert_eq!(host_in_use("500000000", None, ""), "new");
        assert_eq!(host_in_use("100000001", None, ""), "old");
        assert_eq!(host_in_use("100000000", Some("100000001"), ""), "old", "it may be committed");
        assert_eq!(host_in_use("100000000", None, "version=100000000"), "old");
        assert_eq!(host_in_use("100000000", None, "# operator:\n"), "old");
    }

    #[test]
    fn version_from_a_future_epoch_causes_a_warning() {
        let version = Zxid::new(Epoch(9), 0);
        assert!(
            future_epoch_warning(version, Epoch(8))
                .unwrap()
                .contains("version 900000000, from a later epoch")
        );
        assert_eq!(future_epoch_warning(version, Epoch(9)), None);
        // A new server that was given a copy of the other servers' files.
        assert_eq!(future_epoch_warning(version, Epoch(0)), None);
    }

    #[test]
    fn dynamic_file_that_lost_a_line_is_rewritten_at_startup() {
        let home = tempfile::tempdir().unwrap();
        let dynamic = home.path().canonicalize().unwrap().join("zoo.cfg.dynamic.100000001");
        fs::write(&dynamic, "server.1=a:1:2;3").unwrap();
        let keys = "reconfigEnabled=true\nstandaloneEnabled=false\ndynamicConfigFile";
        start(home.path(), &format!("{keys}={}", dynamic.display())).unwrap();
        assert_eq!(fs::read_to_string(dynamic).unwrap(), TWO);
    }
}
