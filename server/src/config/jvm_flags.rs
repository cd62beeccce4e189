//! Reads the `-D` options in which deployments of Apache ZooKeeper keep its system properties: in
//! the variables of `zkServer.sh` and of Java, and in the files that these name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, mem};

use super::error::{Error, Location};
use super::keys;
use super::known_keys::is_known_property;
use super::secret::Secret;
use super::settings::{Setting, Settings};

/// The system properties by name.
pub(super) type Options = BTreeMap<String, Setting>;

/// The words of a JVM's options, each with the name of its source.
pub(super) type Words = Vec<(&'static str, String)>;

/// Returns the options that a JVM would have if `zkServer.sh` started it with `environment`. That
/// script splits its variables at whitespace and keeps quotes.
pub(super) fn options(environment: &BTreeMap<String, String>) -> Result<Options, Error> {
    Ok(options_in(&words(environment)?))
}

/// Returns all flags of such a JVM.
pub(super) fn words(environment: &BTreeMap<String, String>) -> Result<Words, Error> {
    let arguments = ["SERVER_JVMFLAGS", "JVMFLAGS"].into_iter().flat_map(|name| {
        let words = environment.get(name).into_iter().flat_map(|it| it.split_whitespace());
        words.map(move |word| (name, word.to_owned()))
    });
    words_of_jvm(arguments.collect(), environment, &Path::to_owned)
}

/// Returns all flags of a JVM. `resolve` returns the path under which we see one of its files.
pub(super) fn words_of_jvm(
    arguments: Words,
    environment: &BTreeMap<String, String>,
    resolve: &dyn Fn(&Path) -> PathBuf,
) -> Result<Words, Error> {
    let variable = |name: &'static str| {
        let words = split(environment.get(name).map_or("", String::as_str), false);
        Vec::from_iter(words.into_iter().map(|word| (name, word)))
    };
    let launcher = expand([variable("JDK_JAVA_OPTIONS"), arguments].concat(), "@", resolve)?;
    // A later option wins.
    let words = [variable("JAVA_TOOL_OPTIONS"), launcher, variable("_JAVA_OPTIONS")].concat();
    expand(words, "-XX:VMOptionsFile=", resolve)
}

/// Returns the `-D` options among the flags of a JVM.
pub(super) fn options_in(words: &Words) -> Options {
    let options = words.iter().filter_map(|(source, word)| {
        let option = word.strip_prefix("-D")?;
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let location = Location::JvmFlag(source);
        Some((name.to_owned(), Setting { value: value.to_owned(), location }))
    });
    options.collect()
}

/// Replaces each word that consists of `prefix` and a path with the words in that file.
pub(super) fn expand(
    words: Words,
    prefix: &str,
    resolve: &dyn Fn(&Path) -> PathBuf,
) -> Result<Words, Error> {
    let mut expanded = Vec::new();
    for (source, word) in words {
        // `@@` stands for an argument that starts with `@`.
        let Some(path) = word.strip_prefix(prefix).filter(|it| !it.starts_with('@')) else {
            expanded.push((source, word));
            continue;
        };
        let content = fs::read(resolve(Path::new(path))).map_err(|error| {
            let problem =
                format!("failed to read this file of options, named in {source}: {error}");
            Error::new(Location::File(path.into()), problem)
        })?;
        let words = split(&String::from_utf8_lossy(&content), prefix == "@");
        expanded.extend(words.into_iter().map(|word| (source, word)));
    }
    Ok(expanded)
}

/// Splits `text` as Java does: at whitespace outside quotes. An argument file also has comments,
/// and escapes within quotes, which end with their line.
fn split(text: &str, is_argument_file: bool) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\n' | '\r', _) if is_argument_file => {
                quote = None;
                words.push(mem::take(&mut word));
            }
            ('#', None) if is_argument_file => while letters.next_if(|it| *it != '\n').is_some() {},
            ('\\', Some(_)) if is_argument_file => match letters.next() {
                Some('\n' | '\r') => while letters.next_if(char::is_ascii_whitespace).is_some() {},
                Some('n') => word.push('\n'),
                Some('r') => word.push('\r'),
                Some('t') => word.push('\t'),
                Some('f') => word.push('\x0c'),
                other => word.extend(other),
            },
            ('"' | '\'', None) => quote = Some(letter),
            (_, Some(open)) if letter == open => quote = None,
            (_, None) if letter.is_ascii_whitespace() => words.push(mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.into_iter().chain([word]).filter(|word| !word.is_empty()).collect()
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
