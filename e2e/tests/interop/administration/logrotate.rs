//! The server and the real logrotate both rotate the audit log.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use client::{Acl, CreateMode, Watch};
use e2e::commands::run;
use e2e::local::clients::Clients;
use e2e::local::server::Kind::Zab;
use e2e::local::server::{Program, Server, Setup, TIMEOUT, write_file};
use e2e::scratch::{Scratch, free_port};

const OPTIONS: [&str; 4] = ["", "compress", "compress\ndelaycompress", "compress\ncopytruncate"];
/// Of all dates, this form is the most like a numbered file.
const DATED: &str = "compress\ndateext\ndateformat .%s";

#[test]
fn busy_day_deletes_no_archive_of_logrotate() -> Result<()> {
    for options in OPTIONS {
        let scratch = Scratch::new("logrotate-archives")?;
        let directory = scratch.path();
        for _ in 0..90 {
            write_file(directory, "audit.log", "an earlier day\n")?;
            logrotate(directory, options)?;
        }
        let mut server = serve(directory, 10)?;
        create(&server, 500)?;
        server.terminate()?;
        assert_eq!(all_lines(directory)?.matches("an earlier day").count(), 90, "{options}");
        assert_eq!(files(directory)?.len(), 90 + 10 + 1, "{options}");
    }
    Ok(())
}

#[test]
fn logrotate_overwrites_no_archive_of_the_server() -> Result<()> {
    for options in OPTIONS.into_iter().chain([DATED]) {
        let scratch = Scratch::new("logrotate-lines")?;
        let directory = scratch.path();
        let mut server = serve(directory, 999)?;
        for _ in 0..5 {
            create(&server, 100)?;
            logrotate(directory, options)?;
            if options == DATED {
                // logrotate needs another date for its next file.
                sleep(Duration::from_secs(1));
            }
        }
        server.terminate()?;
        let lines = all_lines(directory)?;
        assert_eq!(lines.matches("operation=create").count(), 500, "{options}");
        assert!(!lines.contains("failed to rotate"), "{options}: {lines}");
    }
    Ok(())
}

/// Starts a server that rotates its audit log after about 20 lines, and keeps `count` archives.
fn serve(directory: &Path, count: usize) -> Result<Server> {
    let file = format!("ZAB_AUDIT_LOG_FILE={}", directory.join("audit.log").display());
    let count = format!("ZAB_LOG_FILE_COUNT={count}");
    let setup = Setup {
        directory,
        client_port: free_port(),
        server_id: None,
        zoo_cfg: "preAllocSize=1024\n",
        prefix: &["env", "ZAB_AUDIT_ENABLE=true", "ZAB_LOG_FILE_BYTES=3000", &file, &count],
    };
    let mut server = Server::start(&Program::of(Zab)?, &setup)?;
    server.wait_until_serving()?;
    Ok(server)
}

fn create(server: &Server, count: usize) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&server.client_address().to_string())?;
    for _ in 0..count {
        clients.wait(client.create("/n", b"", &[Acl::OPEN], CreateMode::PersistentSequential))?;
    }
    // After this round trip no line is in flight, which `copytruncate` could lose.
    clients.wait(client.exists("/", Watch::No))?;
    clients.wait(client.close())
}

fn logrotate(directory: &Path, options: &str) -> Result<()> {
    let log = directory.join("audit.log");
    let rules = format!("{} {{\nrotate 90\n{options}\n}}\n", log.display());
    let rules = write_file(directory, "logrotate.conf", rules)?;
    let state = format!("--state={}", directory.join("logrotate.state").display());
    run(TIMEOUT, "logrotate", &["--force", &state, &rules.to_string_lossy()])
        .context("failed to run logrotate: apt-get install logrotate")?;
    Ok(())
}

/// Returns the audit log and all its archives.
fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.flatten();
    let entries = entries.filter(|it| it.file_name().to_string_lossy().starts_with("audit.log"));
    Ok(entries.map(|it| it.path()).collect())
}

fn all_lines(directory: &Path) -> Result<String> {
    let files = files(directory)?;
    let paths = files.iter().filter_map(|it| it.to_str());
    run(TIMEOUT, "zcat", &Vec::from_iter(["--force"].into_iter().chain(paths)))
}
