//! Compares a configuration with the settings of the Apache ZooKeeper that it is to replace.
//!
//! A start script can add flags anywhere, so only the running process shows all of them. Messages
//! name no values, because a command line or an environment may have passwords.

mod side_effects;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use membership::jvm_flags::{Words, expand, of_jvm};

use super::error::{Error, Location};
use super::jvm_flags::{self, Options};
use super::keys;
use super::keys::key::Default;
use super::keys::unsupported_keys;
use super::load::Config;
use super::settings::{Setting, Settings};
use super::unread::{concerns_security, without_prefix};

/// The size above which the last argument of a JVM is not taken for a `zoo.cfg`.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// Returns a warning for each setting in which `config` differs from a running Apache ZooKeeper
/// with the same configuration file or data directory, and for each side effect of a switch.
///
/// # Errors
/// If a difference may let in clients that ZooKeeper keeps out, or if its flags cannot be read.
pub fn compare(
    config: &Config,
    environment: &BTreeMap<String, String>,
) -> Result<Vec<String>, Error> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let jvms = processes.filter_map(|it| Jvm::read(it.path()));
    let jvms = Vec::from_iter(jvms.filter_map(|it| Some((it.config_file(config)?, it))));
    if jvms.is_empty() {
        tracing::info!(
            "no running Apache ZooKeeper was found with this dataDir, so its flags are not compared"
        );
    }
    let jvm = jvms.first().map(|it| &it.1);
    let words = jvm.map(Jvm::words).transpose()?.unwrap_or_default();
    let mut files = vec![config.process.file.clone()];
    files
        .extend(jvms.iter().map(|it| it.0.clone()).filter(|it| !is_same(it, &config.process.file)));
    let mut warnings = side_effects::lost_features(config, environment, words, &files);
    warnings.extend(side_effects::new_ports(config, jvm.and_then(Jvm::ports).as_ref()));
    for (file, jvm) in jvms {
        let ours = settings(&config.process.file, environment, &jvm_flags::options(environment)?)?;
        let their_options = jvm_flags::options_in(&jvm.words()?);
        let theirs = settings(&file, &BTreeMap::new(), &their_options)?;
        warnings.extend(config.process.tls.refuse_revocation(&ours, &their_options)?);
        let (refused, others) = differences(&ours, &theirs);
        let error = |problem| Error::new(Location::File(jvm.directory.clone()), problem);
        warnings.extend(others.into_iter().map(|it| error(it).to_string()));
        if !refused.is_empty() {
            return Err(error(refused.join(". ")));
        }
        tracing::info!("compared with the Apache ZooKeeper in {}", jvm.directory.display());
    }
    Ok(warnings)
}

/// A running Java program.
struct Jvm {
    /// Its directory in `/proc`.
    directory: PathBuf,
    arguments: Words,
}

impl Jvm {
    fn read(directory: PathBuf) -> Option<Self> {
        let words = strings(&fs::read(directory.join("cmdline")).ok()?);
        let (program, arguments) = words.split_first()?;
        let name = fs::read_to_string(directory.join("comm")).ok()?;
        let arguments = arguments.iter().map(|it| ("its command line", it.clone())).collect();
        (program.ends_with("java") || name == "java\n").then_some(())?;
        // A child has its parent's command line until it starts its own program, and may soon exit.
        let status = fs::read_to_string(directory.join("status")).ok()?;
        let parent = status.lines().find_map(|it| it.strip_prefix("PPid:"))?.trim();
        let of_parent = fs::read(directory.with_file_name(parent).join("cmdline"));
        (strings(&of_parent.unwrap_or_default()) != words).then_some(Self { directory, arguments })
    }

    /// Returns the path under which we see the JVM's `path`. It may be in a container.
    fn resolve(&self, path: &Path) -> PathBuf {
        let root = self.directory.join("root");
        match path.strip_prefix("/") {
            Ok(_) if !root.exists() => path.to_owned(),
            Ok(relative) => root.join(relative),
            Err(_) => self.directory.join("cwd").join(path),
        }
    }

    /// Returns the JVM's `zoo.cfg`, if it is the server that `config` describes. The main class
    /// does not show that, because some distributions have their own.
    fn config_file(&self, config: &Config) -> Option<PathBuf> {
        let last = vec![self.arguments.last()?.clone()];
        let (_, path) =
            expand(last, "@", &|source, path| self.read_options(source, path)).ok()?.pop()?;
        let file = self.resolve(Path::new(&path));
        fs::metadata(&file).ok().filter(|it| it.is_file() && it.len() <= CONFIG_BYTES_MAX)?;
        let settings = settings(&file, &BTreeMap::new(), &Options::new()).ok()?;
        let data = self.resolve(Path::new(&settings.get(&keys::DATA_DIR)?.value));
        (is_same(&file, &config.process.file) || is_same(&data, &config.process.data_dir))
            .then_some(file)
    }

