//! What the page shows while other clients change the tree, or the server loses it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::CreateMode::{Ephemeral, EphemeralSequential, PersistentSequential};
use client::{Acl, Client};
use e2e::local::clients::Clients;
use e2e::local::server::Server;
use e2e::scratch::Scratch;
use e2e::wait::poll_for;
use rustix::process::Signal;

use super::page::{EDITOR, Page, kind, row};
use crate::administration::browser::TIMEOUT;

#[test]
fn page_stays_true_while_the_tree_changes() -> Result<()> {
    let scratch = Scratch::new("ui-changes")?;
    let server = Server::serve_standalone(kind(), scratch.path(), "forceSync=no\n")?;
    let mut page = Page::open(&server.client_address().to_string(), &["--write"])?;
    check_return_to_parent(&mut page, &server)?;
    check_busy_lock(&mut page)?;
    check_persistent_siblings(&mut page)?;
    check_reading_place(&mut page)?;
    check_changing_leaf(&mut page)?;
    check_running_writes(&mut page)?;
    page.finish()
}

/// A new child shows within a second only if its parent has a watch on the children.
fn check_return_to_parent(page: &mut Page, server: &Server) -> Result<()> {
    let wait_for_watches = |count: u32| {
        poll_for(TIMEOUT, &format!("{count} watches"), || {
            let metrics = server.four_letter_word("mntr")?;
            let line = metrics.lines().find_map(|it| it.strip_prefix("zk_watch_count\t"));
            ensure!(line.context("no count")?.parse::<u32>()? == count, "there are {line:?}");
            Ok(Some(()))
        })
    };
    page.create("/parent/child", "")?;
    page.browser.click(&format!("{}[aria-expanded]", row("/parent")), "")?;
    // Four znodes are in view, and two of them are open.
    wait_for_watches(6)?;
    page.browser.evaluate("Object.defineProperty(document, 'hidden', {get: () => window.away})")?;
    page.browser.evaluate("window.away = true")?;
    wait_for_watches(0)?;
    page.browser.evaluate("window.away = false")?;
    wait_for_watches(6)?;
    // A selected leaf may be an idle lock.
    page.browser.click(&row("/parent/child"), "")?;
    wait_for_watches(7)
}

