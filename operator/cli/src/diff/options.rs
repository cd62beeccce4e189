//! The command line of `diff`, and where it says that the two trees are.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use tokio::runtime::Handle;

use super::compare::Scope;
use super::side_options::{NAMES, SideOptions};
use crate::connection::SessionSettings;
use crate::data::path;
use crate::endpoint::Endpoint;
use crate::exit::Code;
use crate::invocation::Invocation;
use crate::kubernetes;

const HELP: &str = "The login and TLS options apply to both sides. With the prefix --left- or \
--right-, one applies only to that side, as in --left-user or --right-tls-ca.

The exit code is 0 if the trees are equal, and 12 if they differ. It is 7 if they have no known \
difference, but a znode was unreadable or kept changing.

Examples:
  zab diff old-zk:2181/app new-zk:2181/app
  zab diff zk1:2181 /backup/data --stats --ephemerals
  zab diff old-zk:2181 new-zk:2281 --right-tls-ca ca.crt --right-user alice";

#[derive(Debug, clap::Args)]
#[group(id = "diff")]
#[command(after_help = HELP)]
pub(crate) struct Options {
    /// A connect string such as zk1:2181/app, a pod such as pod/zk-0:2181, or a directory with a
    /// copy of a server's files
    left: String,
    /// The other tree [default: the ensemble that the other commands would use]
    right: Option<String>,
    /// Compare only this subtree
    #[arg(long, value_name = "ZNODE", default_value = "/", value_parser = path::parse_for_reading)]
    pub(super) path: String,
    #[command(flatten)]
    pub(super) scope: Scope,
    /// Show the data that differs, instead of its size
    #[arg(short, long)]
    pub(super) data: bool,
    /// The chroot of LEFT [default for files: that of RIGHT]
    #[arg(long, value_name = "ZNODE", value_parser = path::parse_for_reading)]
    left_chroot: Option<String>,
    /// The chroot of RIGHT [default for files: that of LEFT]
    #[arg(long, value_name = "ZNODE", value_parser = path::parse_for_reading)]
    right_chroot: Option<String>,
    /// The dataLogDir of LEFT, if it is not below that directory
    #[arg(long, value_name = "DIRECTORY", value_hint = clap::ValueHint::DirPath)]
    left_log_dir: Option<PathBuf>,
    /// The dataLogDir of RIGHT, if it is not below that directory
    #[arg(long, value_name = "DIRECTORY", value_hint = clap::ValueHint::DirPath)]
    right_log_dir: Option<PathBuf>,
    #[command(flatten)]
    sides: SideOptions,
}

pub(super) struct Place {
    /// `left` or `right`.
    pub(super) name: &'static str,
    pub(super) source: Source,
}

pub(super) enum Source {
    Ensemble(Box<Endpoint>, SessionSettings),
    Files { directory: PathBuf, log_directory: Option<PathBuf>, chroot: String },
}

impl Source {
    fn chroot(&mut self) -> &mut String {
        match self {
            Self::Ensemble(endpoint, _) => &mut endpoint.chroot,
            Self::Files { chroot, .. } => chroot,
        }
    }
}

impl Options {
    pub(super) fn locate(
        &self,
        invocation: &Invocation<'_>,
        runtime: &Handle,
    ) -> Result<[Place; 2]> {
        let selects = invocation.connection.has_address() || invocation.kubernetes.is_given();
        if selects && self.right.is_some() {
            return Err(Code::Usage.error(
                "--server, --binding, --server-config and the Kubernetes options select the right \
                 side. Omit them, or omit RIGHT",
            ));
        }
        let locate = |index: usize| {
            let name = NAMES[index];
            let source = self.source(index, invocation, runtime);
            source.map(|source| Place { name, source }).with_context(|| format!("{name} side"))
        };
        let mut places = [locate(0)?, locate(1)?];
        let given = [&self.left_chroot, &self.right_chroot];
        for (index, other) in [(0, 1), (1, 0)] {
            let chroot = match (given[index], &places[index].source) {
                (Some(chroot), _) => chroot.clone(),
                (None, Source::Ensemble(..)) => continue,
                (None, Source::Files { .. }) => match &places[other].source {
                    Source::Ensemble(endpoint, _) => {
                        given[other].as_ref().unwrap_or(&endpoint.chroot).clone()
                    }
                    Source::Files { .. } => continue,
                },
            };
            *places[index].source.chroot() = chroot.trim_end_matches('/').to_owned();
        }
        Ok(places)
    }

    fn source(&self, index: usize, common: &Invocation<'_>, runtime: &Handle) -> Result<Source> {
        let name = NAMES[index];
        let text = [Some(&self.left), self.right.as_ref()][index];
        let log_directory = [&self.left_log_dir, &self.right_log_dir][index].clone();
        let own = &self.sides.0[index];
        if let Some(directory) = text.filter(|text| names_files(text)) {
            if own.is_given() {
                let problem = format!("the --{name}- options for logins and TLS need a server");
                return Err(Code::Usage.error(format!("{directory} names files, but {problem}")));
            }
            let directory = directory.into();
            return Ok(Source::Files { directory, log_directory, chroot: String::new() });
        }
        if log_directory.is_some() {
            let problem = format!("--{name}-log-dir applies only to a directory");
            return Err(Code::Usage.error(problem));
        }
        let address = match text {
            Some(pod) if pod.starts_with("pod/") => {
                Some(runtime.block_on(kubernetes::forward_to_pod(&common.kubernetes, pod))?)
            }
            other => other.cloned(),
        };
        let connection = own.clone().with_defaults(address, &common.connection);
        let (endpoint, settings) = if text.is_some() {
            let options = connection.with_environment()?;
            (options.secure(options.locate()?)?, options.settings())
        } else {
            let kubernetes = common.kubernetes.clone();
            Invocation { connection, kubernetes, ..*common }.locate(runtime)?
        };
        Ok(Source::Ensemble(Box::new(endpoint), settings))
    }
}

/// No host name starts with a slash or a dot. A file that is only named after a host, such as its
/// export `zk1.example.com`, must not hide that host.
fn names_files(text: &str) -> bool {
    let path = Path::new(text);
    let has_ending = [".jsonl", ".json", ".gz", ".cfg"].iter().any(|ending| text.ends_with(ending));
    let is_server_file = text.starts_with("snapshot.") || text.starts_with("log.");
    let is_file = path.is_file() && (text.contains('/') || has_ending || is_server_file);
    text.starts_with(['/', '.']) || path.is_dir() || is_file
}
