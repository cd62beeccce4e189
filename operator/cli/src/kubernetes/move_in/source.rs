//! What the command knows of the source, and the facts that follow from it directly.

use std::collections::BTreeMap;

use anyhow::Result;
use membership::Member;
use serde_json::Value;

use super::server::Server;
use crate::exit::Code;

/// The source, and the objects of Kubernetes that matter for its move.
pub(super) struct Source {
    pub(super) set: Value,
    /// The servers that run, by pod name. There is at least one.
    pub(super) servers: Vec<Server>,
    /// The owner of the StatefulSet, then the owner of that, and so on.
    pub(super) owners: Vec<Value>,
    /// The Deployments of Pravega's operator, if that owns the StatefulSet.
    pub(super) pravega_operators: Vec<Value>,
    /// The schema of the installed CRD `ZabCluster`, or null.
    pub(super) schema: Value,
    /// The Deployments of zab's operator that the user may see.
    pub(super) operators: Vec<Value>,
    /// The objects of these kinds in the namespace.
    pub(super) services: Vec<Value>,
    pub(super) claims: Vec<Value>,
    pub(super) policies: Vec<Value>,
    pub(super) ensembles: Vec<Value>,
}

impl Source {
    pub(super) fn name(&self) -> &str {
        name(&self.set)
    }

    pub(super) fn namespace(&self) -> &str {
        text(&self.set["metadata"]["namespace"])
    }

    pub(super) fn first(&self) -> &Server {
        &self.servers[0]
    }

    /// Returns the names of all pods, including those that do not run.
    pub(super) fn pods(&self) -> Vec<String> {
        let start = self.set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        let ordinals = start..start + self.set["spec"]["replicas"].as_u64().unwrap_or(1);
        ordinals.map(|ordinal| format!("{}-{ordinal}", self.name())).collect()
    }

    /// Returns the plaintext client port, which may be only in the server's own member line.
    pub(super) fn client_port(&self) -> Option<u16> {
        let server = self.first();
        let in_line = || {
            let line = server.get(&format!("server.{}", server.id.as_ref()?))?;
            Some(Member::parse(line).ok()?.client?.port)
        };
        server.get("clientPort").and_then(|port| port.parse().ok()).or_else(in_line)
    }

    /// Whether a port of a Service or a NetworkPolicy, a number or a name, is the client port.
    pub(super) fn is_client_port(&self, port: &Value) -> bool {
        let named = items(&self.first().container["ports"]).find(|it| it["name"] == *port);
        let number = port.as_u64().or_else(|| named?["containerPort"].as_u64());
        number.is_some() && number == self.client_port().map(u64::from)
    }
}

/// Returns the members in the settings of `server`, by id.
pub(super) fn members(server: &Server) -> Result<BTreeMap<i64, Member>> {
    let lines = server.settings.iter().filter_map(|(key, line)| {
        let id = key.strip_prefix("server.")?.parse().ok()?;
        let member = Member::parse(line).map_err(|error| refusal(format!("{key}: {error}")));
        Some(member.map(|member| (id, member)))
    });
    lines.collect()
}

pub(super) fn refusal(message: impl Into<String>) -> anyhow::Error {
    Code::Conflict.error(message)
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
