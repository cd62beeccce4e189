//! Parses JSON text into the resources' types.

use serde::de::DeserializeOwned;

/// Parses through a `Value`, as the other tests do. Every further serde input, such as a string or
/// YAML, would compile and optimize the deserializers of the Kubernetes types once more.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_value(serde_json::from_str(text)?)
}
