//! Finds the files that a command's arguments name.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use membership::properties::{self, Property};
use store::Dir;
use store::offline::{Directories, FileKind};
use tls::small_file;

use crate::exit::Code;

#[derive(Debug, Default, clap::Args)]
pub(super) struct LogDirectory {
    /// The server's dataLogDir, if it has one and PATH is not its zoo.cfg
    #[arg(long, value_name = "DIRECTORY", value_hint = clap::ValueHint::DirPath)]
    log_dir: Option<PathBuf>,
}

/// What a path argument names.
#[derive(Debug)]
pub(super) enum Location {
    /// One snapshot or log file.
    File(FileKind),
    /// All files of a server.
    Server(Directories),
}

impl LogDirectory {
    pub(super) fn locate(&self, path: &Path) -> Result<Location> {
        let metadata = inspect(path)?;
        let directories = if metadata.is_dir() {
            if let Some(log_dir) = &self.log_dir {
                check_directory(log_dir)?;
            }
            Directories::find(path, self.log_dir.as_deref())
        } else if self.log_dir.is_some() {
            return Err(Code::Usage.error("--log-dir applies only if PATH is a data directory"));
        } else if !metadata.is_file() {
            return Err(Code::Usage.error(format!("{} is not a regular file", path.display())));
        } else if let Some(kind) = FileKind::of(path)? {
            return Ok(Location::File(kind));
        } else {
            read_config(path, metadata.len())?
        };
        if directories.is_empty()? {
            let data = directories.path(Dir::Data).display();
            return Err(Code::NotFound.error(format!(
                "found no snapshot, log or epoch file in {data}. Name a server's zoo.cfg or its \
                 dataDir"
            )));
        }
        Ok(Location::Server(directories))
    }
}

fn inspect(path: &Path) -> Result<fs::Metadata> {
    match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(Code::NotFound.error(format!("{} does not exist", path.display())))
        }
        result => result.with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Refuses a mistyped log directory, which would look like a lost log.
fn check_directory(path: &Path) -> Result<()> {
    if inspect(path)?.is_dir() {
        return Ok(());
    }
    Err(Code::Usage.error(format!("{} is not a directory", path.display())))
}

/// Finds the directories as the server does: the environment overrides the file, and a relative
/// path starts at the working directory.
fn read_config(path: &Path, bytes: u64) -> Result<Directories> {
    let unknown = || {
        Code::Usage.error(format!(
            "{} is not a snapshot, a log file or a zoo.cfg with a dataDir",
            path.display()
        ))
    };
    if bytes > small_file::BYTES_MAX {
        return Err(unknown());
    }
    let text = small_file::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
    // A syntax error may quote a password.
    let keys = properties::parse(text).map_err(|_| unknown())?;
    let setting = |key: &str, variable: &str| {
        let from_file = || keys.iter().rfind(|it| it.key.trim() == key).and_then(directory);
        std::env::var_os(variable).filter(|it| !it.is_empty()).map(PathBuf::from).or_else(from_file)
    };
    let data_dir = setting("dataDir", "ZAB_DATA_DIR").ok_or_else(unknown)?;
    let log_dir = setting("dataLogDir", "ZAB_DATA_LOG_DIR");
    for directory in [Some(&data_dir), log_dir.as_ref()].into_iter().flatten() {
        check_directory(directory).with_context(|| format!("cannot use {}", path.display()))?;
    }
    Ok(Directories::configured(&data_dir, log_dir.as_deref()))
}

/// Returns the directory that a property names. Java reads the file as ISO 8859-1, but most editors
/// save UTF-8.
fn directory(property: &Property) -> Option<PathBuf> {
    let value = Some(property.value.trim_ascii()).filter(|value| !value.is_empty())?;
    let bytes: Option<Vec<u8>> = value.chars().map(|it| u8::try_from(it).ok()).collect();
    let as_utf8 = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    Some(as_utf8.filter(|_| !Path::new(value).exists()).as_deref().unwrap_or(value).into())
}

/// Whether a file was missing, as it is after a running server has purged it.
pub(super) fn is_missing(error: &store::Error) -> bool {
    matches!(error, store::Error::Io { source, .. } if source.kind() == ErrorKind::NotFound)
}

/// Converts an error of the store, whose message already contains its cause.
pub(super) fn failure(code: Code, error: &store::Error) -> anyhow::Error {
    let code = if matches!(error, store::Error::Io { .. }) { Code::Failed } else { code };
    code.error(error.without_advice())
}
