//! Writes through `kubectl zab ui`, with a port forward that breaks during them.

use anyhow::{Result, ensure};
use client::{Acl, permission};
use e2e::local::server::Server;
use e2e::wait::poll_for;
use jute::OpCode;

use super::api_server::{ApiServer, Loss};
use super::page::{EDITOR, Page, SUPERUSER, kind};
use crate::administration::browser::TIMEOUT;

/// Only the superuser may set such a znode, so each new connection needs the login.
const GUARDED: Acl<'_> = Acl { perms: permission::ALL & !permission::WRITE, ..Acl::OPEN };

#[test]
fn write_that_loses_its_port_forward_is_reported_and_never_repeated() -> Result<()> {
    let server = Server::temporary("ui-kubectl", kind(), SUPERUSER)?;
    let api = ApiServer::start(server.client_address())?;
    let address = server.client_address().to_string();
    let mut page = Page::open_with(api.plugin(), &address, &["example", "--write"])?;
    page.browser.wait_for_text("header", "shop/example Writable Logged in as super")?;
    check_edit(&mut page, &api)?;
    check_create(&mut page, &api)?;
    check_delete(&mut page, &api)?;
    page.finish()
}

/// Breaks the port forward of a running write. Waits for the error, and for a new connection.
fn cut(page: &mut Page, api: &ApiServer, error: &str) -> Result<()> {
    page.browser.wait_for_text("dialog[open]", "In progress")?;
    api.cut();
    page.browser.wait_for_text("dialog[open] > form > .notice", error)?;
    // The page shows this change only once it reads from the server again.
    let path = page.browser.evaluate("document.querySelector('#path').textContent")?;
    let path = path.as_str().unwrap_or_default();
    let count = page.clients.wait(page.client.get_acl(path))?.1.aversion + 1;
    page.clients.wait(page.client.set_acl(path, &[GUARDED], -1))?;
    page.browser.wait_for_text("main:not(.stale) #stat", &format!("aclVersion {count}"))
}

fn check_edit(page: &mut Page, api: &ApiServer) -> Result<()> {
    for (path, loss) in [("/request", Loss::Request), ("/response", Loss::Response)] {
        page.create(path, "old")?;
        page.visit(path)?;
        page.browser.click("#value button", "Edit")?;
        page.browser.fill(EDITOR, "new")?;
        api.stall_at(OpCode::SetData, path, loss)?;
        page.browser.click("dialog button", "Save")?;
        if loss == Loss::Response {
            poll_for(TIMEOUT, "the write", || Ok((page.get(path)?.0 == b"new").then_some(())))?;
        }
        cut(page, api, "may or may not")?;
        page.ensure(&format!("document.querySelector({EDITOR:?}).value === 'new'"))?;
        if loss == Loss::Request {
            ensure!(page.get(path)? == (b"old".to_vec(), 0));
            page.submit("Save")?;
        } else {
            page.browser.wait_for_text("#value", "new")?;
            page.browser.click("dialog button", "Save")?;
            page.browser.wait_for_text("dialog", "nothing was saved this time")?;
            page.ensure("document.querySelector('#theirs').value === 'new'")?;
            page.submit("Cancel")?;
        }
        ensure!(page.get(path)? == (b"new".to_vec(), 1), "{loss:?}");
    }
    Ok(())
}

fn check_create(page: &mut Page, api: &ApiServer) -> Result<()> {
    page.create("/queue", "")?;
    page.visit("/queue")?;
    page.browser.wait_for_text("#acl", "world:anyone")?;
    page.browser.click("#actions button", "New child")?;
    page.browser.fill("dialog input", "job-")?;
    page.browser.click("dialog label", "sequence number")?;
    api.stall_at(OpCode::Create, "/queue/job-", Loss::Response)?;
    page.browser.click("dialog button", "Create")?;
    poll_for(TIMEOUT, "the child", || Ok(page.exists("/queue/job-0000000000")?.then_some(())))?;
    cut(page, api, "may or may not")?;
    page.submit("Cancel")?;
    ensure!(!page.exists("/queue/job-0000000001")?);
    Ok(())
}

fn check_delete(page: &mut Page, api: &ApiServer) -> Result<()> {
    for name in ["a", "b", "c"] {
        page.create(&format!("/tree/{name}"), "")?;
    }
    page.start_deleting("/tree")?;
    api.stall_at(OpCode::Delete, "/tree/b", Loss::Request)?;
    page.browser.click("dialog button", "Delete")?;
    poll_for(TIMEOUT, "the first deletion", || Ok((!page.exists("/tree/a")?).then_some(())))?;
    cut(page, api, "The subtree may be partly deleted")?;
    ensure!(page.exists("/tree/b")?);
    page.submit("Delete")?;
    ensure!(!page.exists("/tree")?);
    Ok(())
}
