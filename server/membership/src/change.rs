//! Validates a `reconfig` request and computes the configuration that results from it.
//!
//! The checks and their order are those of Apache ZooKeeper 3.9.5 (`PrepRequestProcessor`). Two
//! checks are stricter, because the changes that Apache ZooKeeper lets through destroy the
//! ensemble:
//! - Two members may not share an address, even in a bulk change (a list of all members).
//! - The text of the new configuration must be readable by the other servers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use jute::ErrorCode;
use jute::frame::ELECTION_FRAME_LIMIT;
use jute::request::ReconfigRequest;
use zab::{ServerId, Zxid};

use crate::error::MembershipError;
use crate::groups::Groups;
use crate::member::{HostPort, Member};
use crate::members::{Members, read_member};

/// The maximum size of a configuration text. Every vote carries the text, and servers reject
/// election frames larger than 1.5 times this size.
const TEXT_BYTES_MAX: usize = ELECTION_FRAME_LIMIT / 3 * 2;

/// The limits that `zoo.cfg` puts on a reconfiguration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReconfigRules {
    /// The minimum number of voters. It is 2 with `standaloneEnabled`, where a single server is not
    /// an ensemble.
    pub voters_min: usize,
    /// The maximum number of addresses per member. It is 1 without `multiAddress.enabled`.
    pub addresses_max: usize,
}

/// The prefix of a `joining` entry that names the next leader, such as `leader=2`. This is a
/// zab-server extension, which Apache ZooKeeper rejects as a malformed line.
const LEADER_PREFIX: &str = "leader=";

/// Returns the leader that `request` names, if any.
///
/// # Errors
/// The value is not a server id, or that server is not a voter in `next`.
pub fn requested_leader(
    request: &ReconfigRequest<'_>,
    next: &Members,
) -> Result<Option<ServerId>, MembershipError> {
    let mut named =
        split_list(request.joining.or_empty()).filter_map(|it| it.strip_prefix(LEADER_PREFIX));
    let Some(id) = named.next() else { return Ok(None) };
    let number = id.parse().map_err(|_| {
        MembershipError::marshalling_error(format!("{id:?} is not a valid server id"))
    })?;
    match next.voters().any(|voter| voter == ServerId(number)) {
        true => Ok(Some(ServerId(number))),
        false => Err(MembershipError::bad_arguments(format!(
            "server {number} cannot be the leader because it is not a voter"
        ))),
    }
}

/// Applies `request` to `current` and returns the new configuration, with `version` as its version.
///
/// # Errors
/// The request is invalid. The error carries the code for the client.
pub fn apply_reconfig(
    request: &ReconfigRequest<'_>,
    current: &Members,
    version: Zxid,
    rules: ReconfigRules,
) -> Result<Members, MembershipError> {
    let expected = request.current_config_id;
    if expected != -1 && expected != current.version().0 {
        let reason = format!(
            "the request expects configuration version {expected:x}, but the current version \
                 is {}",
            current.version()
        );
        return Err(MembershipError { code: ErrorCode::BadVersion, reason });
    }
    let next = match request.new_members.as_str() {
        // With `standaloneEnabled`, an empty list is rejected like any list with too few voters.
        Some("") if rules.voters_min > 1 => {
            return Err(MembershipError::bad_arguments("the list of new members is empty"));
        }
        Some(all) => Members::read(all.replace(',', "\n").as_bytes())?.with_version(version),
        None => apply_incremental(
            current,
            request.joining.or_empty(),
            request.leaving.or_empty(),
            version,
        )?,
    };
    let voters = next.voters().count();
    if voters < rules.voters_min {
        let reason = format!("expected at least {} participants, found {voters}", rules.voters_min);
        return Err(MembershipError::bad_arguments(reason));
    }
    for (id, member) in next.servers() {
        if member.addresses.len() > rules.addresses_max {
            return Err(MembershipError::bad_arguments(format!(
                "server.{id}: expected one address"
            )));
        }
    }
    if let Some(reason) =
        find_address_conflict(next.servers()).or_else(|| check_text_round_trip(&next))
    {
        return Err(MembershipError::bad_arguments(reason));
    }
    Ok(next)
}

