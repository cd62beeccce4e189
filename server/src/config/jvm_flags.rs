//! Reads the `-D` options in which deployments of Apache ZooKeeper keep its system properties: in
//! the variables of `zkServer.sh` and of Java, and in the files that these name.

use std::collections::BTreeMap;
use std::path::Path;

use membership::jvm_flags::{SERVER_VARIABLES, Words, of_jvm, property, script_arguments};

use super::error::{Error, Location};
use super::keys;
use super::keys::known_keys::is_known_property;
use super::keys::security_keys;
use super::secret::Secret;
use super::settings::{Setting, Settings};

/// The system properties by name.
pub(super) type Options = BTreeMap<String, Setting>;

/// Returns the options that a JVM would have if `zkServer.sh` started it with `environment`.
pub(super) fn options(environment: &BTreeMap<String, String>) -> Result<Options, Error> {
    Ok(options_in(&words(environment)?))
}

/// Returns all flags of such a JVM.
pub(super) fn words(environment: &BTreeMap<String, String>) -> Result<Words, Error> {
    let arguments = script_arguments(&SERVER_VARIABLES, environment);
    of_jvm(arguments, environment, &|source, path| read(source, path, Path::new(path)))
}

/// Reads the file of options that `source` names as `path`, and that we see as `resolved`.
pub(super) fn read(source: &str, path: &str, resolved: &Path) -> Result<Vec<u8>, Error> {
    tls::small_file::read(resolved).map_err(|error| {
        let problem = format!("failed to read this file of options, named in {source}: {error}");
        Error::new(Location::File(path.into()), problem)
    })
}

/// Returns the `-D` options among the flags of a JVM.
pub(super) fn options_in(words: &Words) -> Options {
    let options = words.iter().filter_map(|(source, word)| {
        let (name, value) = property(word)?;
        let location = Location::JvmFlag(source);
        Some((name.to_owned(), Setting { value: value.to_owned(), location }))
    });
    options.collect()
}

/// Returns all system properties, whether or not they are settings.
pub(super) fn properties(options: &Options) -> BTreeMap<String, Secret> {
    options.iter().map(|(name, setting)| (name.clone(), Secret::new(&setting.value))).collect()
}

/// Adds the options to `settings`. A key in `zoo.cfg` wins, as in Apache ZooKeeper. Options for the
/// JVM and for Java libraries are skipped silently.
pub(super) fn apply(settings: &mut Settings, options: &Options) {
    for (property, setting) in options {
        let setting = setting.clone();
        let name = property.strip_prefix("zookeeper.");
        let own = keys::find(name.unwrap_or(property));
        if let Some(key) = keys::find_by_property(property) {
            settings.set_default(key.name, setting);
        } else if let Some(key) = own.filter(|key| key.name.starts_with("zab.")) {
            settings.set_default(key.name, setting);
        } else if let Some(key) = own {
            let fix = key.property.map_or_else(
                || format!("Set {} in zoo.cfg", key.name),
                |property| format!("Write -D{property}"),
            );
            let location = setting.location;
            settings
                .warn(format!("{location}: {property} is ignored, as in Apache ZooKeeper. {fix}"));
        } else if let Some(name) = name.filter(|name| is_known_property(name))
            && settings.named(property).is_none()
        {
            settings.set_default(name, setting);
        }
    }
}

/// Refuses a security setting that the server cannot apply. Returns a warning instead if it is
/// a JVM flag, and `zab.ignoreUnsafeJvmFlags` is set.
pub(super) fn refuse_unsafe(
    settings: &Settings,
    key: &str,
    setting: &Setting,
    problem: &str,
) -> Result<String, Error> {
    let ignore = &security_keys::IGNORE_UNSAFE_FLAGS;
    if !matches!(setting.location, Location::JvmFlag(_)) {
        return Err(setting.error(key, &format!("{problem}; remove the line")));
    }
    if !settings.flag(ignore)? {
        let remedy = format!("remove the flag, or set {}=true to ignore it", ignore.name);
        return Err(setting.error(key, &format!("{problem}; {remedy}")));
    }
    let warning = format!("ignored, because {} is true: {problem}", ignore.name);
    Ok(setting.error(key, &warning).to_string())
}
