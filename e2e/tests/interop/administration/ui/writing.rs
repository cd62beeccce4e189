//! What the page changes, and how it handles failures.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::local::ensemble::Ensemble;

use super::page::{EDITOR, Page, SUPERUSER, gzip, is_zab, kind, row};

#[test]
fn page_changes_only_what_the_user_saw_and_typed() -> Result<()> {
    let lines = format!("{SUPERUSER}4lw.commands.whitelist=srvr,mntr,ruok\n");
    let mut ensemble = Ensemble::with_lines("ui-writing", &[kind(); 3], &lines)?;
    ensemble.serve(&[1, 2, 3])?;
    let mut page = Page::open(&ensemble.address(1), &["--write"])?;
    check_exact_bytes(&mut page)?;
    check_conflict(&mut page)?;
    check_create_and_acl(&mut page)?;
    check_delete(&mut page)?;

    page.visit("/edited")?;
    page.browser.evaluate("window.notReloaded = true")?;
    // A server with an older zxid refuses the old session, which does not expire either.
    for is_wiped in [false, true] {
        (1..=3).try_for_each(|id| ensemble.kill(id))?;
        page.browser.wait_for_text("#notice", "Not connected")?;
        if is_wiped {
            (1..=3).try_for_each(|id| ensemble.wipe(id))?;
            (1..=3).try_for_each(|id| ensemble.write_file(id, "data/initialize", "").map(drop))?;
        }
        ensemble.serve(&[1, 2, 3])?;
        page.client = page.clients.connect(&ensemble.address(1))?.0;
        let value = format!("after a restart: {is_wiped}");
        if is_wiped {
            page.create("/edited", &value)?
        } else {
            page.set("/edited", &value)?
        }
        page.browser.wait_for_text("main:not(.stale) #value", &value)?;
    }
    ensure!(page.browser.evaluate("window.notReloaded")? == true);
    ensure!(page.process.terminate()?.success());
    page.browser.wait_for_text("#notice", "The command does not answer")?;
    page.finish()
}

fn check_exact_bytes(page: &mut Page) -> Result<()> {
    let packed = gzip("-c", b"one")?;
    let cases: [(&[u8], &str, &[u8]); 8] = [
        (b"a\r\nb\r\n", "a\nnew\nb\n", b"a\r\nnew\r\nb\r\n"),
        (b"a\nb\r\nc\rd", "a\nb\nc\ne", b"a\nb\r\nc\re"),
        (b"a\nb\r\nc\n", "a\nedited\nc\n", b"a\nedited\r\nc\n"),
        (b"a\n\nb\r\n\r\nc", "a\nb\n\nc", b"a\nb\r\n\r\nc"),
        (b"[9007199254740993,1.0]", "[9007199254740993,2.0]", b"[9007199254740993,2.0]"),
        ("\u{feff}é".as_bytes(), "\u{feff}è", "\u{feff}è".as_bytes()),
        (b"\xff\xfe", "ff 00", b"\xff\x00"),
        (&packed, "two", b"two"),
    ];
    for (index, (stored, typed, expected)) in cases.into_iter().enumerate() {
        let path = format!("/bytes/{index}");
        page.create(&path, stored)?;
        page.visit(&path)?;
        page.browser.click("#value button", "Edit")?;
        page.submit("Save")?;
        ensure!(page.get(&path)? == (stored.to_vec(), 0), "saving changed {path}");
        page.browser.click("#value button", "Edit")?;
        page.browser.fill(EDITOR, typed)?;
        page.submit("Save")?;
        let (data, _) = page.get(&path)?;
        let data = if stored == packed { gzip("-d", &data)? } else { data };
        ensure!(data == expected, "{path} has {data:?}");
    }
    Ok(())
}

