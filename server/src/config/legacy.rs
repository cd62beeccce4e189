//! Preserves the meaning of configurations written for the first release (`eb5989e`).
//!
//! Each file is parsed twice: as Apache ZooKeeper reads it, and as that release did. If only the
//! first release's reading has a usable value for a key, that value applies with a deprecation
//! warning. If both have one, existing data decides for paths, and ZooKeeper's reading wins for
//! other keys.
//!
//! The submodules have that release's syntax, and the choice between two readings of a path.

mod syntax;

mod paths;

use std::collections::BTreeMap;
use std::path::Path;

use membership::{Member, properties};
use store::contents::{Contents, has_accepted_epoch};

use self::syntax::deprecate;
use super::error::{Error, Location};
use super::keys;
use super::keys::key::{Key, ValueType};
use super::settings::{Setting, Settings};

/// What to do with keys that only the first release recognised, such as `zookeeper.tickTime`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LegacyKeys {
    /// The keys are applied.
    Apply,
    /// The keys are ignored, as in release `5455eba`. Directories are still selected by their data.
    Ignore,
}

/// Both readings of a configuration.
#[derive(Debug)]
pub(super) struct Readings {
    current: Settings,
    legacy: BTreeMap<String, Setting>,
    legacy_keys: LegacyKeys,
}

impl Readings {
    /// Parses `content`, which was read from `file`.
    pub(super) fn parse(
        file: &Path,
        content: &[u8],
        legacy_keys: LegacyKeys,
    ) -> Result<Self, Error> {
        let legacy = syntax::parse(file, content);
        let (mut content, mut warnings) = (content.to_vec(), Vec::new());
        while let Err(malformed) = properties::parse(&content)
            && let Some(escaped) = syntax::escape_backslashes(&content, malformed.line)
        {
            content = escaped;
            warnings.push(format!(
                "{}: \\u without four hexadecimal digits is deprecated and is read literally. \
                 Write two backslashes",
                Location::Line(file.to_owned(), malformed.line)
            ));
        }
        let mut current = Settings::parse(file, &content)?;
        warnings.into_iter().for_each(|warning| current.warn(warning));
        Ok(Self { current, legacy, legacy_keys })
    }

