//! One configuration of an ensemble: its members, their quorums, and its version.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use jute::ErrorCode;
use zab::{Configuration, Ensemble, Membership, ServerId, Zxid};

use crate::error::MembershipError;
use crate::groups::Groups;
use crate::member::Member;
use crate::properties;

/// The largest server id. Apache ZooKeeper uses signed 64-bit ids and reserves the highest for
/// observers without an id.
const ID_MAX: u64 = i64::MAX.cast_unsigned() - 1;

/// Describes a valid server id, for error messages.
pub const EXPECTED_ID: &str = "a server id from 0 to 9223372036854775806";

/// Parses a server id. Returns `None` if `text` is not a number in the valid range.
#[must_use]
pub fn parse_id(text: &str) -> Option<ServerId> {
    text.trim().parse().ok().filter(|id| *id <= ID_MAX).map(ServerId)
}

/// The members of one configuration. There is at least one voter, and if there are groups, at least
/// one group has weight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    version: Zxid,
    servers: BTreeMap<ServerId, Member>,
    groups: Groups,
}

impl Members {
    /// Builds and validates a configuration.
    ///
    /// # Errors
    /// There is no voter, or the [`Groups`] do not match the members.
    pub fn new(
        version: Zxid,
        servers: BTreeMap<ServerId, Member>,
        mut groups: Groups,
    ) -> Result<Self, MembershipError> {
        let is_voter = |member: &Member| member.membership == Membership::Voter;
        if !servers.values().any(is_voter) {
            // Apache ZooKeeper throws a different exception here, so the error code differs.
            return Err(MembershipError::marshalling_error(match servers.is_empty() {
                true => "expected server.N lines, found none",
                false => "expected at least one participant, found only observers",
            }));
        }
        if !groups.is_empty() {
            let voters = servers.iter().filter(|(_, it)| is_voter(it)).map(|(id, _)| *id);
            groups.complete(voters)?;
            if !groups.has_weight() {
                let reason = "all weights are 0, so no quorum is possible".to_owned();
                return Err(MembershipError { code: ErrorCode::NewConfigNoQuorum, reason });
            }
        }
        Ok(Self { version, servers, groups })
    }

    /// Parses a configuration text in the Java properties format. The keys are `server.N`,
    /// `group.N`, `weight.N` and `version`.
    ///
    /// # Errors
    /// A line has an unknown key or is malformed, or [`Members::new`] rejects the result.
    pub fn read(text: &[u8]) -> Result<Self, MembershipError> {
        let lines = properties::parse(text)
            .map_err(|error| MembershipError::bad_arguments(error.message))?;
        let (mut version, mut servers, mut groups) =
            (Zxid::ZERO, BTreeMap::new(), Groups::default());
        for line in lines {
            let (key, value) = (line.key.trim(), line.value.trim());
            if let Some(number) = key.strip_prefix("server.") {
                let (id, member) = read_member(number, value)?;
                // If a server is given twice, the later line wins.
                servers.insert(id, member);
            } else if key == "version" {
                version = read_version(value)?;
            } else if !groups.read(key, value)? {
                return Err(MembershipError::bad_arguments(format!(
                    "unknown key {key:?}; expected server.N, group.N, weight.N or version"
                )));
            }
        }
        Self::new(version, servers, groups)
    }

    /// Returns the zxid of the transaction that proposed this configuration, or zero if it comes
    /// only from configuration files.
    #[must_use]
    pub fn version(&self) -> Zxid {
        self.version
    }

    /// Returns the members by id.
    #[must_use]
    pub fn servers(&self) -> &BTreeMap<ServerId, Member> {
        &self.servers
    }

    /// Returns the groups and weights. They are empty if quorums are plain majorities.
    #[must_use]
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Returns the ids of the voters in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        let voters = self.servers.iter().filter(|(_, it)| it.membership == Membership::Voter);
        voters.map(|(id, _)| *id)
    }

    /// Returns the same members with a different version.
    #[must_use]
    pub fn with_version(self, version: Zxid) -> Self {
        Self { version, ..self }
    }

    /// Converts to the form that the `zab` crate uses.
    #[must_use]
    pub fn configuration(&self) -> Configuration {
        self.configuration_with_text(self.to_string().into())
    }

    /// Converts like [`Members::configuration`], but keeps `text`, from which the members were
    /// parsed.
    pub(crate) fn configuration_with_text(&self, text: Bytes) -> Configuration {
        let roles = self.servers.iter().map(|(id, member)| (*id, member.membership));
        let mut ensemble = Ensemble::new(roles);
        if !self.groups.is_empty() {
            ensemble = ensemble.in_groups(self.groups.quorums());
        }
        let address =
            |(id, member): (&ServerId, &Member)| (*id, Bytes::from(member.quorum_address_list()));
        let quorum_addresses = self.servers.iter().map(address).collect();
        Configuration { version: self.version, ensemble, quorum_addresses, text }
    }

    /// Returns the content of an Apache ZooKeeper dynamic configuration file. The lines are sorted
    /// lexicographically. The version is omitted, because it is part of the file name.
    #[must_use]
    pub fn dynamic_file_text(&self) -> String {
        let text = self.to_string();
        let mut lines: Vec<_> = text.lines().filter(|line| !line.starts_with("version")).collect();
        lines.sort_unstable();
        lines.join("\n")
    }
}

