//! Compares the four-letter words of zab-server and Apache ZooKeeper. Monitoring tools parse this
//! output, so the format must match exactly.
//!
//! Both servers receive the same requests first. zab-server omits some values, as
//! `docs/reference/admin-commands.md` describes. Every value that it reports has the same name,
//! position and meaning as in Apache ZooKeeper.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};

use anyhow::{Context as _, Result, ensure};
use client::Watch;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Server, TIMEOUT};
use e2e::wait::poll_for;
use testkit::raw_client::{RawClient, open_socket};

use crate::administration::admin_server::fixture::{
    LONG_SESSIONS, busy_client, layout, standalone,
};

/// The words that show the state of a serving server, except for `mntr`.
const REPORTS: [&str; 10] =
    ["conf", "cons", "dirs", "dump", "hash", "srvr", "stat", "wchc", "wchp", "wchs"];

/// The `mntr` keys whose values depend on neither the implementation nor timing.
const DETERMINISTIC_KEYS: [&str; 7] = [
    "zk_approximate_data_size",
    "zk_ephemerals_count",
    "zk_global_sessions",
    "zk_outstanding_requests",
    "zk_server_state",
    "zk_watch_count",
    "zk_znode_count",
];

#[test]
fn standalone_server_matches_apache_zookeeper() {
    let clients = Clients::new().unwrap();
    let [java, zab] = &[Java, Zab].map(|kind| standalone("words", kind, LONG_SESSIONS));
    let busy = [java, zab].map(|server| busy_client(&clients, server));
    for (client, _) in &busy {
        // `hash` lists every 128th zxid.
        for _ in 0..128 {
            clients.wait(client.set_data("/ephemeral", b"", -1)).unwrap();
        }
        clients.wait(client.exists("/", Watch::No)).unwrap();
    }
    assert_eq!(client_fields(zab), client_fields(java));
    // An unknown word is parsed as a frame length, and the connection is closed without a response.
    for word in ["abcd", "icfg", "orst"] {
        assert_eq!(java.four_letter_word(word).unwrap_or_default(), "");
        assert_eq!(zab.four_letter_word(word).unwrap_or_default(), "");
    }
    assert_same_layouts(java, zab);
    for word in ["srvr", "conf", "dirs"] {
        ensure_same_lines(java, zab, word).unwrap();
    }
    ensure_same_monitor(java, zab).unwrap();
    let set_mask = "stmk\0\0\0\0\0\0\x01\x02";
    for word in ["ruok", "isro", "wchs", "gtmk", set_mask, "gtmk", "crst", "srst"] {
        assert_eq!(zab.four_letter_word(word).unwrap(), java.four_letter_word(word).unwrap());
    }
    assert_eq!(client_fields(zab), client_fields(java), "after crst");
    assert!(zab.four_letter_word("srvr").unwrap().contains(": 0/0.0/0\nReceived: 0\nSent: 0\n"));
}

/// Returns the fields of the one session in `cons` that do not depend on its id or on timing.
fn client_fields(server: &Server) -> Vec<String> {
    let response = server.four_letter_word("cons").unwrap();
    let fields = response.lines().find_map(|line| line.split_once("[1](")).unwrap().1.split(',');
    let names = ["queued=", "recved=", "sent=", "lop=", "to=", "lcxid=", "lzxid="];
    fields.filter(|it| names.iter().any(|name| it.starts_with(name))).map(str::to_owned).collect()
}

/// Compares the [`REPORTS`] without their numbers. The order of entries is not defined.
fn assert_same_layouts(java: &Server, zab: &Server) {
    for word in REPORTS {
        let [java, zab] = [java, zab].map(|server| {
            let mut lines = layout(server, word);
            if ["cons", "dump", "stat", "wchc", "wchp"].contains(&word) {
                lines.sort();
            }
            lines
        });
        assert_eq!(zab, java, "{word}");
    }
}

#[test]
fn statistics_include_the_request_that_was_just_answered() {
    let clients = Clients::new().unwrap();
    let zab = standalone("words-present", Zab, &format!("{LONG_SESSIONS}zab.ioShards=2\n"));
    // This session takes the first shard, and sends nothing.
    let _idle = RawClient::connect(zab.client_address(), i32::MAX).unwrap();
    let (client, _events) = busy_client(&clients, &zab);
    for word in ["crst", "srst"] {
        zab.four_letter_word(word).unwrap();
    }
    for count in 1..=20 {
        clients.wait(client.exists("/", Watch::No)).unwrap();
        let stat = zab.four_letter_word("stat").unwrap();
        assert!(stat.contains(&format!("recved={count},sent={count})")), "{stat}");
        assert!(stat.contains(&format!("Received: {count}\nSent: {count}\n")), "{stat}");
    }
}

#[test]
fn trace_mask_may_arrive_after_its_word() {
    let zab = standalone("words-mask", Zab, "");
    let mut stream = open_socket(zab.client_address(), e2e::wait::TIMEOUT).unwrap();
    stream.write_all(b"stmk\xff").unwrap();
    assert_eq!(zab.four_letter_word("gtmk").unwrap(), "306");
    stream.write_all(&[0xff; 7]).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert_eq!(response, "-1");
}

#[test]
fn unlisted_word_is_rejected_like_in_apache_zookeeper() {
    let listed = "4lw.commands.whitelist=ruok, isro\n";
    let [java, zab] = [Java, Zab].map(|kind| standalone("words-listed", kind, listed));
    let words = ["ruok", "isro", "mntr", "envi", "gtmk", "stmk", "crst", "srst"];
    for word in REPORTS.into_iter().filter(|word| *word != "srvr").chain(words) {
        assert_eq!(zab.four_letter_word(word).unwrap(), java.four_letter_word(word).unwrap());
    }
    ensure_same_lines(&java, &zab, "srvr").unwrap();
}

