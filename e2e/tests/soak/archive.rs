//! The archiver of the servers' soak test, and the restores from its archive.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::commands::run;
use e2e::local::process::{self, InTime as _, Process};
use e2e::local::server::{Kind, Server, TIMEOUT};
use e2e::local::tree_dump::{self, TreeDump};
use e2e::wait::poll_for;

use crate::testbed::{MEMBERS, Testbed};

pub(crate) struct Archive {
    pub(crate) archiver: Process,
    store: PathBuf,
}

/// Returns the `zab` command with these words.
fn zab(words: &str) -> Command {
    let mut command = process::command(e2e::zab_binary());
    command.args(words.split_whitespace());
    command
}

impl Archive {
    /// Starts an archiver that keeps only a few minutes, so that the archive stops growing.
    pub(crate) fn start(testbed: &Testbed) -> Result<Self> {
        let (directory, servers) =
            (testbed.ensemble.directory(), testbed.ensemble.addresses(&MEMBERS));
        let mut command =
            zab("backup run --interval 1s --backup-interval 1m --keep-for 2m --user super");
        let store = directory.join("archive");
        command.arg(&store).args(["--server", &servers]).env("ZABCLI_PASSWORD", "secret");
        for (option, file) in [("--tls-ca", "trust.pem"), ("--tls-cert", "keys.pem")] {
            command.arg(option).arg(testbed.ensemble.directory_of(1).join(file));
        }
        Ok(Self { archiver: Process::start(command, &directory.join("archiver.log"))?, store })
    }

    pub(crate) fn size_mib(&self) -> Result<f64> {
        // `du` fails if the archiver deletes a file meanwhile.
        poll_for(TIMEOUT, "the size of the archive", || {
            let size =
                run(TIMEOUT, "du", &["--summarize", "--bytes", &self.store.display().to_string()])?;
            Ok(Some(size.split('\t').next().unwrap_or_default().parse::<f64>()? / 1_048_576.0))
        })
    }

    /// Restores the state at `zxid` into a new server, and returns its subtree `root`.
    pub(crate) fn restore(&self, testbed: &Testbed, zxid: i64, root: &str) -> Result<TreeDump> {
        let directory = testbed.ensemble.directory().join("restored");
        let restore = |option: &str| {
            let mut command = zab(&format!("restore --to {zxid:#x} {option} --data-dir"));
            let output = command.arg(directory.join("data")).arg(&self.store).output_in_time()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        };
        poll_for(TIMEOUT, "the archiver to store the zxid", || restore("--dry-run").map(Some))?;
        restore("")?;
        let server = Server::serve_standalone(Kind::Zab, &directory, "")?;
        let tree =
            tree_dump::read_subtree(&testbed.clients, &server.client_address().to_string(), root);
        drop(server);
        fs::remove_dir_all(directory)?;
        tree
    }
}
