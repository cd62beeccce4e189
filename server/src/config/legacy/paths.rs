//! Chooses between two paths when Apache ZooKeeper and the first release read a line differently.
//!
//! The path that contains data wins, so an upgrade never makes a server start empty.

use std::path::Path;

use store::contents::Contents;

use super::syntax::{deprecate, in_java_syntax};
use crate::config::error::Error;
use crate::config::keys;
use crate::config::keys::key::Key;
use crate::config::settings::{Setting, Settings};

/// Selects `dynamicConfigFile` when both readings have one. `legacy` is the first release's
/// reading.
pub(super) fn choose_dynamic_file(settings: &mut Settings, legacy: &Setting) {
    let key = &keys::DYNAMIC_CONFIG_FILE;
    let Some(current) = settings.get(key).filter(|it| it.value != legacy.value) else { return };
    let is_legacy = !Path::new(&current.value).exists() && Path::new(&legacy.value).exists();
    if is_legacy { take_legacy(settings, key, legacy) } else { keep_current(settings, key, legacy) }
}

/// Selects `dataDir` and `dataLogDir`, given the first release's reading of both.
///
/// # Errors
/// If both readings of a key contain transactions. Either choice would hide acknowledged writes.
pub(super) fn choose_directories(
    settings: &mut Settings,
    data: Option<&Setting>,
    log: Option<&Setting>,
) -> Result<(), Error> {
    let of_log = |setting: &Setting| Contents::of_log(Path::new(&setting.value));
    // Before the first snapshot only the log shows which pair of directories was used.
    let log_is_legacy = log.map(of_log) > settings.get(&keys::DATA_LOG_DIR).map(of_log)
        && log.map(of_log) == Some(Contents::History);
    if let Some(legacy) = data {
        choose(settings, &keys::DATA_DIR, legacy, Contents::of_data, log_is_legacy)?;
    }
    let Some(legacy) = log else { return Ok(()) };
    let in_data_dir = settings.get(&keys::DATA_DIR).map(of_log);
    if settings.get(&keys::DATA_LOG_DIR).is_none() && in_data_dir > Some(of_log(legacy)) {
        settings.warn(format!(
            "{}: dataLogDir is ignored, because the log is in dataDir. Remove the line",
            legacy.location
        ));
        return Ok(());
    }
    let data_is_legacy = data.is_some_and(|it| Some(it) == settings.get(&keys::DATA_DIR));
    choose(settings, &keys::DATA_LOG_DIR, legacy, Contents::of_log, data_is_legacy)
}

fn choose(
    settings: &mut Settings,
    key: &Key,
    legacy: &Setting,
    contents: fn(&Path) -> Contents,
    legacy_wins_tie: bool,
) -> Result<(), Error> {
    let Some(current) = settings.get(key) else {
        take_legacy(settings, key, legacy);
        return Ok(());
    };
    let (current_path, legacy_path) = (Path::new(&current.value), Path::new(&legacy.value));
    let is_linked =
        current_path.canonicalize().is_ok_and(|it| Some(it) == legacy_path.canonicalize().ok());
    if current_path == legacy_path || is_linked {
        return Ok(());
    }
    let (in_current, in_legacy) = (contents(current_path), contents(legacy_path));
    if in_current == Contents::History && in_legacy == Contents::History {
        let problem = format!(
            "two directories hold data: {:?}, which release eb5989e used, and {:?}, which later \
             releases used. Rename the one whose data you do not want, then start again",
            legacy.value, current.value
        );
        return Err(current.error(key.name, &problem));
    }
    let is_tie = in_legacy == in_current && in_legacy > Contents::Nothing;
    if in_legacy > in_current || (is_tie && legacy_wins_tie) {
        take_legacy(settings, key, legacy);
    } else {
        keep_current(settings, key, legacy);
    }
    Ok(())
}

fn take_legacy(settings: &mut Settings, key: &Key, legacy: &Setting) {
    settings.forget_warnings_about(key.name);
    deprecate(settings, key.name, legacy.clone());
}

fn keep_current(settings: &mut Settings, key: &Key, legacy: &Setting) {
    let current = settings.get(key).expect("the caller checked that the key is set").clone();
    // A `\u` escape is the form that the warnings recommend, so it needs no warning.
    if legacy.value.eq_ignore_ascii_case(&in_java_syntax(&current.value))
        && legacy.value.contains("\\u")
    {
        return;
    }
    settings.forget_warnings_about(key.name);
    settings.warn(format!(
        "{}: {}: using {:?}, as ZooKeeper does. Release eb5989e read {:?}. If you mean that path, \
         write {}={}",
        current.location,
        key.name,
        current.value,
        legacy.value,
        key.name,
        in_java_syntax(&legacy.value)
    ));
}