/// Returns an error message if other servers would reject the text of `members`, or would parse it
/// as a different configuration. Apache ZooKeeper drops the escapes when it passes a text on.
fn check_text_round_trip(members: &Members) -> Option<String> {
    let text = members.to_string();
    if text.len() > TEXT_BYTES_MAX {
        return Some(format!("the configuration text exceeds {TEXT_BYTES_MAX} bytes"));
    }
    text.contains('\\')
        .then(|| "an address contains characters that are not valid in a host name".to_owned())
}

/// Removes the `leaving` members from `current` and adds the `joining` ones. A joining member
/// replaces a member with the same id.
fn apply_incremental(
    current: &Members,
    joining: &str,
    leaving: &str,
    version: Zxid,
) -> Result<Members, MembershipError> {
    let (leader, joining): (Vec<_>, Vec<_>) =
        split_list(joining).partition(|line| line.starts_with(LEADER_PREFIX));
    if !leader.is_empty() && joining.is_empty() && split_list(leaving).next().is_none() {
        return Ok(current.clone().with_version(version));
    }
    if !current.groups().is_empty() {
        let reason = "a configuration with groups cannot be changed incrementally; send the full \
                      list of new members";
        return Err(MembershipError::bad_arguments(reason));
    }
    let mut servers = current.servers().clone();
    for id in split_list(leaving) {
        let id: i64 = id.parse().map_err(|_| {
            MembershipError::marshalling_error(format!("{id:?} is not a valid server id"))
        })?;
        servers.remove(&ServerId(id.cast_unsigned()));
    }
    for line in joining {
        let Some((key, value)) = line.split_once('=').filter(|(_, value)| !value.contains('='))
        else {
            return Err(MembershipError::bad_arguments(format!(
                "expected server.N=..., found {line:?}"
            )));
        };
        let number = key.rsplit('.').next().unwrap_or(key);
        let (id, member) = read_member(number, value)?;
        if member.client_addresses().next().is_none() {
            return Err(MembershipError::bad_arguments(format!(
                "server.{id}: the clientPort is missing"
            )));
        }
        servers.insert(id, member);
    }
    if servers.is_empty() {
        return Err(MembershipError::bad_arguments("the change would remove all members"));
    }
    Members::new(version, servers, Groups::default())
}

