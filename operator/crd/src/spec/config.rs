//! `spec.config`: additional `zoo.cfg` settings.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

/// The `zoo.cfg` keys that are reserved for the operator. An entry that ends in a dot is a prefix.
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

/// The CEL rule that rejects [`OWNED_CONFIG_KEYS`]. A test checks that the two agree.
pub(super) const OWNED_CONFIG_RULE: &str = "self.all(k, !(k.replace('zookeeper.', '') in ['dataDir', 'dataLogDir', 'clientPort', 'clientPortAddress', 'dynamicConfigFile', 'standaloneEnabled', 'reconfigEnabled', 'peerType', 'myid', 'serverName', 'quorumListenOnAllIPs']) && !k.matches('^(zookeeper[.])?(server|group|weight|db|metricsProvider)[.].*'))";

/// The value of a setting: a single-line string or an integer.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConfigValue(#[schemars(schema_with = "line_or_number")] pub String);

impl<'de> Deserialize<'de> for ConfigValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a string or an integer")]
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

/// Returns the schema of a [`ConfigValue`]. The bounds apply only to strings. They are schema
/// keywords because a CEL rule on an int-or-string value would exceed the API server's cost limit.
fn line_or_number(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": 1024,
        "pattern": "^[^\\r\\n]*$",
    })
}