/// Formats the text that servers exchange and that clients read from `/zookeeper/config`. It has
/// one line per member, group and weight, and ends with the hexadecimal version without a newline.
impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, member) in &self.servers {
            writeln!(f, "server.{id}={}", properties::escape_value(&member.to_string()))?;
        }
        write!(f, "{}version={:x}", self.groups, self.version.0)
    }
}

/// Parses one member from the `N` and the value of its `server.N` line.
pub(crate) fn read_member(
    number: &str,
    value: &str,
) -> Result<(ServerId, Member), MembershipError> {
    let Some(id) = parse_id(number) else {
        return Err(match number.trim().parse::<i64>() {
            Ok(_) => {
                MembershipError::bad_arguments(format!("expected {EXPECTED_ID}, found {number}"))
            }
            Err(_) => MembershipError::marshalling_error(format!(
                "expected {EXPECTED_ID}, found {number:?}"
            )),
        });
    };
    let member = Member::parse(value).map_err(|reason| {
        let reason = format!("server.{id}: {reason}");
        // Java's socket addresses reject a port above 65535 with a different exception, so the
        // error code differs.
        let is_out_of_range = |part: &str| part.trim().parse::<i64>().is_ok_and(|it| it > 65_535);
        match value.split([':', ';', '|']).any(is_out_of_range) {
            true => MembershipError::marshalling_error(reason),
            false => MembershipError::bad_arguments(reason),
        }
    })?;
    Ok((id, member))
}

fn read_version(text: &str) -> Result<Zxid, MembershipError> {
    match i64::from_str_radix(text, 16) {
        Ok(version) if version >= 0 => Ok(Zxid(version)),
        _ => Err(MembershipError::marshalling_error(format!(
            "version {text:?} is not a hexadecimal number"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers every host of up to three of these pieces, in every position of a line.
    #[test]
    fn every_accepted_member_is_read_back_from_its_text() {
        let pieces = [
            "",
            "1",
            "::2",
            " ",
            "\r",
            "\n",
            "\0",
            "\\",
            "[",
            "]",
            "|",
            ";",
            ":",
            "#",
            "\u{fc}",
            "\u{a0}",
            "\u{1d11e}",
        ];
        let pairs = pieces.iter().flat_map(|a| pieces.map(|b| format!("{a}{b}")));
        let mut accepted = 0;
        for host in pairs.flat_map(|pair| pieces.map(|c| format!("{pair}{c}"))) {
            for line in ["@:1:2;@:3", "[@]:1:2|1:3:4", "a:1:2;[@]:3"] {
                let line = line.replace('@', &host);
                let Ok(member) = Member::parse(&line) else { continue };
                let servers = BTreeMap::from([(ServerId(1), member.clone())]);
                let text = Members::new(Zxid(7), servers, Groups::default()).unwrap().to_string();
                let read =
                    Members::read(text.as_bytes()).unwrap_or_else(|it| panic!("{line:?}: {it:?}"));
                assert_eq!(
                    read.servers()[&ServerId(1)].to_string(),
                    member.to_string(),
                    "{line:?}"
                );
                accepted += 1;
            }
        }
        assert!(accepted > 5000, "{accepted}");
    }

    /// A leader stays in office if the next configuration gives it the same quorum address. Apache
    /// ZooKeeper compares resolved addresses, so a name that fails to resolve at that moment makes
    /// its leader step down. That can leave no server able to commit (ZOOKEEPER-4708).
    #[test]
    fn quorum_address_is_compared_without_name_resolution() {
        let address = |member: &str| {
            let members = Members::read(format!("server.1={member}").as_bytes()).unwrap();
            members.configuration().quorum_addresses.remove(&ServerId(1))
        };
        let before = address("nowhere.invalid:1:2");
        assert_eq!(address("nowhere.invalid:1:4:participant;127.0.0.1:5"), before);
        assert_ne!(address("nowhere.invalid:6:2"), before);
    }
}