    /// Returns the first release's reading of `dataDir` and `dataLogDir`, by key.
    pub(super) fn legacy_directories(&self) -> BTreeMap<&'static str, Setting> {
        let names = [keys::DATA_DIR.name, keys::DATA_LOG_DIR.name];
        names.into_iter().filter_map(|name| Some((name, self.legacy.get(name)?.clone()))).collect()
    }

    /// Applies the environment to both readings.
    pub(super) fn overlay(&mut self, environment: &BTreeMap<String, String>) -> Result<(), Error> {
        self.current.overlay(environment)?;
        let is_variable = |it: &Setting| matches!(it.location, Location::Variable(_));
        self.legacy.retain(|key, _| !self.current.named(key).is_some_and(is_variable));
        Ok(())
    }

    /// Selects the value of `dynamicConfigFile` from the two readings.
    pub(super) fn dynamic_file(&mut self) -> Option<Setting> {
        let key = &keys::DYNAMIC_CONFIG_FILE;
        if let Some(legacy) = self.legacy.remove(key.name) {
            if self.current.get(key).is_some() {
                paths::choose_dynamic_file(&mut self.current, &legacy);
            } else if self.legacy_keys == LegacyKeys::Apply && !self.lists_ensemble() {
                deprecate(&mut self.current, key.name, legacy);
            }
        }
        self.current.get(key).cloned()
    }

    /// Adds the dynamic configuration file. Its lines override those of the main file.
    pub(super) fn add_dynamic_file(&mut self, file: &Path, content: &[u8]) -> Result<(), Error> {
        let is_line = |it: &Setting| matches!(it.location, Location::Line(..));
        let beside = self.current.members().find(|(_, _, setting)| is_line(setting));
        if let Some((key, _, Setting { location, .. })) = beside {
            self.current.warn(format!(
                "{location}: {key} in the main file is deprecated when dynamicConfigFile is set. \
                 Move the line to {}",
                file.display()
            ));
        }
        let mut dynamic = Self::parse(file, content, LegacyKeys::Apply)?;
        dynamic.legacy.remove(keys::DYNAMIC_CONFIG_FILE.name);
        dynamic.current.remove(keys::DYNAMIC_CONFIG_FILE.name);
        // Only the first release accepted the prefix here, so there is no second reading to prefer.
        for (key, setting) in &dynamic.legacy {
            if dynamic.current.named(key).is_none() {
                deprecate(&mut dynamic.current, key, setting.clone());
            }
        }
        let is_misplaced = |key: &str| !keys::is_membership_key(key) && key != keys::VERSION.name;
        let main_file = self.current.file().display().to_string();
        for (key, Setting { location, .. }) in
            dynamic.current.iter().filter(|it| is_misplaced(it.0))
        {
            self.current.warn(format!(
                "{location}: {key} in a dynamicConfigFile is deprecated. Move the line to \
                 {main_file}"
            ));
        }
        let has_own_settings = dynamic.legacy.keys().any(|key| is_misplaced(key));
        self.current.append(dynamic.current);
        self.legacy.append(&mut dynamic.legacy);
        // The first release ignored the key. A reconfiguration would replace the file and drop its
        // other settings, which may include dataDir.
        if has_own_settings
            && self.current.flag(&keys::RECONFIG_ENABLED) == Ok(true)
            && let Some(Setting { location, .. }) = self.current.remove(keys::RECONFIG_ENABLED.name)
        {
            self.current.warn(format!(
                "{location}: reconfigEnabled is ignored until {} contains only the member list",
                file.display()
            ));
        }
        Ok(())
    }

    /// Merges both readings into settings in the current syntax. The data on disk decides where
    /// they disagree about a directory or about running standalone.
    pub(super) fn merge(mut self) -> Result<Settings, Error> {
        let data = self.legacy.remove(keys::DATA_DIR.name);
        let log = self.legacy.remove(keys::DATA_LOG_DIR.name);
        paths::choose_directories(&mut self.current, data.as_ref(), log.as_ref())?;
        let mut settings = self.merge_text();
        allow_standalone(&mut settings);
        Ok(settings)
    }

    /// Merges both readings without looking at any file.
    pub(super) fn merge_text(mut self) -> Settings {
        let lists_ensemble = self.lists_ensemble();
        let has_client_port = |line: &Setting| line.value.trim_end_matches(';').contains(';');
        let members = || self.current.members().map(|(_, _, line)| line);
        let members_name_client_port = members().next().is_some() && members().all(has_client_port);
        for (name, legacy) in std::mem::take(&mut self.legacy) {
            // These would contradict the server.N lines that both readings have.
            let is_overruled = (lists_ensemble && keys::is_membership_key(&name))
                || (members_name_client_port && name.starts_with(keys::CLIENT_PORT.name));
            match self.current.named(&name) {
                None if self.legacy_keys == LegacyKeys::Ignore || is_overruled => {}
                None => deprecate(&mut self.current, &name, legacy),
                Some(current) if current.value == legacy.value => {}
                Some(_) if !is_usable(&name, &legacy.value) => {}
                Some(current) if !is_usable(&name, &current.value) => {
                    self.current.forget_warnings_about(&name);
                    deprecate(&mut self.current, &name, legacy);
                }
                Some(current) => self.current.warn(format!(
                    "{}: {name}: using the value that Apache ZooKeeper reads. Release eb5989e \
                     read another value at {}. Keep one line, in ASCII and without backslashes",
                    current.location, legacy.location
                )),
            }
        }
        for key in keys::ALL {
            convert_value(&mut self.current, key);
        }
        self.current
    }

    fn lists_ensemble(&self) -> bool {
        self.current.members().nth(1).is_some()
    }
}

/// Whether `data_dir` holds transactions of a standalone server.
pub(super) fn has_standalone_history(data_dir: &Path, log_dir: &Path) -> bool {
    let contents = Contents::of_data(data_dir).max(Contents::of_log(log_dir));
    contents == Contents::History && !has_accepted_epoch(data_dir)
}

/// Whether the server can use `value` for the key called `name`.
fn is_usable(name: &str, value: &str) -> bool {
    if keys::server_number(name).is_some() {
        return Member::parse(value).is_ok();
    }
    match keys::find(name).map(|key| key.value_type) {
        Some(ValueType::Number(number)) => number.parse(value).is_some(),
        Some(ValueType::Flag(_)) => {
            ["true", "false", "yes", "no"].iter().any(|word| word.eq_ignore_ascii_case(value))
        }
        Some(ValueType::Secret(_)) => value.contains(':'),
        _ => !value.is_empty() && value.bytes().all(|byte| byte.is_ascii() && byte != b'\\'),
    }
}

