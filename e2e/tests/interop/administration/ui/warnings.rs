//! What the page says before a harmful ACL, and about a subtree that it cannot simply delete.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch, permission};
use e2e::local::clients::Clients;
use e2e::local::server::Server;

use super::page::{EDITOR, Page, SUPERUSER, is_zab, kind};

#[test]
fn ordinary_user_is_warned_and_told_what_happened() -> Result<()> {
    // With `cons` and `wchp` allowed, every user would see the clients of sessions.
    let lines = "forceSync=no\n4lw.commands.whitelist=srvr,mntr,ruok\n";
    let lines = format!("{SUPERUSER}{lines}DigestAuthenticationProvider.digestAlg=SHA-256\n");
    let server = Server::temporary("ui-warnings", kind(), &lines)?;
    let address = server.client_address().to_string();
    let mut page = Page::open(&address, &["--user=bob", "--digest", "--write"])?;
    check_password_in_acl(&mut page)?;
    check_password_or_hash(&mut page, &address)?;
    check_excluded_login(&mut page)?;
    check_growing_subtree(&mut page, &address)?;
    check_partial_delete(&mut page)?;
    check_deleted_path(&mut page)?;

    page.create_as("/owned", "", CreateMode::Ephemeral)?;
    page.visit("/owned")?;
    let note = "Only the superuser sees which client has a session.";
    page.browser.wait_for_text("#owners", if is_zab() { note } else { "Owner" })?;
    ensure!(page.browser.evaluate("document.body.innerText.includes('password')")? == false);
    page.finish()
}

fn acl_version(page: &Page, path: &str) -> Result<i32> {
    Ok(page.clients.wait(page.client.get_acl(path))?.1.aversion)
}

fn check_password_in_acl(page: &mut Page) -> Result<()> {
    page.create("/private", "value")?;
    page.visit("/private")?;
    page.browser.click("#acl button", "Edit")?;
    page.browser.fill(EDITOR, "digest:bob:bench:cdrwa")?;
    page.browser.click("dialog button", "Save")?;
    page.browser.wait_for_text("#acl-warning", "The entry of bob has no password hash")?;
    page.browser.wait_for_text("#acl-warning", "locks its user out unless")?;
    page.save_screenshot("acl-warning")?;
    page.browser.evaluate("document.querySelector('#acl-warning select').value = 'SHA-256'")?;
    ensure!(acl_version(page, "/private")? == 0);
    page.browser.click("dialog button", "Hash the password")?;
    page.submit("Save")?;
    ensure!(page.get("/private").is_err());
    page.clients.wait(page.client.add_auth("digest", b"bob:bench"))?;
    ensure!(page.get("/private")?.0 == b"value");

    page.browser.wait_for_text("#acl", "digest:bob:")?;
    page.browser.click("#actions button", "New child")?;
    page.browser.fill("dialog input", "child")?;
    page.browser.fill("dialog .field:last-of-type textarea", "digest:eve:secret:cdrwa")?;
    page.browser.click("dialog button", "Create")?;
    page.browser.wait_for_text("#acl-warning", "The entry of eve has no password hash")?;
    page.submit("Cancel")
}

/// Each of the two entries could be a password of 32 random bytes, or a hash.
fn check_password_or_hash(page: &mut Page, address: &str) -> Result<()> {
    const PASSWORD: &str = "app:q5Zt0m+Jx1cV8yLw3RkP/7dHn2sEaU9oB4fGiT6vXjM=";
    const HASH: &str = "carol:9zW9nUr1/TAYF1PDkfjQd9mquOKZzvZUWnZWwcaiuio=";
    page.create("/shared", "value")?;
    page.visit("/shared")?;
    page.browser.click("#acl button", "Edit")?;
    let acl = format!("digest:{PASSWORD}:r\ndigest:{HASH}:r\nauth::cdrwa");
    page.browser.fill(EDITOR, &acl)?;
    page.browser.click("dialog button", "Save")?;
    page.browser.wait_for_text("#acl-warning", "entry of app have a password, or its hash?")?;
    page.save_screenshot("acl-question")?;
    page.browser.click("#acl-warning button", "Hash the password")?;
    page.browser.wait_for_text("#acl-warning .question", "entry of carol have a password")?;
    page.browser.click("#acl-warning button", "It is a hash")?;
    ensure!(acl_version(page, "/shared")? == 0);
    page.submit("Save")?;
    page.browser.wait_for_text("#acl", HASH)?;
    for login in [PASSWORD, "carol:secret"] {
        let (client, _) = page.clients.connect(address)?;
        page.clients.wait(client.add_auth("digest", login.as_bytes()))?;
        page.clients.wait(client.get_data("/shared", Watch::No))?;
    }
    // The stored entries are hashes, so the next edit has no question.
    page.browser.click("#acl button", "Edit")?;
    let stored = page.browser.evaluate(&format!("document.querySelector({EDITOR:?}).value"))?;
    page.browser
        .fill(EDITOR, &format!("{}\nip:192.0.2.1:r", stored.as_str().unwrap_or_default()))?;
    page.submit("Save")
}

