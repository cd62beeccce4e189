//! Settings of the servers.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

/// Keys of `zoo.cfg` that the operator writes itself; prefixes end in a dot.
pub const OWNED_CONFIG_KEYS: [&str; 16] = [
    "dataDir",
    "dataLogDir",
    "clientPort",
    "clientPortAddress",
    "dynamicConfigFile",
    "standaloneEnabled",
    "reconfigEnabled",
    "peerType",
    "myid",
    "serverName",
    "quorumListenOnAllIPs",
    "server.",
    "group.",
    "weight.",
    "db.",
    "metricsProvider.",
];

/// `OWNED_CONFIG_KEYS` as CEL; a test holds the two together.
pub(super) const OWNED_CONFIG_RULE: &str = "self.all(k, !(k.replace('zookeeper.', '') in ['dataDir', 'dataLogDir', 'clientPort', 'clientPortAddress', 'dynamicConfigFile', 'standaloneEnabled', 'reconfigEnabled', 'peerType', 'myid', 'serverName', 'quorumListenOnAllIPs']) && !k.matches('^(zookeeper[.])?(server|group|weight|db|metricsProvider)[.].*'))";

/// One value of `config`: a line, or a number.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConfigValue(#[schemars(schema_with = "line_or_number")] pub String);

impl<'de> Deserialize<'de> for ConfigValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a text or a whole number")]
        enum Written {
            Text(String),
            Number(i64),
        }
        Ok(Self(match Written::deserialize(deserializer)? {
            Written::Text(text) => text,
            Written::Number(number) => number.to_string(),
        }))
    }
}

/// The bounds are those of texts, and stand here because a rule for what may be a number would cost
/// the API server too much.
fn line_or_number(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": 1024,
        "pattern": "^[^\\r\\n]*$",
    })
}