/// Rewrites a value that only the first release understood.
fn convert_value(settings: &mut Settings, key: &Key) {
    let Some(setting) = settings.get(key).cloned() else { return };
    let is_refused = match key.value_type {
        ValueType::Number(number) => !number.accepts(&setting.value),
        ValueType::Flag(_) => settings.flag(key).is_err(),
        ValueType::Text(_) | ValueType::Secret(_) => return,
    };
    if !syntax::had_effect(key.name) {
        // The first release knew this as a key of ZooKeeper, and ignored any value.
        if is_refused && key.name == keys::RECONFIG_ENABLED.name && !setting.value.is_empty() {
            settings.remove(key.name);
            settings.warn(format!(
                "{}; the line is ignored. Invalid values are deprecated, so correct or remove it",
                setting.unexpected(key)
            ));
        }
        return;
    }
    let decimal = setting.value.parse::<i64>().ok();
    let value = match (key.value_type, setting.value.to_ascii_lowercase().as_str(), decimal) {
        (ValueType::Flag(_), "yes", _) => "true".to_owned(),
        (ValueType::Flag(_), "no", _) => "false".to_owned(),
        (ValueType::Number(number), _, Some(decimal)) if is_refused => {
            let legacy_max = match key.name {
                "snapCount" => 1 << 40,
                "preAllocSize" => 1 << 36,
                _ => number.max,
            };
            if !(number.min..=legacy_max).contains(&decimal) {
                return;
            }
            decimal.min(number.max).to_string()
        }
        (ValueType::Number(number), text, Some(decimal)) => {
            if let Some(octal) = number.parse(text).filter(|octal| *octal != decimal) {
                settings.warn(format!(
                    "{}: {}: {text} is octal and means {octal}, as in ZooKeeper. Release eb5989e \
                     read {decimal}. Remove the leading zero",
                    setting.location, key.name
                ));
            }
            return;
        }
        _ => return,
    };
    deprecate(settings, key.name, Setting { value, ..setting });
}

/// Lets a server run standalone despite invalid settings that the first release ignored in
/// standalone mode.
fn allow_standalone(settings: &mut Settings) {
    let Some(data_dir) = settings.get(&keys::DATA_DIR).map(|it| it.value.clone()) else { return };
    let log_dir = settings.get(&keys::DATA_LOG_DIR).map_or(&data_dir, |it| &it.value);
    let data_dir = Path::new(&data_dir);
    // A member that has lost its `server.N` lines must not start standalone.
    let is_member = !has_standalone_history(data_dir, Path::new(log_dir))
        && (has_accepted_epoch(data_dir)
            || data_dir.join("myid").exists()
            || settings.get(&keys::DYNAMIC_CONFIG_FILE).is_some());
    let members =
        Vec::from_iter(settings.members().map(|(key, _, it)| (key.to_owned(), it.clone())));
    match (&members[..], settings.flag(&keys::STANDALONE_ENABLED)) {
        ([], Ok(false)) if !is_member => {
            let removed = settings.remove(keys::STANDALONE_ENABLED.name);
            let location = removed.expect("only an explicit setting can be false").location;
            settings.warn(format!(
                "{location}: standaloneEnabled=false without server.N lines is deprecated. The \
                 server runs standalone. Remove the line"
            ));
        }
        // A standalone server opens neither its quorum nor its election port, so the first release
        // allowed them to be equal.
        ([(key, line)], Ok(true)) if Member::parse(&line.value).is_err() => {
            let fields = Vec::from_iter(line.value.split([':', ';']));
            let Some(pair) = fields.windows(2).rfind(|it| it[0] == it[1]) else { return };
            let Ok(port) = pair[0].parse::<u16>() else { return };
            let other = port.checked_add(1).unwrap_or(1);
            let value = line.value.replace(&format!(":{port}:{port}"), &format!(":{port}:{other}"));
            if Member::parse(&value).is_ok() {
                deprecate(settings, key, Setting { value, location: line.location.clone() });
            }
        }
        _ => {}
    }
}
