//! Derives edits of every field of the `ZabCluster` spec from the CRD's schema.

use planner::crd::definition;
use planner::crd::spec::ZabClusterSpec;
use serde_json::{Value, json};

/// Sets the field at a JSON pointer. Null removes it.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    pub(crate) field: String,
    pub(crate) value: Value,
}

/// The schema of the spec.
pub(crate) struct Schema(Value);

impl Schema {
    pub(crate) fn new() -> Self {
        let root = &json!(definition().spec.versions[0].schema)["openAPIV3Schema"];
        Self(root["properties"]["spec"].clone())
    }

    /// Returns the removal of each field and of each block, and other values for each field.
    pub(crate) fn edits(&self) -> Vec<Edit> {
        let mut edits = Vec::new();
        add_edits(&self.0, "", &mut edits);
        edits
    }

    /// Returns `spec` after `edit`, unless that changes nothing or removes a required field.
    pub(crate) fn apply(&self, spec: &ZabClusterSpec, edit: &Edit) -> Option<ZabClusterSpec> {
        let mut edited = json!(spec);
        if edit.value.is_null() {
            let (parent, name) = edit.field.rsplit_once('/').unwrap();
            edited.pointer_mut(parent)?.as_object_mut()?.remove(name)?;
        } else {
            let (mut value, mut schema) = (&mut edited, &self.0);
            for name in edit.field.split('/').skip(1) {
                if value.is_null() || *value == json!([]) {
                    *value = smallest(schema, "");
                }
                (value, schema) = match name {
                    "0" => (&mut value[0], &schema["items"]),
                    _ => (&mut value[name], &schema["properties"][name]),
                };
            }
            *value = edit.value.clone();
        }
        serde_json::from_value(edited).ok().filter(|edited| edited != spec)
    }
}

fn add_edits(schema: &Value, field: &str, edits: &mut Vec<Edit>) {
    if schema["items"]["properties"].is_object() {
        return add_edits(&schema["items"], &format!("{field}/0"), edits);
    }
    let Some(properties) = schema["properties"].as_object() else {
        let values = examples(schema, field).into_iter();
        return edits.extend(values.map(|value| Edit { field: field.to_owned(), value }));
    };
    for (name, schema) in properties {
        let field = format!("{field}/{name}");
        add_edits(schema, &field, edits);
        edits.push(Edit { field, value: Value::Null });
    }
}

/// Returns a value that has only the required fields.
fn smallest(schema: &Value, field: &str) -> Value {
    if schema["type"] == "array" {
        return json!([smallest(&schema["items"], field)]);
    }
    if schema["properties"].is_null() {
        return examples(schema, field).remove(0);
    }
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    required.map(|name| (name, smallest(&schema["properties"][name], name))).collect()
}

/// Returns values for a field. Only a field with a syntax of its own needs a case here.
fn examples(schema: &Value, field: &str) -> Vec<Value> {
    let labels = json!({ "team": "a" });
    let example = match (field.rsplit('/').next().unwrap(), schema["type"].as_str()) {
        _ if let Some(values) = schema["enum"].as_array() => return values.clone(),
        (_, Some("boolean")) => return vec![json!(false), json!(true)],
        ("template", _) => {
            let host_network = json!({ "spec": { "hostNetwork": true } });
            return vec![host_network, json!({ "metadata": { "labels": labels } })];
        }
        ("config", _) => json!({ "maxClientCnxns": 10 }),
        ("limits" | "requests", _) => json!({ "memory": "1Gi" }),
        ("size", _) => json!("20Gi"),
        ("schedule", _) => json!("0 3 * * SUN"),
        ("timeZone", _) => json!("Europe/Berlin"),
        ("hostPattern", _) => json!("{pod}.example.com"),
        ("fenced" | "survivor" | "to", _) => json!("x-a-0"),
        (_, Some("integer")) => {
            json!(
                schema["default"].as_f64().or(schema["minimum"].as_f64()).unwrap_or(1.0) as i64 + 2
            )
        }
        (_, Some("array")) => smallest(schema, ""),
        (_, Some("object")) if schema["additionalProperties"].is_object() => labels,
        (_, Some("object")) => json!({}),
        _ => json!("a"),
    };
    vec![example]
}