fn check_excluded_login(page: &mut Page) -> Result<()> {
    const READ: &str = "You would not be able to read this znode.";
    const ADMIN: &str = "You would not be able to change this ACL again.";
    let both = format!("{READ} {ADMIN}");
    let cases = [
        ("auth::cdrwa", None),
        ("ip:127.0.0.0/8:ra", None),
        ("world:anyone:r", Some(ADMIN)),
        ("world:anyone:a", Some(READ)),
        ("ip:192.0.2.1:cdrwa\nworld:anyone:c", Some(&*both)),
        // This is the hash of another password.
        ("digest:bob:OPvMIE3SHMvpuUQOlE6StbVL8VQ=:cdrwa", Some(&*both)),
    ];
    for (index, (acl, warning)) in cases.into_iter().enumerate() {
        let path = format!("/acl/{index}");
        page.create(&path, "")?;
        page.visit(&path)?;
        page.browser.click("#acl button", "Edit")?;
        page.browser.fill(EDITOR, acl)?;
        if acl.starts_with("digest:") {
            page.browser.click("dialog button", "Save")?;
            page.browser.click("#acl-warning button", "It is a hash")?;
        }
        if let Some(warning) = warning {
            page.browser.click("dialog button", "Save")?;
            page.browser
                .wait_for_text("#acl-warning", &format!("{warning} Use this ACL anyway"))?;
            ensure!(acl_version(page, &path)? == 0, "{acl}");
            page.browser.click("#acl-warning label", "")?;
        }
        page.submit("Save")?;
        ensure!(acl_version(page, &path).ok() != Some(0), "{acl}");
    }
    Ok(())
}

/// Adds children to `/leak` until `is_done`, or until it is gone.
fn leak(address: &str, is_done: &AtomicBool) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _) = clients.connect(address)?;
    let mode = CreateMode::PersistentSequential;
    while !is_done.load(Ordering::Relaxed)
        && clients.wait(client.create("/leak/n-", b"", &[Acl::OPEN], mode)).is_ok()
    {
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn check_growing_subtree(page: &mut Page, address: &str) -> Result<()> {
    // The deletion takes long enough for new znodes to appear during it.
    for number in 0..1000 {
        page.create(&format!("/leak/old-{number}"), "")?;
    }
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let leaking = scope.spawn(|| leak(address, &is_done));
        let result = delete_growing_subtree(page);
        is_done.store(true, Ordering::Relaxed);
        leaking.join().unwrap().and(result)
    })?;
    ensure!(page.clients.wait(page.client.exists("/leak", Watch::No))?.is_none());
    Ok(())
}

fn delete_growing_subtree(page: &mut Page) -> Result<()> {
    page.start_deleting("/leak")?;
    ensure!(
        page.browser.evaluate("document.querySelector('dialog').innerText.includes('whatever')")?
            == false
    );
    page.create("/leak/late", "")?;
    page.browser.click("dialog button", "Delete")?;
    page.browser.wait_for_text("dialog", "more znodes than were shown")?;
    page.save_screenshot("growing-subtree")?;
    page.browser.click("dialog label", "Delete whatever is there")?;
    page.submit("Delete")
}

fn check_partial_delete(page: &mut Page) -> Result<()> {
    for path in ["/mixed/a", "/mixed/b", "/mixed/kept/child"] {
        page.create(path, "")?;
    }
    let read_only = Acl { perms: permission::READ | permission::ADMIN, ..Acl::OPEN };
    page.clients.wait(page.client.set_acl("/mixed/kept", &[read_only], -1))?;
    page.start_deleting("/mixed")?;
    page.browser.click("dialog button", "Delete")?;
    let message = "Deleted 2 znodes, but could not delete 3 znodes. The first failure: cannot \
                   delete /mixed/kept/child: the ACL of its parent does not allow it";
    page.browser.wait_for_text("dialog", message)?;
    page.browser.wait_for_text("dialog", "This deletes 3 znodes")?;
    let unreadable = Acl { perms: permission::ADMIN, ..Acl::OPEN };
    page.clients.wait(page.client.set_acl("/mixed/kept", &[unreadable], -1))?;
    page.browser.click("dialog button", "Delete")?;
    let message =
        "could not delete 3 znodes. The first failure: cannot delete /mixed/kept: its ACL";
    page.browser.wait_for_text("dialog", message)?;
    page.submit("Cancel")
}

/// The title has the decoded name, with which it can be the path of another znode.
fn check_deleted_path(page: &mut Page) -> Result<()> {
    page.create("/names/a%2Fb", "")?;
    page.open_in_tree("/names/a%2Fb")?;
    page.browser.click("#actions button", "Delete")?;
    page.browser.wait_for_text("dialog[open]", "/names/a%2Fb")?;
    page.submit("Cancel")
}