#[test]
fn server_without_a_leader_matches_apache_zookeeper() {
    let mut ensemble = Ensemble::new("words-looking", &[Java, Zab, Zab, Zab, Zab]).unwrap();
    let response =
        |ensemble: &Ensemble, id, word| ensemble.running(id).unwrap().four_letter_word(word);
    for id in [1, 2] {
        ensemble.start(id).unwrap();
        let responds = || response(&ensemble, id, "ruok").map(Some);
        poll_for(TIMEOUT, "a response to ruok", responds).unwrap();
    }
    for word in REPORTS.into_iter().chain(["ruok", "isro", "mntr", "gtmk", "crst", "srst"]) {
        let [java, zab] = [1, 2].map(|id| response(&ensemble, id, word).unwrap());
        assert_eq!(zab, java, "{word}");
    }
}

#[test]
fn ensemble_members_match_apache_zookeeper() {
    let mut ensemble =
        Ensemble::with_lines("words-three", &[Zab, Java, Zab], "localSessionsEnabled=true\n")
            .unwrap();
    assert_eq!(ensemble.serve(&[1, 2, 3]).unwrap(), 3, "the highest id leads");
    ensemble.wait_until_in_sync(&[1, 2, 3]).unwrap();
    let followers = [2, 1].map(|id| ensemble.running(id).unwrap());
    for word in ["isro", "srvr", "conf", "dirs"] {
        ensure_same_lines(followers[0], followers[1], word).unwrap();
    }
    assert_same_layouts(followers[0], followers[1]);
    ensure_same_monitor(followers[0], followers[1]).unwrap();
    let zab_layouts = REPORTS.map(|word| layout(ensemble.running(3).unwrap(), word));
    let zab = ensemble.running(3).unwrap().four_letter_word("mntr").unwrap();

    ensemble.kill(3).unwrap();
    assert_eq!(ensemble.wait_until_new_leader(&[1, 2]).unwrap(), 2, "the highest id leads");
    let java = ensemble.running(2).unwrap().four_letter_word("mntr").unwrap();
    assert_eq!(zab_layouts, REPORTS.map(|word| layout(ensemble.running(2).unwrap(), word)));
    let [zab, java] = [&zab, &java].map(|text| values(text));
    // The two leaders have different learners, whose ids are part of some keys.
    let keys = zab.keys().filter(|key| !key.contains("_2_learner_handler"));
    let unknown: Vec<_> = keys.filter(|key| !java.contains_key(*key)).collect();
    assert!(unknown.is_empty(), "Apache ZooKeeper lacks the keys {unknown:?}");
    for key in ["zk_server_state", "zk_peer_state", "zk_quorum_size"] {
        assert_eq!(zab.get(key), java.get(key), "{key} of a leader");
    }
    for key in ["zk_learners", "zk_synced_followers", "zk_synced_observers"] {
        assert!(zab.contains_key(key), "the leader does not report {key}");
    }
}

/// Checks that both responses have the same line labels, and the same values on deterministic
/// lines.
fn ensure_same_lines(java: &Server, zab: &Server, word: &str) -> Result<()> {
    let (java, zab) = (java.four_letter_word(word)?, zab.four_letter_word(word)?);
    ensure!(
        names(&zab) == names(&java),
        "{word}: zab-server returned\n{zab}\nbut Apache ZooKeeper returned\n{java}"
    );
    for line in ["Zxid: ", "Outstanding: ", "Node count: ", "tickTime=", "initLimit=", "server."] {
        let of = |text: &str| -> Vec<String> {
            text.lines().filter(|it| it.starts_with(line)).map(str::to_owned).collect()
        };
        ensure!(
            of(&zab) == of(&java),
            "{word}: zab-server returned\n{zab}\nbut Apache ZooKeeper returned\n{java}"
        );
    }
    Ok(())
}

/// Returns the label of each line, up to and including the first `:` or `=`.
fn names(text: &str) -> Vec<&str> {
    let name = |line: &'_ str| line.find([':', '=']).map_or(line.len(), |at| at + 1);
    text.split('\n').map(|line| &line[..name(line)]).collect()
}

/// Checks that Apache ZooKeeper has every `mntr` key of zab-server, and that the
/// [`DETERMINISTIC_KEYS`] have equal values.
fn ensure_same_monitor(java: &Server, zab: &Server) -> Result<()> {
    // Retry, because Apache ZooKeeper updates its statistics after it has sent a response.
    poll_for(TIMEOUT, "equal mntr values", || {
        let (java, zab) = (java.four_letter_word("mntr")?, zab.four_letter_word("mntr")?);
        let (java, zab) = (values(&java), values(&zab));
        // A follower of Apache ZooKeeper has this key only with `observerMasterPort`.
        for key in zab.keys().filter(|key| **key != "zk_synced_observers") {
            ensure!(java.contains_key(key), "Apache ZooKeeper lacks the key {key}");
        }
        for key in DETERMINISTIC_KEYS {
            let value =
                java.get(key).with_context(|| format!("Apache ZooKeeper lacks the key {key}"))?;
            ensure!(
                zab.get(key) == Some(value),
                "{key} is {:?}, but {value} in Apache ZooKeeper",
                zab.get(key)
            );
        }
        Ok(Some(()))
    })
}

fn values(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter_map(|line| line.split_once('\t')).collect()
}