    /// Returns the TCP ports on which the JVM listens, unless this user may not see them.
    fn ports(&self) -> Option<BTreeSet<u16>> {
        let descriptors = fs::read_dir(self.directory.join("fd")).ok()?.flatten();
        let open = BTreeSet::from_iter(descriptors.flat_map(|it| fs::read_link(it.path())));
        let tables = ["net/tcp", "net/tcp6"].map(|it| fs::read_to_string(self.directory.join(it)));
        let ports = tables.iter().flatten().flat_map(|it| it.lines()).filter_map(|line| {
            // The state 0A is LISTEN.
            let fields = Vec::from_iter(line.split_whitespace());
            let [_, address, _, "0A", _, _, _, _, _, inode, ..] = fields[..] else { return None };
            let port = u16::from_str_radix(address.rsplit(':').next()?, 16).ok()?;
            open.contains(Path::new(&format!("socket:[{inode}]"))).then_some(port)
        });
        (!open.is_empty()).then(|| ports.collect())
    }

    fn words(&self) -> Result<Words, Error> {
        let file = self.directory.join("environ");
        let content = fs::read(&file).or_else(|error| read_as_owner(&file).ok_or(error));
        let entries = strings(&content.map_err(|error| unreadable(&file, &error))?);
        let pairs = entries.iter().filter_map(|it| it.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        of_jvm(self.arguments.clone(), &environment, &|source, path| {
            self.read_options(source, path)
        })
    }

    fn read_options(&self, source: &str, path: &str) -> Result<Vec<u8>, Error> {
        jvm_flags::read(source, path, &self.resolve(Path::new(path)))
    }
}

/// Reads a file in `/proc` on a thread with the ids of its owner. In a container, root lacks the
/// capability to read the environment of another user's process.
fn read_as_owner(file: &Path) -> Option<Vec<u8>> {
    let read = || {
        #[cfg(target_os = "linux")]
        {
            use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_uid};
            let owner = fs::metadata(file).ok()?;
            set_thread_gid(Gid::from_raw(owner.gid())).ok()?;
            set_thread_uid(Uid::from_raw(owner.uid())).ok()?;
        }
        fs::read(file).ok()
    };
    std::thread::scope(|scope| scope.spawn(read).join().ok()?)
}

fn unreadable(file: &Path, error: &io::Error) -> Error {
    let problem = format!("failed to read the file: {error}. Run the check as ZooKeeper's user");
    Error::new(Location::File(file.to_owned()), problem)
}

/// Splits a list of strings that each end with a zero byte.
fn strings(content: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(content).split_terminator('\0').map(str::to_owned).collect()
}

fn is_same(one: &Path, other: &Path) -> bool {
    let identity = |path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    identity(one).is_some_and(|it| Some(it) == identity(other))
}

fn settings(
    file: &Path,
    environment: &BTreeMap<String, String>,
    options: &Options,
) -> Result<Settings, Error> {
    let content = tls::small_file::read(file).map_err(|error| unreadable(file, &error))?;
    let mut settings = Settings::parse(file, &content)?;
    settings.overlay(environment)?;
    jvm_flags::apply(&mut settings, options);
    Ok(settings)
}

/// Describes the differences that are refused, and the others.
fn differences(ours: &Settings, theirs: &Settings) -> (Vec<String>, Vec<String>) {
    let (mut refused, mut others) = (Vec::new(), Vec::new());
    let names = ours.iter().chain(theirs.iter()).map(|it| without_prefix(it.0));
    for name in BTreeSet::from_iter(names.filter(|name| !name.starts_with("zab."))) {
        let [our, their] = [ours, theirs].map(|settings| {
            let found = settings.named(name).or(settings.named(&format!("zookeeper.{name}")));
            found.filter(|it| has_effect(name, &it.value))
        });
        let is_flag = keys::find(name).is_some_and(|it| matches!(it.default, Default::Flag(_)));
        let [our_value, their_value] = [our, their].map(|setting| {
            setting.map(|it| if is_flag { it.value.to_lowercase() } else { it.value.clone() })
        });
        let problem = match (our, their) {
            (_, Some(Setting { location, .. })) if our_value != their_value => format!(
                "runs with a value of {name} that zab-server would not apply ({location}). Set it \
                 in zoo.cfg"
            ),
            (Some(Setting { location, .. }), None) => {
                format!("runs without {name}, which zab-server would apply ({location})")
            }
            _ => continue,
        };
        // A new zoo.cfg may name a converted key store, or a copy of the JAAS file.
        let is_chosen = (name.contains("Store.") || name.ends_with(".login.config"))
            && our.is_some_and(|it| matches!(it.location, Location::Line(..)));
        let is_refused = their.is_some() && concerns_security(name) && !is_chosen
            || name == keys::SKIP_ACL.name && our_value.as_deref() == Some("yes");
        let list = if is_refused { &mut refused } else { &mut others };
        list.push(format!("Apache ZooKeeper {problem}"));
    }
    (refused, others)
}

/// Whether a setting makes this server behave differently than its default does.
fn has_effect(name: &str, value: &str) -> bool {
    match keys::find(name).map(|key| key.default) {
        Some(Default::Flag(default)) => !value.eq_ignore_ascii_case(&default.to_string()),
        Some(Default::Text(default)) => value != default,
        Some(_) => true,
        None => {
            let is_harmless =
                unsupported_keys::ignored(name).is_some_and(|it| it.is_harmless(value));
            concerns_security(name) && !is_harmless
        }
    }
}
