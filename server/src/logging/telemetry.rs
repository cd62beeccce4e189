//! Sets up logging.
//!
//! `ZAB_LOG` is a level (`debug`) or a filter (`info,zab_server::peers=debug`). `ZAB_LOG_FORMAT` is
//! `text`, the default, or `json`.

use std::io::{self, IsTerminal as _};

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::logging::log_limit::{AUDIT_TARGET, LogLimit};
use crate::logging::{journal, log_files};

/// The modules that filters for 0.2.0 name at the top level, by the module that contains them.
const NESTED_MODULES: &[(&str, &[&str])] = &[
    ("admin", &["backup_source", "endpoints"]),
    ("logging", &["log_limit", "report_log", "telemetry"]),
    ("monitoring", &["http"]),
    ("network", &["listening", "resolver"]),
    ("runtime", &["disk_space", "limits", "thread_priority"]),
    ("security", &["authentication", "certificates"]),
    ("server", &["reconfigured", "recovery", "standby"]),
    ("storage", &["housekeeping", "log_thread", "spool"]),
];

/// An invalid value of a logging variable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("environment variable {variable}: expected {expected}, found {found:?}")]
pub struct Error {
    variable: &'static str,
    expected: &'static str,
    found: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Text,
    Json,
}

/// Starts logging. Call this once, before anything is logged. `level` replaces `ZAB_LOG`.
///
/// # Errors
/// If `ZAB_LOG` or `ZAB_LOG_FORMAT` is invalid.
pub fn start(level: Option<&str>) -> Result<(), Error> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let level = level.map(str::to_owned).or_else(|| variable("ZAB_LOG"));
    let filter = filter(level.clone())?;
    let limit = LogLimit::default();
    let lines = tracing_subscriber::fmt::layer().with_writer(log_files::Router);
    let all = tracing_subscriber::registry().with(filter).with(limit.clone());
    // If a subscriber is already installed, as in tests, keep it.
    let _ = match format(variable("ZAB_LOG_FORMAT"))? {
        Format::Text => {
            let file = variable(log_files::LOG_FILE).or(variable(log_files::AUDIT_FILE));
            let lines = lines.with_ansi(io::stderr().is_terminal() && file.is_none());
            all.with(lines).try_init()
        }
        Format::Json => {
            let lines = lines.json().flatten_event(true);
            all.with(lines).try_init()
        }
    };
    journal::report_panics();
    limit.start_reporting();
    if let Some(module) = level.as_deref().and_then(bare_module) {
        tracing::warn!(
            "environment variable ZAB_LOG: {module:?} is not a level and is read as a module \
             name, which is deprecated. Use a level (error, warn, info, debug, trace) or \
             {module}=trace"
        );
    }
    Ok(())
}

/// Whether the log is in JSON, so that a collector may expect no other lines from the process.
pub(crate) fn is_json() -> bool {
    format(std::env::var("ZAB_LOG_FORMAT").ok()) == Ok(Format::Json)
}

fn filter(level: Option<String>) -> Result<EnvFilter, Error> {
    let level = level.unwrap_or_else(|| "info".to_owned());
    let expected = "a level (error, warn, info, debug, trace) or a filter (info,zab_server=debug)";
    // A misspelled level would otherwise silence the log.
    let default = if bare_module(&level).is_some() { "warn," } else { "" };
    let nested = with_nested_modules(level.clone());
    let filter = EnvFilter::try_new(format!("{default}{nested},{AUDIT_TARGET}=info"));
    filter.map_err(|_| Error { variable: "ZAB_LOG", expected, found: level })
}

fn with_nested_modules(mut filter: String) -> String {
    for (parent, modules) in NESTED_MODULES {
        for module in *modules {
            let nested = format!("zab_server::{parent}::{module}");
            filter = filter.replace(&format!("zab_server::{module}"), &nested);
        }
    }
    // Filters for 0.4.0 use the earlier name of this module.
    filter.replace("admin::backup_source", "admin::client_port_http")
}

/// Returns the first part of a filter that is neither a level nor `module=level`.
fn bare_module(filter: &str) -> Option<&str> {
    filter.split(',').find(|part| !part.contains('=') && part.parse::<LevelFilter>().is_err())
}

fn format(name: Option<String>) -> Result<Format, Error> {
    match name.as_deref() {
        None | Some("text") => Ok(Format::Text),
        Some("json") => Ok(Format::Json),
        Some(other) => Err(Error {
            variable: "ZAB_LOG_FORMAT",
            expected: "text or json",
            found: other.to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_log_passes_every_filter() {
        for level in ["off", "error", "audit=off", "info,"] {
            let filter = filter(Some(level.to_owned())).unwrap();
            tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
                assert!(tracing::enabled!(target: AUDIT_TARGET, tracing::Level::INFO), "{level}");
            });
        }
    }

    #[test]
    fn filter_of_an_earlier_release_selects_the_same_module() {
        let filter = filter(Some("off,zab_server::telemetry=debug".to_owned())).unwrap();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(tracing::enabled!(tracing::Level::DEBUG));
        });
        let renamed = with_nested_modules("zab_server::backup_source=debug".to_owned());
        assert_eq!(renamed, "zab_server::admin::client_port_http=debug");
    }

    #[test]
    fn unknown_format_or_filter_is_refused_with_a_message() {
        assert_eq!(format(None), Ok(Format::Text));
        assert_eq!(format(Some("json".to_owned())), Ok(Format::Json));
        assert_eq!(
            format(Some("xml".to_owned())).unwrap_err().to_string(),
            "environment variable ZAB_LOG_FORMAT: expected text or json, found \"xml\""
        );
        assert!(filter(Some("info,zab_server=debug".to_owned())).is_ok());
        let misspelled = filter(Some("verbose".to_owned())).unwrap().to_string();
        assert_eq!(misspelled, "verbose=trace,audit=info,warn", "warnings are still logged");
        assert!(filter(Some("zab=loud".to_owned())).unwrap_err().to_string().contains("zab=loud"));
    }
}
