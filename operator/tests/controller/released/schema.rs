//! Compares two JSON schemas, of a CRD or of the chart's values.

use serde_json::{Value, json};

/// The keywords that accept less when their value increases.
const LOWER_BOUNDS: [&str; 4] = ["minimum", "minLength", "minItems", "minProperties"];
/// The keywords that accept less when their value decreases.
const UPPER_BOUNDS: [&str; 4] = ["maximum", "maxLength", "maxItems", "maxProperties"];
/// The keywords that do not affect validation.
const NOTES: [&str; 4] = ["description", "title", "$schema", "definitions"];
/// The keywords whose removal rejects or changes a stored object.
const KEPT: [&str; 2] = ["default", "x-kubernetes-preserve-unknown-fields"];

/// Returns one line for each way in which `new` may reject or change something that `old` accepted.
pub(crate) fn restrictions(old: &Value, new: &Value) -> Vec<String> {
    let mut comparison = Comparison { roots: [old, new], found: Vec::new() };
    comparison.compare(old, new, "$");
    comparison.found
}

struct Comparison<'a> {
    /// The old and the new root schema, for resolving references.
    roots: [&'a Value; 2],
    found: Vec<String>,
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, old: &'a Value, new: &'a Value, path: &str) {
        let (old, new) = (resolve(self.roots[0], old), resolve(self.roots[1], new));
        let Some(keywords) = new.as_object() else {
            self.found.push(format!("{path} is gone"));
            return;
        };
        for (name, field) in old["properties"].as_object().into_iter().flatten() {
            self.compare(field, &new["properties"][name], &format!("{path}.{name}"));
        }
        for keyword in KEPT.iter().filter(|it| !old[**it].is_null() && new[**it].is_null()) {
            self.found.push(format!("{path} has lost {keyword}"));
        }
        for (keyword, value) in keywords {
            match keyword.as_str() {
                "properties" => {}
                "items" | "additionalProperties"
                    if value.is_object() && old[keyword].is_object() =>
                {
                    self.compare(&old[keyword], value, &format!("{path}[]"));
                }
                "x-kubernetes-validations" => {
                    let known = rules(&old[keyword]);
                    let added = rules(value).into_iter().filter(|rule| !known.contains(rule));
                    self.found.extend(added.map(|rule| format!("{path} rule {rule}")));
                }
                _ if accepts_as_much(keyword, old, value) => {}
                _ => self.found.push(format!("{path} {keyword} {value}")),
            }
        }
    }
}

/// Whether `keyword` with the value `new` accepts all that the schema `old` did. An unknown keyword
/// must be unchanged.
fn accepts_as_much(keyword: &str, old: &Value, new: &Value) -> bool {
    let before = &old[keyword];
    let was_not = |kind: &str| !old["type"].is_null() && !list(&old["type"]).contains(&json!(kind));
    let is_subset =
        |small: &Value, large: &Value| list(small).iter().all(|it| list(large).contains(it));
    let bounds = before.as_f64().zip(new.as_f64());
    match keyword {
        _ if before == new || NOTES.contains(&keyword) => true,
        // These restrict only values of one type.
        "required" | "additionalProperties" if was_not("object") => true,
        "minLength" if was_not("string") => true,
        _ if LOWER_BOUNDS.contains(&keyword) => bounds.is_some_and(|(old, new)| new <= old),
        _ if UPPER_BOUNDS.contains(&keyword) => bounds.is_some_and(|(old, new)| new >= old),
        "type" | "enum" => !before.is_null() && is_subset(before, new),
        "required" => is_subset(new, before),
        "x-kubernetes-int-or-string" => old["type"] == "string" || old["type"] == "integer",
        _ => false,
    }
}

fn resolve<'a>(root: &'a Value, schema: &'a Value) -> &'a Value {
    let reference = schema["$ref"].as_str();
    reference.map_or(schema, |it| root.pointer(it.trim_start_matches('#')).unwrap())
}

/// Returns the items of an array, or a single value as a one-item list.
fn list(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items.clone(),
        Value::Null => Vec::new(),
        single => vec![single.clone()],
    }
}

fn rules(validations: &Value) -> Vec<String> {
    list(validations).iter().map(|it| it["rule"].as_str().unwrap().trim().to_owned()).collect()
}

/// Returns the fields with a default that `new` adds to an object of the `released` schemas.
pub(crate) fn new_defaults(released: &[&Value], new: &Value, path: &str) -> Vec<String> {
    if released.iter().all(|old| old.is_null()) {
        return new.get("default").map(|_| path.to_owned()).into_iter().collect();
    }
    let mut found = Vec::new();
    for (name, field) in new["properties"].as_object().into_iter().flatten() {
        let old: Vec<&Value> = released.iter().map(|old| &old["properties"][name]).collect();
        found.extend(new_defaults(&old, field, &format!("{path}.{name}")));
    }
    if let Some(items) = new.get("items") {
        let old: Vec<&Value> = released.iter().map(|old| &old["items"]).collect();
        found.extend(new_defaults(&old, items, &format!("{path}[]")));
    }
    found
}

#[test]
fn comparison_reports_each_restriction_and_no_relaxation() {
    let field = |schema: &Value| json!({ "properties": { "a": { "items": schema } } });
    let rule = json!({ "x-kubernetes-validations": [{ "rule": "self > 1" }] });
    let loose_and_strict = [
        (json!({ "maximum": 5 }), json!({ "maximum": 4 })),
        (json!({}), json!({ "maxLength": 4 })),
        (json!({ "minItems": 1 }), json!({ "minItems": 2 })),
        (json!({ "enum": ["A", "B"] }), json!({ "enum": ["A"] })),
        (json!({}), json!({ "enum": ["A"] })),
        (json!({ "type": ["string", "object"] }), json!({ "type": "string" })),
        (json!({ "required": ["a"] }), json!({ "required": ["a", "b"] })),
        (json!({}), json!({ "pattern": "^a" })),
        (json!({}), json!({ "additionalProperties": false })),
        (json!({}), rule),
        (json!({ "properties": { "b": {} } }), json!({})),
    ];
    for (loose, strict) in loose_and_strict {
        assert_eq!(restrictions(&field(&loose), &field(&strict)).len(), 1, "{loose} to {strict}");
        assert!(restrictions(&field(&strict), &field(&loose)).is_empty(), "{strict} to {loose}");
    }
    let defaulted = json!({ "properties": { "b": { "default": 1 } } });
    assert_eq!(new_defaults(&[&field(&json!({}))], &field(&defaulted), ""), [".a[].b"]);
}
