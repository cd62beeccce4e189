//! The status page in headless Chromium, on real servers.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::Server;
use e2e::scratch::free_port;
use e2e::wait::poll_for;
use serde_json::Value;

use crate::administration::browser::{Browser, TIMEOUT};

const DESKTOP: (u32, u32) = (1000, 775);
const PHONE: (u32, u32) = (360, 1000);

/// The name and the value of a znode. The page must show neither.
const PRIVATE: &str = "private-name";

/// One test covers all states, because the browser takes seconds to start.
#[test]
fn page_follows_the_ensemble_without_a_reload() {
    let mut browser = Browser::start().unwrap();
    browser.emulate(DESKTOP, "light").unwrap();
    let mut ensemble = Ensemble::new("status-page", &[Zab; 3]).unwrap();
    (1..=3).for_each(|id| ensemble.start(id).unwrap());
    ensemble.wait_until_serving(&[1, 2, 3]).unwrap();
    let leader = ensemble.wait_until_new_leader(&[1, 2, 3]).unwrap();
    let others: Vec<u8> = ensemble.ids().filter(|id| *id != leader).collect();

    open(&mut browser, ensemble.running(leader).unwrap()).unwrap();
    browser
        .wait_for_text("#condition", "Serving This server leads. Voters in sync: 3 of 3.")
        .unwrap();
    wait_for_member(&mut browser, others[0], "Follower In sync 0").unwrap();
    check_traffic(&mut browser, &ensemble, leader).unwrap();

    let watched = others[0];
    open(&mut browser, ensemble.running(watched).unwrap()).unwrap();
    browser.wait_for_text("#condition", &format!("follows server {leader}.")).unwrap();
    wait_for_member(&mut browser, leader, "Leader Connected").unwrap();
    wait_for_member(&mut browser, watched, "Follower In sync 0").unwrap();
    browser.wait_for_text("#since", "Since ").unwrap();
    // A frozen voter keeps its connections, so a follower cannot tell it from one that works.
    wait_for_member(&mut browser, others[1], "Follower Unknown, connection open").unwrap();
    browser.wait_for_text("#condition", "Only the leader knows whether the other").unwrap();
    browser.evaluate("window.notReloaded = true").unwrap();

    ensemble.kill(leader).unwrap();
    let new_leader = ensemble.wait_until_new_leader(&others).unwrap();
    wait_for_member(&mut browser, new_leader, "Leader").unwrap();
    wait_for_member(&mut browser, leader, "Follower Not connected").unwrap();
    browser.wait_for_text("#title", "Degraded").unwrap();
    let failover = format!("Server {new_leader} took over from server {leader}. The connection");
    browser.wait_for_text("#failover", &failover).unwrap();

    ensemble.kill(others[1]).unwrap();
    browser.wait_for_text("#condition", "No quorum Clients cannot connect").unwrap();

    // A paused server still accepts connections, so only a timeout can detect it.
    ensemble.running(watched).unwrap().pause().unwrap();
    browser.wait_for_text("#condition", "Not answering The request timed out").unwrap();
    browser.wait_for_text("main.stale", "Members").unwrap();
    ensemble.running(watched).unwrap().resume().unwrap();
    browser.wait_for_text("main:not(.stale)", "Not serving").unwrap();
    assert_eq!(browser.evaluate("window.notReloaded").unwrap(), true);

    check_unusual_host_name(&mut browser).unwrap();
    assert!(browser.problems.is_empty(), "{:#?}", browser.problems);
    let injection = browser.evaluate("document.body.innerHTML = '<b>markup</b>'");
    assert!(injection.unwrap_err().to_string().contains("TrustedHTML"));
}

