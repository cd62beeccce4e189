//! A `zab ui` process with its page, and a client that changes the tree behind it.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::process::{Process, command};
use e2e::local::server::Kind;
use e2e::scratch::Scratch;

use crate::administration::browser::Browser;

/// The narrowest window that the page is for.
pub(super) const WINDOW: (u32, u32) = (1024, 768);

/// The setting for the superuser, and the options that log in as it.
pub(super) const SUPERUSER: &str =
    "DigestAuthenticationProvider.superDigest=super:cL126Z+IU/oqNpdKfBqjqSGtCms=\n";
pub(super) const LOGIN: [&str; 2] = ["--user=super", "--digest"];

pub(super) const EDITOR: &str = "dialog[open] textarea";

pub(super) struct Page {
    pub(super) browser: Browser,
    pub(super) client: Client,
    pub(super) clients: Clients,
    pub(super) process: Process,
    /// The link without its token.
    address: String,
    pub(super) scratch: Scratch,
}

/// Returns the kind of the servers: Apache ZooKeeper with `UI_SERVER=apache`.
pub(super) fn kind() -> Kind {
    if std::env::var_os("UI_SERVER").is_some_and(|it| it == "apache") {
        Kind::Java
    } else {
        Kind::Zab
    }
}

/// Whether the page can count subtrees by itself, and find the client of a session.
pub(super) fn is_zab() -> bool {
    kind() == Kind::Zab
}

pub(super) fn zab(server: &str) -> Command {
    let mut zab = command(e2e::zab_binary());
    zab.args(["--server", server]).env("ZABCLI_PASSWORD", "bench");
    zab
}

/// Passes `input` through the gzip program.
pub(super) fn gzip(option: &str, input: &[u8]) -> Result<Vec<u8>> {
    let mut gzip =
        command("gzip").arg(option).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    gzip.stdin.take().context("no pipe")?.write_all(input)?;
    Ok(gzip.wait_with_output()?.stdout)
}

/// Returns the selector of a znode's line in the tree.
pub(super) fn row(path: &str) -> String {
    format!("[data-path={path:?}]")
}

impl Page {
    pub(super) fn open(server: &str, options: &[&str]) -> Result<Self> {
        Self::open_with(zab(server), server, options)
    }

    /// `ui` is the command with the options that lead it to `server`.
    pub(super) fn open_with(mut ui: Command, server: &str, options: &[&str]) -> Result<Self> {
        let scratch = Scratch::new("ui")?;
        ui.args(["ui", "--no-open"]).args(options);
        let process = Process::start(ui, &scratch.path().join("ui.log"))?;
        let mut browser = Browser::start()?;
        process.wait_for_line(&["Ctrl-C"])?;
        let log = process.log();
        let link = log.lines().find(|line| line.starts_with("http://")).context("no link")?;
        browser.emulate(WINDOW, "light")?;
        browser.open(link)?;
        browser.wait_for_text("#connection", "Live")?;
        let clients = Clients::new()?;
        let (client, _) = clients.connect(server)?;
        let address = link.split_once('#').context("no token")?.0.to_owned();
        Ok(Self { browser, client, clients, process, address, scratch })
    }

    /// Follows the link of a znode.
    pub(super) fn visit(&mut self, path: &str) -> Result<()> {
        self.browser.open(&format!("{}#{path}", self.address))?;
        self.browser
            .wait_until(&format!("document.querySelector('#path')?.textContent === {path:?}"))
    }

    /// Shows a znode and its children in a tree in which only its ancestors are open.
    pub(super) fn open_in_tree(&mut self, path: &str) -> Result<()> {
        self.browser.open("about:blank")?;
        self.browser.wait_until("location.href === 'about:blank'")?;
        self.browser.open(&format!("{}#{}", self.address, path.replace('%', "%25")))?;
        self.browser.wait_for_text("#stat", "dataVersion")?;
        self.browser.click(&format!("{}[aria-selected=true]", row(path)), "")
    }

