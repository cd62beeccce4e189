//! The results of all parts of the benchmark, as they are saved in JSON.

use std::collections::BTreeMap;

use anyhow::Result;
use e2e::machine::Machine;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::compare::results::{RowResult, Throughput};
use crate::parts::clickhouse::{Starts, ToolRun};
use crate::parts::etcd::Etcd;
use crate::parts::failover::{Fault, Trial};
use crate::parts::fan_out::FanOut;
use crate::parts::java_client::ClientRun;
use crate::parts::join::Join;
use crate::parts::keeper::Keeper;
use crate::parts::large_tree::LargeTree;
use crate::parts::limit::Limit;
use crate::parts::memory::{Growth, Item};
use crate::parts::reconnect::Reconnect;
use crate::parts::restart::Restarts;
use crate::parts::zones::{Layout, Setting};
use crate::parts::{find, proxy};

/// A part of the benchmark that can run alone.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// Throughput, latency and CPU time per operation.
    Throughput,
    /// The throughput rows for one server, beside ClickHouse Keeper.
    Keeper,
    /// Latency and throughput with a delay between the voters.
    Zones,
    /// The hardware's limit: a stub server, in turn with zab-server.
    Limit,
    /// Workloads through Apache ZooKeeper's Java client and Curator.
    JavaClient,
    /// Thousands of TLS clients reconnect within a second.
    Reconnect,
    /// An empty follower joins an ensemble under load.
    Join,
    /// The restart from a snapshot and from the log.
    Restart,
    /// The cost of a write with one and with ten million znodes.
    LargeTree,
    /// The start, the memory and the `zab` commands with a tree like ClickHouse's.
    Clickhouse,
    /// What real clients notice when the leader fails or freezes.
    Failover,
    /// The memory per znode, session and watch.
    Memory,
    /// One change to many watchers.
    FanOut,
    /// etcd under its own benchmark tool.
    Etcd,
    /// The latency, throughput and memory of `zab proxy`.
    Proxy,
    /// The time and memory of `zab find`, and the latency of other clients meanwhile.
    Find,
}

impl Part {
    /// The parts that run by default. `Clickhouse` also times `zab find`.
    pub const DEFAULT: [Self; 15] = [
        Self::Throughput,
        Self::Keeper,
        Self::Zones,
        Self::Limit,
        Self::JavaClient,
        Self::Reconnect,
        Self::Restart,
        Self::Join,
        Self::LargeTree,
        Self::Clickhouse,
        Self::Failover,
        Self::Memory,
        Self::FanOut,
        Self::Etcd,
        Self::Proxy,
    ];
}

/// A result for each server that has one, by the server's name in reports.
pub type ByServer<T> = BTreeMap<String, T>;

/// Why a measurement has no result.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Missing {
    /// Whether it failed. Otherwise, this machine lacks a tool or a privilege.
    pub is_failure: bool,
    /// The error.
    pub reason: String,
}

/// The latest run of a part.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartRun {
    /// The version and commit of zab-server.
    pub version: String,
    /// The version of the JVM.
    pub java: String,
    /// How long the part took.
    pub seconds: f64,
}

/// All results.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(missing_docs, reason = "a field has the results of the part of the same name")]
pub struct Results {
    /// The machine and the versions of the latest run with the part `Throughput`.
    pub machine: Machine,
    /// The parts that have run.
    pub parts: BTreeMap<Part, PartRun>,
    /// The measurements without a result, by their name and server.
    pub missing: BTreeMap<String, Missing>,
    #[serde(flatten)]
    pub throughput: Throughput,
    pub failover: BTreeMap<Fault, ByServer<Vec<Trial>>>,
    pub memory: BTreeMap<Item, ByServer<Growth>>,
    pub reconnect: ByServer<Vec<Reconnect>>,
    pub restart: ByServer<Restarts>,
    pub fan_out: ByServer<FanOut>,
    pub limit: Option<Limit>,
    pub etcd: Option<Etcd>,
    pub proxy: Vec<proxy::Round>,
    pub find: Vec<find::Search>,
    pub java_client: ByServer<Vec<ClientRun>>,
    pub join: ByServer<Vec<Join>>,
    pub large_tree: ByServer<Vec<LargeTree>>,
    pub clickhouse: ByServer<Vec<Starts>>,
    pub tools: Vec<ToolRun>,
    pub zones: BTreeMap<Layout, Vec<Setting>>,
    pub keeper: Option<Keeper>,
}

impl Results {
    /// Whether any measurement failed.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        let mut rows = self.throughput.rows().chain(self.keeper.iter().flat_map(|it| &it.rows));
        rows.any(RowResult::has_failure) || self.missing.values().any(|missing| missing.is_failure)
    }

    /// Returns compact JSON, with one line for each field so that a diff shows which parts ran.
    pub fn to_json(&self) -> Result<String> {
        let mut value = serde_json::to_value(self)?;
        round(&mut value);
        let fields = value.as_object().into_iter().flatten();
        let lines = Vec::from_iter(fields.map(|(name, value)| format!("\"{name}\":{value}")));
        Ok(format!("{{\n{}\n}}\n", lines.join(",\n")))
    }
}

/// Rounds all fractions to five significant digits, which is more than any measurement has.
fn round(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(round),
        Value::Object(fields) => fields.values_mut().for_each(round),
        _ if value.is_f64() => {
            *value = value.as_f64().and_then(|it| format!("{it:.4e}").parse::<f64>().ok()).into();
        }
        _ => {}
    }
}
