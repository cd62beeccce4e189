//! Starts a standalone server for a client that is too slow to warm up a JVM itself.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::compare::plan;
use crate::process::{Kind, Options, Servers};
use crate::{cpu, load};

/// Starts a server on its CPU of `split`. A JVM then gets the load generator's load for `warm_up`.
pub(super) fn start(
    kind: &Kind,
    directory: &Path,
    split: &cpu::Split,
    warm_up: Duration,
) -> Result<Servers> {
    let options = Options { prefix: split.server_prefix(), ..Options::default() };
    let servers = Servers::start(kind, 1, directory, &options)?;
    if kind.is_java() && !warm_up.is_zero() {
        let (workload, target) = (plan::warm_up().workload(warm_up), servers.target());
        cpu::with_compilers_here(&target.processes, || load::run(&workload, &target))?;
    }
    Ok(servers)
}
