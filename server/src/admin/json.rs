//! Writes JSON incrementally, with the key order and the layout of Apache ZooKeeper.
//!
//! `serde_json` cannot pause within a document, so it formats only the single values. The layout
//! matters because health checks search for text such as `"error" : null`.

use std::fmt::Display;

use serde::Serialize;

use super::output::{Disconnected, Output};

/// A JSON document that is being written.
pub(super) struct JsonWriter {
    output: Output,
    /// The objects and arrays that are not closed yet, outermost first.
    open: Vec<Container>,
}

struct Container {
    is_object: bool,
    is_empty: bool,
}

impl JsonWriter {
    /// Starts a document, which is an object.
    pub(super) fn new(output: Output) -> Self {
        let mut writer = Self { output, open: Vec::new() };
        writer.object();
        writer
    }

    /// Writes a key of the current object. Its value must follow.
    pub(super) fn key(&mut self, key: impl Display) -> &mut Self {
        self.separate();
        self.new_line();
        self.scalar(&key.to_string());
        self.output.push(" : ");
        self
    }

    /// Writes a string, number, boolean or null.
    pub(super) fn value(&mut self, value: impl Serialize) {
        self.start_value();
        self.scalar(&value);
    }

    /// Writes a key and its value.
    pub(super) fn field(&mut self, key: &str, value: impl Serialize) {
        self.key(key).value(value);
    }

    /// Writes a key and an array of values.
    pub(super) fn list(&mut self, key: &str, values: impl IntoIterator<Item: Serialize>) {
        self.key(key).array();
        values.into_iter().for_each(|value| self.value(value));
        self.close();
    }

    pub(super) fn object(&mut self) {
        self.start_value();
        self.output.push("{");
        self.open.push(Container { is_object: true, is_empty: true });
    }

    pub(super) fn array(&mut self) {
        self.start_value();
        self.output.push("[");
        self.open.push(Container { is_object: false, is_empty: true });
    }

    /// Closes the innermost object or array.
    pub(super) fn close(&mut self) {
        match self.open.pop().expect("an object or array is open") {
            Container { is_object: false, .. } => self.output.push(" ]"),
            Container { is_empty: true, .. } => self.output.push(" }"),
            Container { is_empty: false, .. } => {
                self.new_line();
                self.output.push("}");
            }
        }
    }

    /// See [`Output::pause`].
    pub(super) async fn pause(&mut self) -> Result<(), Disconnected> {
        self.output.pause().await
    }

    /// Ends the document with the two keys that every response has, and sends the rest.
    pub(super) async fn finish(
        mut self,
        command: &str,
        error: Option<&str>,
    ) -> Result<(), Disconnected> {
        self.field("command", command);
        self.field("error", error);
        self.close();
        self.output.flush().await
    }

    /// Ends the document of a command that rejects its arguments. Its error comes first.
    pub(super) async fn reject(mut self, command: &str, error: &str) -> Result<(), Disconnected> {
        self.field("error", error);
        self.field("command", command);
        self.close();
        self.output.flush().await
    }

    fn start_value(&mut self) {
        if self.open.last().is_some_and(|container| !container.is_object) {
            self.separate();
            self.output.push(" ");
        }
    }

    fn separate(&mut self) {
        let container = self.open.last_mut().expect("an object or array is open");
        if !std::mem::take(&mut container.is_empty) {
            self.output.push(",");
        }
    }

    fn new_line(&mut self) {
        let depth = self.open.iter().filter(|container| container.is_object).count();
        write!(self.output, "\n{:1$}", "", 2 * depth);
    }

    fn scalar(&mut self, value: &impl Serialize) {
        self.output.push(&serde_json::to_string(value).expect("a single value is valid JSON"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn layout_matches_apache_zookeeper_and_text_is_escaped() {
        let (output, mut chunks) = Output::new();
        let mut json = JsonWriter::new(output);
        json.key("objects").array();
        for number in [1, 2] {
            json.object();
            json.list("a\"\n", [number, 7]);
            json.close();
        }
        json.close();
        json.list("none", [0; 0]);
        json.key("empty").object();
        json.close();
        json.finish("name", None).await.unwrap();
        let expected = r#"{
  "objects" : [ {
    "a\"\n" : [ 1, 7 ]
  }, {
    "a\"\n" : [ 2, 7 ]
  } ],
  "none" : [ ],
  "empty" : { },
  "command" : "name",
  "error" : null
}"#;
        assert_eq!(chunks.recv().await.unwrap(), expected);
    }
}