/// Keeps a queue of waiters, of which the first leaves before the page could ask for it.
fn pass_lock(clients: &Clients, client: &Client, is_done: &AtomicBool) -> Result<()> {
    let mut waiters = VecDeque::new();
    while !is_done.load(Ordering::Relaxed) {
        let join = client.create("/busy/lock-", b"", &[Acl::OPEN], EphemeralSequential);
        waiters.push_back(clients.wait(join)?);
        if waiters.len() > 5 {
            clients.wait(client.delete(&waiters.pop_front().context("no waiter")?, -1))?;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn check_busy_lock(page: &mut Page) -> Result<()> {
    page.create("/busy", "")?;
    page.visit("/busy")?;
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let passing = scope.spawn(|| pass_lock(&page.clients, &page.client, &is_done));
        let result = page.browser.wait_for_text("#owners tbody tr:nth-child(3)", "lock-0");
        is_done.store(true, Ordering::Relaxed);
        passing.join().expect("the thread does not panic").and(result)
    })
}

fn check_persistent_siblings(page: &mut Page) -> Result<()> {
    let session = format!("{:#x}", page.client.session().map_or(0, |it| it.id));
    page.create_as("/readers/stuck-", "", PersistentSequential)?;
    page.create("/readers/config", "")?;
    for _ in 0..2 {
        page.create_as("/readers/__READ__", "", EphemeralSequential)?;
    }
    page.visit("/readers")?;
    let title = "Sequential znodes 3 in the order of their numbers Znode";
    page.browser.wait_for_text("#owners", title)?;
    for (place, name, owner) in
        [(1, "stuck-", "None: persistent"), (2, "__READ__", &session), (3, "__READ__", &session)]
    {
        let line = format!("#owners tbody tr:nth-child({place})");
        page.browser.wait_for_text(&line, &format!("{place} {name}"))?;
        page.browser.wait_for_text(&line, owner)?;
    }
    page.save_screenshot("persistent-sibling")?;

    page.create("/members/a-config", "")?;
    page.create_as("/members/log-", "", PersistentSequential)?;
    page.create_as("/members/host", "", Ephemeral)?;
    page.visit("/members")?;
    page.browser.wait_for_text("#owners", "Owners 1 of 3 children")?;
    page.browser.wait_for_text("#owners tbody", &session)?;

    page.browser.save_downloads_in(page.scratch.path())?;
    page.browser.click("#actions button", "Export")?;
    let summary = "Exported 3 znodes to members.jsonl. Left out as ephemeral: 1 znode.";
    page.browser.wait_for_text("#export-job", summary)
}

fn check_reading_place(page: &mut Page) -> Result<()> {
    const VALUE: &str = "document.querySelector('#value pre')";
    let lines = "line\n".repeat(500);
    for path in ["/long", "/other"] {
        page.create(path, format!("{lines}{path}"))?;
    }
    page.visit("/long")?;
    page.browser.wait_for_text("#value", "line /long")?;
    page.browser.evaluate(&format!("{VALUE}.focus(); {VALUE}.scrollTop = 2000"))?;
    page.set("/long", &format!("{lines}changed"))?;
    page.browser.wait_for_text("#value", "changed")?;
    page.ensure(&format!("{VALUE}.scrollTop === 2000 && document.activeElement === {VALUE}"))?;
    page.visit("/other")?;
    page.browser.wait_for_text("#value", "line /other")?;
    page.ensure(&format!("{VALUE}.scrollTop === 0"))
}

fn check_changing_leaf(page: &mut Page) -> Result<()> {
    page.create("/heartbeat", "")?;
    page.visit("/heartbeat")?;
    page.browser.click("#actions button", "Delete")?;
    page.set("/heartbeat", "first")?;
    page.browser.click("dialog button", "Delete")?;
    page.browser.wait_for_text("dialog", "has changed since it was shown")?;
    page.browser.click("dialog label", "Delete whatever is there")?;
    // The user has confirmed no subtree.
    page.create("/heartbeat/child", "")?;
    page.browser.click("dialog button", "Delete")?;
    page.browser.wait_for_text("dialog", "the znode has children")?;
    for path in ["/heartbeat/child", "/heartbeat"] {
        page.clients.wait(page.client.delete(path, -1))?;
    }
    page.create("/heartbeat", "second")?;
    page.set("/heartbeat", "third")?;
    page.submit("Delete")?;
    ensure!(!page.exists("/heartbeat")?);
    Ok(())
}

fn check_running_writes(page: &mut Page) -> Result<()> {
    page.browser.evaluate(
        "{ const send = fetch; \
         window.fetch = async (...all) => (await window.held, send(...all)) }",
    )?;
    let submit_slowly = |page: &mut Page, verb: &str| {
        page.browser.evaluate("void (window.held = new Promise(it => { window.release = it }))")?;
        page.browser.click("dialog[open] button", verb)?;
        page.browser.wait_for_text("dialog .job:has(progress)", "In progress")?;
        // A browser lets a page refuse only the first of these.
        (0..3).try_for_each(|_| page.browser.press("Escape"))?;
        page.ensure(
            "dialog.open && [...dialog.querySelectorAll('button, input, textarea')]\
             .every(it => it.matches(':disabled') || !it.checkVisibility())",
        )?;
        page.save_screenshot(&format!("running-{verb}"))?;
        page.browser.evaluate("release()")?;
        page.wait_until_gone("dialog[open]")
    };
    page.visit("/parent/child")?;
    page.browser.click("#value button", "Edit")?;
    page.browser.fill(EDITOR, "saved")?;
    submit_slowly(page, "Save")?;
    ensure!(page.get("/parent/child")?.0 == b"saved");
    page.browser.wait_for_text("#value", "saved")?;
    page.browser.click("#actions button", "Delete")?;
    page.browser.press("Escape")?;
    page.wait_until_gone("dialog[open]")?;
    page.browser.click("#actions button", "Delete")?;
    submit_slowly(page, "Delete")?;
    page.start_deleting("/readers")?;
    submit_slowly(page, "Delete")?;
    ensure!(!page.exists("/parent/child")? && !page.exists("/readers")?);
    Ok(())
}

#[test]
fn tree_with_the_same_zxids_and_other_values_replaces_the_old_one() -> Result<()> {
    let scratch = Scratch::new("ui-seeded")?;
    let server = Server::serve_standalone(kind(), scratch.path(), "")?;
    let address = server.client_address();
    let mut page = Page::open(&address.to_string(), &["--write"])?;
    let seed = |page: &Page, value: &str| {
        page.create("/app", value)?;
        page.create(&format!("/app/{value}"), "")?;
        Ok::<_, anyhow::Error>(page.clients.wait(page.client.get_acl("/app"))?.1.mzxid)
    };
    let zxid = seed(&page, "old")?;
    page.open_in_tree("/app")?;
    page.browser.wait_for_text(&row("/app/old"), "old")?;
    page.browser.click("#value button", "Edit")?;
    page.browser.fill(EDITOR, "mine")?;

    // The page must not see the tree before it is complete, and its sessions would use zxids.
    page.process.pause()?;
    drop(server);
    let directory = scratch.path().join("empty");
    let mut server = Server::start_standalone(kind(), &directory, address.port())?;
    server.wait_until_serving()?;
    page.client = page.clients.connect(&address.to_string())?.0;
    // These writes take the zxids that the page's sessions had.
    while page.clients.wait(page.client.set_data("/", b"", -1))?.mzxid + 1 < zxid {}
    ensure!(seed(&page, "new")? == zxid, "the test needs the same zxid");
    page.process.signal(Signal::CONT)?;

    page.browser.wait_for_text("main:not(.stale) #value pre", "new")?;
    page.browser.wait_for_text(&row("/app/new"), "new")?;
    page.browser.click("dialog button", "Save")?;
    page.browser.wait_for_text("dialog", "nothing was saved")?;
    ensure!(page.get("/app")?.0 == b"new");
    page.finish()
}