    /// Clicks a button of the dialog, and waits until that closes.
    pub(super) fn submit(&mut self, verb: &str) -> Result<()> {
        self.browser.click("dialog[open] button", verb)?;
        let closed = self.wait_until_gone("dialog[open]");
        let text = self.browser.evaluate("document.querySelector('dialog').innerText")?;
        closed.with_context(|| format!("the dialog shows {text}"))
    }

    /// Opens the dialog that deletes a child of the root with its subtree, and types the name.
    pub(super) fn start_deleting(&mut self, path: &str) -> Result<()> {
        self.visit(path)?;
        self.browser.wait_for_text("#sizes:not([hidden])", "Measure")?;
        self.browser.click("#actions button", "Delete")?;
        self.browser.wait_for_text("dialog[open]", "This deletes")?;
        self.browser.fill("dialog input", &path[1..])
    }

    /// Also creates the missing ancestors.
    pub(super) fn create(&self, path: &str, data: impl AsRef<[u8]>) -> Result<()> {
        self.create_as(path, data, CreateMode::Persistent)
    }

    pub(super) fn create_as(
        &self,
        path: &str,
        data: impl AsRef<[u8]>,
        mode: CreateMode,
    ) -> Result<()> {
        let create = |path: &str, data: &[u8], mode| {
            self.clients.wait(self.client.create(path, data, &[Acl::OPEN], mode))
        };
        for (end, _) in path.match_indices('/').skip(1) {
            if self.clients.wait(self.client.exists(&path[..end], Watch::No))?.is_none() {
                create(&path[..end], b"", CreateMode::Persistent)?;
            }
        }
        create(path, data.as_ref(), mode).map(drop)
    }

    pub(super) fn set(&self, path: &str, data: &str) -> Result<()> {
        self.clients.wait(self.client.set_data(path, data.as_bytes(), -1)).map(drop)
    }

    /// Returns the data and the version.
    pub(super) fn get(&self, path: &str) -> Result<(Vec<u8>, i32)> {
        let (data, stat) = self.clients.wait(self.client.get_data(path, Watch::No))?;
        Ok((data.unwrap_or_default().to_vec(), stat.version))
    }

    pub(super) fn exists(&self, path: &str) -> Result<bool> {
        Ok(self.clients.wait(self.client.exists(path, Watch::No))?.is_some())
    }

    /// Fails unless a JavaScript expression is true.
    pub(super) fn ensure(&mut self, expression: &str) -> Result<()> {
        ensure!(self.browser.evaluate(expression)? == true, "not true: {expression}");
        Ok(())
    }

    pub(super) fn wait_until_gone(&mut self, selector: &str) -> Result<()> {
        self.browser.wait_until(&format!("!document.querySelector({selector:?})"))
    }

    /// Replaces the manual's screenshot, if the golden files are being updated.
    pub(super) fn update_screenshot(&mut self, name: &str) -> Result<()> {
        if std::env::var_os("UPDATE_GOLDENFILES").is_none() {
            return Ok(());
        }
        self.browser.wait_until("document.getAnimations().length === 0")?;
        self.browser.screenshot(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name))
    }

    /// Saves a picture in the directory `UI_SCREENSHOTS`, if that variable is set.
    pub(super) fn save_screenshot(&mut self, name: &str) -> Result<()> {
        let Some(directory) = std::env::var_os("UI_SCREENSHOTS") else { return Ok(()) };
        // The page reads the owners at most every two seconds.
        std::thread::sleep(std::time::Duration::from_secs(3));
        self.browser.screenshot(&Path::new(&directory).join(format!("{name}.png")))
    }

    /// Fails after an uncaught exception or a violation of the content security policy.
    pub(super) fn finish(self) -> Result<()> {
        ensure!(self.browser.problems.is_empty(), "{:#?}", self.browser.problems);
        Ok(())
    }
}
