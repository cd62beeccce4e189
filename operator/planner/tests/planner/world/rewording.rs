//! Replaces every message of a stored status, as an operator with other wording would.
//!
//! The scripts run like that, so they fail if a decision reads a message. The replacement can be
//! undone, because some messages are copied to the output.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The fields of a status that have sentences.
const MESSAGES: [&str; 3] = ["message", "plan", "haltedReason"];
/// The first character of Unicode's private use area.
const PRIVATE: u32 = 0xE000;

pub(super) fn reworded<T: Serialize + DeserializeOwned>(status: &T) -> T {
    let mut value = serde_json::to_value(status).unwrap();
    reword(&mut value, false);
    serde_json::from_value(value).unwrap()
}

fn reword(value: &mut Value, is_message: bool) {
    let private = |it: char| char::from_u32(u32::from(it) + PRIVATE).filter(|_| it.is_ascii());
    match value {
        Value::String(text) if is_message => {
            *text = text.chars().map(|it| private(it).unwrap_or(it)).collect();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| reword(item, is_message)),
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, it)| reword(it, MESSAGES.contains(&name.as_str())));
        }
        _ => {}
    }
}

/// Returns `text` with the original messages.
pub(crate) fn restored(text: &str) -> String {
    let original = |it: char| char::from_u32(u32::from(it).checked_sub(PRIVATE)?);
    text.chars().map(|it| original(it).filter(char::is_ascii).unwrap_or(it)).collect()
}