fn split_list(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// Returns an error message if two ports in `servers` would use the same address.
fn find_address_conflict(servers: &BTreeMap<ServerId, Member>) -> Option<String> {
    let mut taken: BTreeMap<(String, u16), ServerId> = BTreeMap::new();
    for (id, member) in servers {
        let peer_addresses = [member.quorum_addresses(), member.election_addresses()].concat();
        let is_taken = |client: &&HostPort| peer_addresses.iter().any(|peer| overlap(peer, client));
        if let Some(client) = member.client_addresses().find(is_taken) {
            return Some(format!(
                "server.{id} uses {client} as both its client address and a quorum or election \
                 address"
            ));
        }
        // As in Apache ZooKeeper, members may share a loopback or wildcard address, because each
        // may have its own network namespace.
        let addresses = peer_addresses.into_iter().chain(member.client_addresses().cloned());
        for address in addresses.filter(|it| !is_host_local(it)) {
            let key = (address.host.to_ascii_lowercase(), address.port);
            match taken.insert(key, *id) {
                Some(other) if other != *id => {
                    return Some(format!("server.{other} and server.{id} both use {address}"));
                }
                _ => {}
            }
        }
    }
    None
}

/// Whether the two addresses conflict when one server listens on both.
fn overlap(one: &HostPort, other: &HostPort) -> bool {
    let is_wildcard = one.is_wildcard() || other.is_wildcard();
    one.port == other.port && (is_wildcard || one.host.eq_ignore_ascii_case(&other.host))
}

/// Whether `address` is a wildcard or loopback address, whose meaning depends on the host.
fn is_host_local(address: &HostPort) -> bool {
    let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    address.is_wildcard()
        || address.host.eq_ignore_ascii_case("localhost")
        || address.host.parse().is_ok_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use jute::Text;

    use super::*;

    const RULES: ReconfigRules = ReconfigRules { voters_min: 1, addresses_max: 1 };

    fn reconfigure(joining: Text<'_>, new_members: Text<'_>) -> Result<Members, MembershipError> {
        let current = Members::read(b"server.1=a:1:2;3\nversion=100000000").unwrap();
        let (leaving, current_config_id) = (Text::NULL, -1);
        let request = ReconfigRequest { joining, leaving, new_members, current_config_id };
        apply_reconfig(&request, &current, Zxid(0x1_0000_0001), RULES)
    }

    fn join(lines: &str) -> Result<Members, MembershipError> {
        reconfigure(Text::from(lines), Text::NULL)
    }

    /// Apache ZooKeeper checks only the `joining` list. One mistake in a bulk change destroys its
    /// ensemble.
    #[test]
    fn shared_address_is_rejected_in_incremental_and_bulk_changes() {
        let first = "server.1=a:1:2;3";
        for other in ["a:1:5;6", "a:5:2;6", "a:2:5;6", "a:5:6;a:1", "A:1:5;6"] {
            let second = format!("server.4={other}");
            let all = format!("{first},{second}");
            for refused in [join(&second), reconfigure(Text::NULL, Text::from(&all))] {
                assert_eq!(refused.map_err(|it| it.code), Err(ErrorCode::BadArguments), "{other}");
            }
        }
        let all = format!("{first},server.4=a:4:5;6,server.5=b:1:2;3");
        assert!(reconfigure(Text::NULL, Text::from(&all)).is_ok());
    }

    #[test]
    fn client_port_must_differ_from_the_peer_ports_of_its_member() {
        assert_eq!(join("server.4=b:1:2;2").map_err(|it| it.code), Err(ErrorCode::BadArguments));
    }

    #[test]
    fn members_may_share_loopback_and_wildcard_addresses() {
        for host in ["127.0.0.1", "127.0.7.7", "localhost", "[::1]", "0.0.0.0", "[::]"] {
            for second in ["1:2;3", "2:4;5", "4:5;1", &format!("4:5;{host}:3")] {
                let lines = format!("server.4={host}:1:2;{host}:3,server.5={host}:{second}");
                assert_eq!(join(&lines).err(), None, "{lines}");
                assert_eq!(reconfigure(Text::NULL, Text::from(&lines)).err(), None, "{lines}");
            }
        }
    }

    /// Other servers would parse such a text as a different configuration, or fail to parse it.
    #[test]
    fn change_is_rejected_if_its_text_does_not_round_trip() {
        assert!(join("server.4=[::1]:1:2;3").is_ok());
        for host in ["a\\b", "a\\u12", "a\nserver.1 b", "a\rb", "b\u{fc}cher"] {
            let refused = join(&format!("server.4={host}:1:2;3")).map_err(|it| it.code);
            assert_eq!(refused, Err(ErrorCode::BadArguments), "{host:?}");
        }
    }

    /// Every vote carries the text, so an oversized one would block all elections.
    #[test]
    fn change_is_rejected_if_its_text_exceeds_the_election_frame() {
        let observers = |count| {
            let line = |id| format!("server.{id}=observer-{id}.example:1:2:observer;3,");
            (2..count).map(line).collect::<String>()
        };
        assert!(join(&observers(1000)).is_ok());
        assert_eq!(join(&observers(10_000)).map_err(|it| it.code), Err(ErrorCode::BadArguments));
    }
}
