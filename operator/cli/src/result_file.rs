//! Writes a command's result to a file, such as the termination message of a Kubernetes container.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::Serialize;
use serde_json::json;

use crate::exit::Code;

/// The kubelet cuts a termination message to 4,096 bytes, which would break the JSON.
const BYTES_MAX: usize = 4000;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ResultFile {
    /// Also write the result or the error to this file, as JSON
    #[arg(long, value_name = "FILE")]
    result_file: Option<PathBuf>,
}

impl ResultFile {
    /// Writes `result`, if the option is given. The command's own error matters more than a failure
    /// to write it, so only the failure to write a success is returned.
    pub(crate) fn write(&self, result: &Result<impl Serialize>) -> Result<()> {
        let Some(path) = &self.result_file else { return Ok(()) };
        let line = match result {
            Ok(value) => serde_json::to_string(value)?,
            Err(error) => error_line(error),
        };
        let written = std::fs::write(path, line + "\n");
        if result.is_err() {
            return Ok(());
        }
        written.with_context(|| format!("cannot write the result to {}", path.display()))
    }
}

fn error_line(error: &anyhow::Error) -> String {
    let (mut message, code) = (format!("{error:#}"), Code::of(error) as u8);
    loop {
        let line = json!({"error": message, "exitCode": code}).to_string();
        if line.len() <= BYTES_MAX {
            return line;
        }
        message.truncate(message.floor_char_boundary(message.len() * 9 / 10));
        message.push_str("...");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_error_is_shortened_to_valid_json() {
        let line = error_line(&Code::Unusable.error(format!("start{}", "é\u{1}".repeat(5000))));
        assert!(line.len() <= BYTES_MAX);
        let value: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert!(value["error"].as_str().unwrap().starts_with("starté"));
        assert_eq!(value["exitCode"], 10);
    }
}
