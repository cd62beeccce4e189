//! `zab ui`: serves a page that browses the znodes with the command's own session.

mod access;
mod acl_review;
mod encodings;
mod live;
mod order;
mod owners;
mod search;

mod calls;

mod http;

use std::cell::Cell;
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::rc::Rc;

use anyhow::{Context as _, Result};
use serde_json::json;
use tokio::task::LocalSet;

use self::access::Access;
use self::calls::Backend;
use self::live::Live;
use self::owners::Owners;
use crate::invocation::Invocation;
use crate::kubernetes::{Cluster, Target};
use crate::service;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Command {
    #[command(flatten)]
    target: Target,
    /// Let the page create, edit and delete znodes
    #[arg(long)]
    write: bool,
    /// The port on 127.0.0.1 [default: a free one]
    #[arg(long)]
    port: Option<u16>,
    /// Only print the link
    #[arg(long)]
    no_open: bool,
}

impl Command {
    pub(crate) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        let (invocation, console) = (invocation.select(&self.target)?, invocation.console);
        let runtime = invocation.runtime()?;
        let (endpoint, settings) = invocation.locate(&runtime)?;
        let kubernetes = invocation.is_on_kubernetes().then_some(invocation.kubernetes);
        let name = match &kubernetes {
            Some(options) => runtime.block_on(Cluster::new(options))?.ensemble_name(),
            None => endpoint.servers.join(","),
        };
        let user = endpoint.digest.as_ref().or(endpoint.sasl.as_ref()).map(|it| &it.user);
        let about =
            json!({"name": name, "chroot": endpoint.chroot, "user": user, "mayWrite": self.write});
        let address = (Ipv4Addr::LOCALHOST, self.port.unwrap_or(0)).into();
        let listener = service::listen(address, &runtime)?;
        let (session, events) = runtime.block_on(Session::open(&endpoint, settings, console))?;
        if let Some(problem) = runtime.block_on(session.missing_chroot()) {
            console.warn(problem);
        }
        let stop = service::stop_signal(&runtime)?;

        let (address, token) = (listener.local_addr()?, access::random_token()?);
        // A browser sends no fragment, so the token stays out of proxies and their logs.
        let link = |token: &str| format!("http://{address}/#token={token}");
        console.show(&json!({"url": link(&token)}), || link(&token))?;
        console.note(match self.write {
            true => "The page can change znodes. Ctrl-C stops it.",
            false => "The page is read-only without --write. Ctrl-C stops it.",
        });
        let mut launch_token = None;
        if let Some(program) = opener().filter(|_| !self.no_open) {
            let link = link(launch_token.insert(access::random_token()?));
            open(&program, &link).unwrap_or_else(|error| console.warn(format_args!("{error:#}")));
        }

        let access = Access { token, launch_token: Cell::new(launch_token), may_write: self.write };
        let owners = Owners::new(endpoint.clone(), settings.connect_timeout, kubernetes);
        let logins = acl_review::logins(&endpoint);
        let backend =
            Backend { live: Live::new(session), owners, logins, console: console.clone(), about };
        let backend = Rc::new(backend);
        runtime.block_on(LocalSet::new().run_until(async {
            tokio::select! {
                () = http::serve(listener, Rc::new(access), Rc::clone(&backend)) => {}
                () = backend.live.maintain(events, &endpoint, console) => {}
                () = stop => {}
            }
            backend.live.session().close().await;
        }));
        Ok(())
    }
}

/// Returns the program that opens a link. Without a display, xdg-open would start a text browser.
fn opener() -> Option<OsString> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    variable("BROWSER").or_else(|| match cfg!(target_os = "macos") {
        true => Some("open".into()),
        false => variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".into()),
    })
}

fn open(program: &OsString, link: &str) -> Result<()> {
    let mut command = std::process::Command::new(program);
    // The browser gets its own process group, so that Ctrl-C does not end it.
    command.arg(link).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let failed = || format!("open the link yourself, because {} did not start", program.display());
    let mut child = command.spawn().with_context(failed)?;
    std::thread::spawn(move || child.wait());
    Ok(())
}
