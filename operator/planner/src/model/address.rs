//! The address of a server outside its Kubernetes cluster, and the `server.N` lines that carry it.
//!
//! [`Address`] is stored in `members.json`. Its stored names must not change.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::crd::spec::ServerServices;
use crate::model::quorum::ServerId;
use crate::names::{self, ports};

/// The number of node ports of each server: for clients, the quorum and elections.
const NODE_PORTS: i32 = 3;

/// The host and the ports of a server's own Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The host name or IPv4 address.
    #[serde(rename = "host")]
    pub host: String,
    /// The first of the server's node ports, if the address is that of a node.
    #[serde(rename = "nodePort", default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<i32>,
    /// Who connects to the address.
    #[serde(rename = "usage")]
    pub usage: Usage,
}

/// Who connects to an [`Address`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Usage {
    /// No client learns the address yet, because the operator has not reached it.
    #[serde(rename = "Unverified")]
    Unverified,
    /// Clients do. Servers use their names inside the Kubernetes cluster.
    #[serde(rename = "Clients")]
    Clients,
    /// Clients and servers do.
    #[serde(rename = "Site")]
    Site,
    /// Servers do, and no client learns the address.
    #[serde(rename = "TieBreaker")]
    TieBreaker,
}

impl Address {
    /// Returns the address that `services` gives to the server `id` in `pod`.
    pub fn new(services: &ServerServices, pod: &str, id: ServerId, usage: Usage) -> Self {
        let offset = NODE_PORTS * (i32::from(id.0) - 1);
        let node_port = services.first_node_port.map(|first| first.saturating_add(offset));
        Self { host: expand(&services.host_pattern, pod, id), node_port, usage }
    }

    /// Parses the line of a site's server. Returns `None` if the line has a name inside the
    /// Kubernetes cluster of the ensemble `cluster`.
    pub fn of_line(cluster: &str, line: &str) -> Option<Self> {
        let mut fields = line.split_once('=')?.1.split(':');
        let (host, quorum_port) = (fields.next()?, fields.next()?.parse::<i32>().ok()?);
        let is_internal = host.split('.').nth(1) == Some(&names::peers_service(cluster));
        (!is_internal).then(|| Self {
            host: host.to_owned(),
            node_port: (quorum_port != ports::QUORUM).then(|| quorum_port.saturating_sub(1)),
            usage: if line.contains(';') { Usage::Site } else { Usage::TieBreaker },
        })
    }

    /// Returns the client port, the quorum port and the election port.
    pub fn ports(&self) -> [i32; 3] {
        self.node_port.map_or(ports::USUAL, |first| [0, 1, 2].map(|it| first.saturating_add(it)))
    }

    /// Returns the host and the client port, as in a connect string.
    pub fn client(&self) -> String {
        format!("{}:{}", self.host, self.ports()[0])
    }

    /// Returns the host with the quorum port, and with the election port.
    pub fn peers(&self) -> [String; 2] {
        [1, 2].map(|index| format!("{}:{}", self.host, self.ports()[index]))
    }

    /// Returns the host with each of the three ports.
    pub fn all(&self) -> [String; 3] {
        self.ports().map(|port| format!("{}:{port}", self.host))
    }

    /// Whether the other servers connect to this address.
    pub fn is_of_site(&self) -> bool {
        matches!(self.usage, Usage::Site | Usage::TieBreaker)
    }

    /// Whether clients learn this address.
    pub fn is_advertised(&self) -> bool {
        matches!(self.usage, Usage::Clients | Usage::Site)
    }
}

/// Replaces `{pod}` and `{id}` in `pattern`.
pub fn expand(pattern: &str, pod: &str, id: ServerId) -> String {
    pattern.replace("{pod}", pod).replace("{id}", &id.to_string())
}

/// Returns the name that a certificate needs for all hosts of `services`. The CRD allows
/// placeholders only in the first label, so scaling needs no new certificate.
pub fn certificate_name(services: &ServerServices) -> String {
    match services.host_pattern.split_once('.') {
        Some((first, domain)) if first.contains('{') => format!("*.{domain}"),
        _ => services.host_pattern.clone(),
    }
}

/// Returns why `services` would not give each server an address of its own.
pub fn problem(services: &ServerServices) -> Option<&'static str> {
    (!services.host_pattern.contains('{') && services.first_node_port.is_none()).then_some(
        "all servers would have the same address; put {pod} or {id} into hostPattern, or set \
         firstNodePort",
    )
}

/// Returns the client host in the `value` of a `server.N` line, if it is a numbered Service of the
/// server's ensemble.
fn advertised_service(value: &str) -> Option<&str> {
    let (peer, client) = value.split_once(';')?;
    let cluster = peer.split('.').nth(1)?.strip_suffix(&names::peers_service(""))?;
    let (host, _) = client.split_once(':')?;
    // The cluster's domain may follow.
    let [service, _, "svc", ..] = Vec::from_iter(host.split('.'))[..] else { return None };
    names::is_numbered_service(cluster, service).then_some(host)
}

/// The voters in a server's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    /// The version, which is 0 until a leader has committed the list.
    pub version: i64,
    /// The `server.N` line of each voter, in the form that the operator writes.
    pub voters: BTreeMap<ServerId, String>,
    /// The hosts of the numbered Services that voters advertise. The lines in `voters` lack them.
    pub services: BTreeMap<ServerId, String>,
}

impl MemberList {
    /// Parses the text of a configuration.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>) -> Self {
        let mut list = Self::default();
        for line in lines {
            let Some((key, value)) = line.split_once('=') else { continue };
            match key.strip_prefix("server.").and_then(|id| id.parse().ok()) {
                Some(id) if value.contains(":participant") => {
                    let service = advertised_service(value);
                    let host = format!(";{}:", service.unwrap_or("0.0.0.0"));
                    list.voters.insert(ServerId(id), line.replace(&host, ";"));
                    list.services.extend(service.map(|host| (ServerId(id), host.to_owned())));
                }
                _ if key == "version" => list.version = i64::from_str_radix(value, 16).unwrap_or(0),
                _ => {}
            }
        }
        list
    }

    /// Returns the ids of the voters.
    pub fn ids(&self) -> BTreeSet<ServerId> {
        self.voters.keys().copied().collect()
    }
}