#[test]
fn state_has_its_age_although_no_request_saw_it_begin() {
    const UNOBSERVED: Duration = Duration::from_secs(5);
    let mut ensemble = Ensemble::new("status-page-since", &[Zab; 3]).unwrap();
    (1..=3).for_each(|id| ensemble.start(id).unwrap());
    ensemble.wait_until_serving(&[1, 2, 3]).unwrap();
    let leader = ensemble.wait_until_new_leader(&[1, 2, 3]).unwrap();
    let follower = ensemble.ids().find(|id| *id != leader).unwrap();
    let read = |ensemble: &Ensemble| -> Result<(Value, Duration)> {
        let (_, text) = ensemble.running(leader)?.http_get("/status-page.json")?;
        let document: Value = serde_json::from_str(&text)?;
        let age = Duration::from_millis(document["state_age_ms"].as_u64().unwrap_or_default());
        Ok((document["condition"]["title"].clone(), age))
    };
    let serving = || Ok((read(&ensemble)?.0 == "Serving").then_some(()));
    poll_for(TIMEOUT, "all voters to be in sync", serving).unwrap();

    let killed = Instant::now();
    ensemble.kill(follower).unwrap();
    std::thread::sleep(UNOBSERVED);
    let (title, age) = read(&ensemble).unwrap();
    assert_eq!(title, "Degraded");
    assert!(UNOBSERVED / 2 <= age && age <= killed.elapsed(), "{age:?}");
}

/// Checks that the page shows a client's session and latencies, and none of its data.
fn check_traffic(browser: &mut Browser, ensemble: &Ensemble, id: u8) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(id))?;
    let path = format!("/{PRIVATE}");
    clients.wait(client.create(&path, PRIVATE.as_bytes(), &[Acl::OPEN], CreateMode::Persistent))?;
    clients.wait(client.get_data(&path, Watch::Set))?;
    browser.wait_for_text(".totals", "Connections here 1 Watches here 1")?;
    browser.wait_for_text("#resources", "iB free of")?;
    for row in 1..=4 {
        browser.wait_for_text(&format!("#latencies tr:nth-child({row}) .p99"), "s")?;
    }
    ensure!(browser.evaluate("Number(document.getElementById('sessions').innerText) > 0")? == true);
    let fetch = || ensemble.running(id)?.http_get("/status-page.json").map(Some);
    let (_, document) = poll_for(TIMEOUT, "the page's document", fetch)?;
    ensure!(document.contains("znodes") && !document.contains(PRIVATE), "{document}");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        // The charts cover a minute.
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(61) {
            clients.wait(client.set_data(&path, b"", -1))?;
            for _ in 0..9 {
                clients.wait(client.get_data(&path, Watch::Set))?;
            }
        }
        browser
            .screenshot(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/status-page.png"))?;
    }
    Ok(())
}

/// Checks that a long host name with markup stays text and fits a phone, in both color schemes.
fn check_unusual_host_name(browser: &mut Browser) -> Result<()> {
    let host = format!("<b>{}</b>&amp", "long".repeat(20));
    // The name is the client address of another member, which no server resolves.
    let line = format!("server.4=127.0.0.1:{}:{}:observer;{host}:2181\n", free_port(), free_port());
    let mut ensemble = Ensemble::with_lines("status-page-names", &[Zab; 3], &line)?;
    ensemble.start(1)?;
    open(browser, ensemble.running(1)?)?;
    wait_for_member(browser, 4, &format!("{host}:2181 Observer Not connected"))?;
    let mut backgrounds = Vec::new();
    for scheme in ["light", "dark"] {
        browser.emulate(PHONE, scheme)?;
        let overflows = "[...document.querySelectorAll('html, section')]\
                         .filter(it => it.scrollWidth > it.clientWidth).length";
        ensure!(browser.evaluate(overflows)? == 0, "the page is wider than a phone");
        backgrounds.push(browser.evaluate("getComputedStyle(document.body).backgroundColor")?);
    }
    ensure!(backgrounds[0] != backgrounds[1], "the page ignores the color scheme");
    ensemble.kill(1)?;
    browser.wait_for_text("#condition", "Not answering The connection failed")
}

fn open(browser: &mut Browser, server: &Server) -> Result<()> {
    poll_for(TIMEOUT, "the HTTP port", || server.http_get("/").map(Some))?;
    browser.open(&format!("http://{}/", server.http_address()))
}

fn wait_for_member(browser: &mut Browser, id: u8, expected: &str) -> Result<()> {
    browser.wait_for_text(&format!("#members tr:nth-child({id})"), expected)
}