fn check_conflict(page: &mut Page) -> Result<()> {
    page.create("/edited", "first")?;
    page.visit("/edited")?;
    page.browser.click("#value button", "Edit")?;
    page.browser.fill(EDITOR, "mine")?;
    for (theirs, verb) in [("theirs", "Save"), ("theirs again", "Replace with yours")] {
        page.set("/edited", theirs)?;
        // The page behind the dialog follows, but the dialog keeps the version that it showed.
        page.browser.wait_for_text("#value", theirs)?;
        page.browser.click("dialog button", verb)?;
        page.browser.wait_until(&format!(
            "[...document.querySelectorAll({EDITOR:?})].map(it => it.value) == 'mine,{theirs}'"
        ))?;
        ensure!(page.get("/edited")?.0 == theirs.as_bytes());
    }
    page.submit("Replace with yours")?;
    ensure!(page.get("/edited")?.0 == b"mine");
    Ok(())
}

fn check_create_and_acl(page: &mut Page) -> Result<()> {
    page.browser.wait_for_text("#acl", "world:anyone")?;
    page.browser.click("#actions button", "New child")?;
    page.browser.fill("dialog input", "child")?;
    page.browser.fill(EDITOR, "value")?;
    page.submit("Create")?;
    ensure!(page.get("/edited/child")?.0 == b"value");
    page.browser.wait_for_text("#path", "child")?;
    page.browser.click("#acl button", "Edit")?;
    page.browser.fill(EDITOR, "world:anyone:q")?;
    page.browser.click("dialog button", "Save")?;
    page.browser.wait_for_text("dialog p.notice", "is not one of the permissions")?;
    page.browser.fill(EDITOR, "world:anyone:a\nip:192.0.2.1:r\n")?;
    page.browser.click("dialog button", "Save")?;
    page.browser.click("#acl-warning label", "anyway")?;
    page.submit("Save")?;
    page.browser.wait_for_text("#problem", "does not let you read")?;
    page.browser.wait_for_text(&row("/edited/child"), "no access")?;
    page.browser.wait_for_text("#acl", "world:anyone admin ip:192.0.2.1 read")?;
    page.browser.click("#acl button", "Edit")?;
    page.browser.fill(EDITOR, "world:anyone:wa")?;
    page.browser.click("dialog button", "Save")?;
    page.browser.click("#acl-warning label", "anyway")?;
    page.submit("Save")?;
    page.browser.wait_for_text("#acl", "world:anyone write admin")?;
    page.browser.click("#acl button", "Edit")?;
    page.browser.fill(EDITOR, "world:anyone:cdrwa")?;
    page.submit("Save")?;
    page.clients.wait(page.client.get_data("/edited/child", Watch::No))?;

    // Only the superuser learns who owns a session.
    page.clients.wait(page.client.create("/owned", b"", &[Acl::OPEN], CreateMode::Ephemeral))?;
    page.visit("/owned")?;
    let session = page.client.session().map_or(0, |it| it.id);
    page.browser.wait_for_text("#owners", &format!("{session:#x}"))?;
    page.browser.wait_for_text("#owners", if is_zab() { "Only the superuser" } else { "Owner" })
}

fn check_delete(page: &mut Page) -> Result<()> {
    page.visit("/bytes/0")?;
    page.browser.click("#actions button", "Delete")?;
    page.submit("Delete")?;
    page.browser.wait_for_text("#totals", "Children 7")?;
    page.browser.click("#actions button", "Delete")?;
    page.browser.wait_for_text("dialog", "This deletes 8 znodes")?;
    page.browser.fill("dialog input", "byte")?;
    ensure!(page.browser.evaluate("document.querySelector('dialog .primary').disabled")? == true);
    page.browser.fill("dialog input", "bytes")?;
    page.create("/bytes/late", "")?;
    page.browser.click("dialog[open] button", "Delete")?;
    page.browser.wait_for_text("dialog", "This deletes 9 znodes")?;
    page.browser.wait_for_text("dialog .notice", "more znodes than were shown")?;
    page.submit("Delete")?;
    ensure!(page.clients.wait(page.client.exists("/bytes", Watch::No))?.is_none());
    page.wait_until_gone(&row("/bytes"))
}
