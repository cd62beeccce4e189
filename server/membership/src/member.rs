//! One member line: `server.N=host:quorumPort:electionPort[:role][;[clientAddress:]clientPort]`. A
//! server with several addresses separates them with `|`. A second `;` precedes the address for
//! clients with TLS, and the first client address may then be empty.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use zab::Membership;

use crate::error::MembershipError;

/// The host that stands for all local addresses.
pub const WILDCARD_HOST: &str = "0.0.0.0";

/// A host name or address, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// A host name, an IPv4 address, or an IPv6 address without brackets.
    pub host: String,
    /// The port, at least 1.
    pub port: u16,
}

impl HostPort {
    /// Whether the host is the IPv4 or IPv6 wildcard address.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", Bracketed(&self.host), self.port)
    }
}

/// Formats a host as Java does before a `:`. An IPv6 address gets brackets and all eight groups.
struct Bracketed<'a>(&'a str);

impl fmt::Display for Bracketed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.parse::<Ipv6Addr>() {
            Ok(ip) => {
                let parts = ip.segments().map(|part| format!("{part:x}")).join(":");
                write!(f, "[{parts}]")
            }
            Err(_) if self.0.contains(':') || self.0.starts_with('[') => write!(f, "[{}]", self.0),
            Err(_) => f.write_str(self.0),
        }
    }
}

/// One member of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's addresses, sorted by host. There is at least one.
    pub addresses: Vec<Address>,
    /// The member's role: voter or observer.
    pub membership: Membership,
    /// The client address, if the line has one.
    pub client: Option<HostPort>,
    /// The address for clients with TLS, if the line has one.
    pub secure_client: Option<HostPort>,
}

/// One network address of a member, with its two peer ports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The host. It is resolved again for every connection.
    pub host: String,
    /// The port on which the member accepts learners while it is the leader.
    pub quorum_port: u16,
    /// The port on which the member accepts election connections.
    pub election_port: u16,
}

impl Member {
    /// Parses the value of a `server.N` line. Whitespace around each field is ignored.
    ///
    /// # Errors
    /// The line is malformed. The message is meant to follow a prefix such as `server.1: `.
    pub fn parse(text: &str) -> Result<Self, MembershipError> {
        let mut parts = text.trim_end_matches([';', ' ', '\t']).split(';').map(str::trim);
        let addresses = parts.next().unwrap_or_default();
        let mut client_address = |name| {
            let part = parts.next().filter(|part| !part.is_empty());
            part.map(|part| parse_client(name, part)).transpose()
        };
        let client = client_address("clientPort")?;
        let secure_client = client_address("secureClientPort")?;
        if parts.next().is_some() {
            return Err(invalid("a ';' follows the secureClientPort"));
        }
        let mut membership = None;
        let mut found = Vec::new();
        for address in addresses.split('|') {
            let (address, role) = parse_address(address.trim())?;
            found.push(address);
            if role.is_some() && membership.is_some() && role != membership {
                return Err(invalid("its addresses have different roles"));
            }
            membership = role.or(membership);
        }
        // Sort by the printed host, so that the order is the same after the line is read back.
        found.sort_by_cached_key(|it| {
            (Bracketed(&it.host).to_string().replace(['[', ']'], ""), it.clone())
        });
        let membership = membership.unwrap_or(Membership::Voter);
        Ok(Self { addresses: found, membership, client, secure_client })
    }

    /// Returns the addresses on which the member accepts clients, with or without TLS.
    pub fn client_addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.client.iter().chain(&self.secure_client)
    }

    /// Returns the addresses on which the member accepts learners.
    #[must_use]
    pub fn quorum_addresses(&self) -> Vec<HostPort> {
        let address = |it: &Address| HostPort { host: it.host.clone(), port: it.quorum_port };
        self.addresses.iter().map(address).collect()
    }

    /// Returns the quorum addresses as one string, which [`parse_address_list`] can parse.
    #[must_use]
    pub fn quorum_address_list(&self) -> String {
        format_address_list(&self.quorum_addresses())
    }

    /// Returns the addresses on which the member accepts election connections.
    #[must_use]
    pub fn election_addresses(&self) -> Vec<HostPort> {
        let address = |it: &Address| HostPort { host: it.host.clone(), port: it.election_port };
        self.addresses.iter().map(address).collect()
    }
}

/// Formats the member as Apache ZooKeeper does in a configuration text, always with its role.
impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Address { host, quorum_port, election_port }) in
            self.addresses.iter().enumerate()
        {
            let separator = if index == 0 { "" } else { "|" };
            write!(f, "{separator}{}:{quorum_port}:{election_port}", Bracketed(host))?;
        }
        f.write_str(match self.membership {
            Membership::Voter => ":participant",
            Membership::Observer => ":observer",
        })?;
        match (&self.client, &self.secure_client) {
            (Some(client), Some(secure)) => write!(f, ";{client};{secure}"),
            (Some(client), None) => write!(f, ";{client}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (None, None) => Ok(()),
        }
    }
}

/// Joins `addresses` into one string, separated by `|`.
#[must_use]
pub fn format_address_list(addresses: &[HostPort]) -> String {
    addresses.iter().map(HostPort::to_string).collect::<Vec<_>>().join("|")
}

/// Parses the output of [`format_address_list`]. Returns `None` if `text` is malformed.
#[must_use]
pub fn parse_address_list(text: &str) -> Option<Vec<HostPort>> {
    let read = |address: &str| {
        let (host, port) = split_host(address).ok()?;
        Some(HostPort { host, port: parse_port("quorumPort", port).ok()? })
    };
    text.split('|').map(read).collect()
}

fn invalid(reason: impl Into<String>) -> MembershipError {
    MembershipError::bad_arguments(reason)
}

fn parse_address(text: &str) -> Result<(Address, Option<Membership>), MembershipError> {
    let (host, rest) = split_host(text)?;
    let mut fields = rest.trim_end_matches(':').split(':').map(str::trim);
    let mut port = |name: &str| {
        let field = fields.next().ok_or_else(|| invalid(format!("the {name} is missing")))?;
        parse_port(name, field)
    };
    let (quorum_port, election_port) = (port("quorumPort")?, port("electionPort")?);
    if quorum_port == election_port {
        return Err(invalid(format!("quorumPort and electionPort are both {quorum_port}")));
    }
    let role = match fields.next().map(str::to_ascii_lowercase).as_deref() {
        None => None,
        Some("participant") => Some(Membership::Voter),
        Some("observer") => Some(Membership::Observer),
        Some(other) => return Err(invalid(format!("the role is {other:?}"))),
    };
    if let Some(more) = fields.next() {
        return Err(invalid(format!("{more:?} follows the role")));
    }
    Ok((Address { host, quorum_port, election_port }, role))
}

/// Splits `host:rest`, where the host may be an IPv6 address in brackets.
fn split_host(text: &str) -> Result<(String, &str), MembershipError> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(inner) => {
            let (host, rest) = inner.split_once(']').ok_or_else(|| invalid("a ']' is missing"))?;
            (host, rest.strip_prefix(':').unwrap_or(rest))
        }
        None => text.split_once(':').unwrap_or((text, "")),
    };
    if host.trim().is_empty() {
        return Err(invalid("the host is missing"));
    }
    if rest.is_empty() {
        return Err(invalid("the ports are missing"));
    }
    Ok((host.trim().to_owned(), rest))
}

fn parse_client(name: &str, text: &str) -> Result<HostPort, MembershipError> {
    match text.rsplit_once(':') {
        // As in Apache ZooKeeper, a port without a host means all local addresses.
        None => Ok(HostPort { host: WILDCARD_HOST.to_owned(), port: parse_port(name, text)? }),
        Some(_) => {
            let (host, port) = split_host(text)?;
            Ok(HostPort { host, port: parse_port(name, port.trim())? })
        }
    }
}

fn parse_port(name: &str, text: &str) -> Result<u16, MembershipError> {
    match text.parse() {
        Ok(port) if port != 0 => Ok(port),
        _ => Err(invalid(format!("the {name} is {text:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_formatted_as_in_apache_zookeeper() {
        for (line, printed) in [
            ("zk1:2888:3888", "zk1:2888:3888:participant"),
            ("zk1:2888:3888:observer", "zk1:2888:3888:observer"),
            ("zk1:2888:3888;2181", "zk1:2888:3888:participant;0.0.0.0:2181"),
            ("zk1:1:2:PARTICIPANT;10.0.0.1:2181", "zk1:1:2:participant;10.0.0.1:2181"),
            ("[fd00::1]:1:2;[::]:3", "[fd00:0:0:0:0:0:0:1]:1:2:participant;[0:0:0:0:0:0:0:0]:3"),
            ("[fe80::a%eth0]:1:2", "[fe80::a%eth0]:1:2:participant"),
            ("b:1:2|a:3:4:observer;5", "a:3:4|b:1:2:observer;0.0.0.0:5"),
            ("a:1:2;3;b:4", "a:1:2:participant;0.0.0.0:3;b:4"),
            ("a:1:2;;4", "a:1:2:participant;;0.0.0.0:4"),
            (" a : 1 : 2 : ; 3 ;", "a:1:2:participant;0.0.0.0:3"),
        ] {
            let member = Member::parse(line).unwrap();
            assert_eq!(member.to_string(), printed);
            assert_eq!(
                parse_address_list(&member.quorum_address_list()).unwrap().len(),
                member.addresses.len()
            );
        }
        let address = parse_address_list("[fd00:0:0:0:0:0:0:1]:1|b:2").unwrap();
        assert_eq!((address[0].port, address[1].host.as_str()), (1, "b"));
        assert_eq!(parse_address_list("b:1\n"), None);
    }

    #[test]
    fn invalid_line_is_rejected_with_a_reason() {
        for (line, reason) in [
            ("zk1", "the ports are missing"),
            ("", "the host is missing"),
            (":1:2", "the host is missing"),
            ("[ ]:1:2", "the host is missing"),
            ("zk1:2888", "the electionPort is missing"),
            ("zk1:2888:x", "the electionPort is \"x\""),
            ("zk1:0:1", "the quorumPort is \"0\""),
            ("zk1:1:1", "quorumPort and electionPort are both 1"),
            ("zk1:1:2:boss", "the role is \"boss\""),
            ("zk1:1:2:observer:3", "\"3\" follows the role"),
            ("zk1:1:2;70000", "the clientPort is \"70000\""),
            ("zk1:1:2|zk2:1", "the electionPort is missing"),
            ("zk1:1:2:observer|zk2:1:2:participant", "its addresses have different roles"),
            ("[::1:1:2", "a ']' is missing"),
            ("::1:1:2", "the host is missing"),
            ("a:1:2;3;x", "the secureClientPort is \"x\""),
            ("a:1:2;3;4;5", "a ';' follows the secureClientPort"),
        ] {
            assert_eq!(Member::parse(line), Err(invalid(reason)), "{line}");
        }
    }
}
