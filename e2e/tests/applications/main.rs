//! Real applications in a rolling restart and after a killed leader, directly and through
//! `zab proxy`. `docs/applications.md` has the results.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod servers;

mod application;

use std::time::Duration;

use serde_json::Value;

use application::{Program, count_unnoticed_crashes, observe};
use servers::{Route, Servers};

#[test]
fn kafka_keeps_its_controller_and_its_records() {
    let program = Program::application("Kafka");
    for route in Route::BOTH {
        for seen in observe(&program, route, &[]) {
            assert_eq!((seen.lost_sessions, seen.restarts), (0, 0));
        }
    }
}

#[test]
fn solr_keeps_its_sessions_and_its_documents() {
    let program = Program::application("Solr");
    for route in Route::BOTH {
        for seen in observe(&program, route, &[]) {
            assert_eq!(seen.lost_sessions, 0);
        }
    }
}

#[test]
fn flink_restarts_its_job_only_after_a_disconnect() {
    let program = Program::application("Flink");
    for route in Route::BOTH {
        let [restart, kill] = observe(&program, route, &[]);
        assert_eq!(restart.restarts == 0, route == Route::Proxy);
        assert!(kill.restarts > 0 || route == Route::Proxy);
        assert_eq!((restart.lost_sessions, kill.lost_sessions), (0, 0));
    }
}

#[test]
fn flink_that_tolerates_disconnects_keeps_its_job_running() {
    let setting = "-Dhigh-availability.zookeeper.client.tolerate-suspended-connections=true";
    for seen in observe(&Program::application("Flink"), Route::Direct, &[setting]) {
        assert!(seen.reconnects > 0);
        assert_eq!((seen.lost_sessions, seen.restarts), (0, 0));
    }
}

#[test]
fn clickhouse_loses_its_session_only_after_a_disconnect() {
    let program = Program::application("ClickHouse");
    for route in Route::BOTH {
        let [restart, kill] = observe(&program, route, &[]);
        assert_eq!(restart.lost_sessions == 0, route == Route::Proxy);
        assert!(kill.lost_sessions > 0 || route == Route::Proxy);
    }
}

#[test]
fn curator_latches_lead_again_after_a_disconnect() {
    let program = Program::compile("curator-5.9.0", "curator", "Latches");
    for route in Route::BOTH {
        for is_killed in [false, true] {
            let mut servers = Servers::start(route);
            let process = program.start(&servers, &[], &["/latches"]);
            let sessions = servers.sessions();
            if is_killed {
                servers.kill_leader();
            } else {
                servers.restart_each(|servers| servers.wait_for_sessions(sessions.len()));
            }
            servers.wait_for_sessions(sessions.len());
            assert_eq!(servers.sessions(), sessions);
            let log = application::stop(process, &servers);
            let seen: Value = log.lines().find_map(|it| serde_json::from_str(it).ok()).expect(&log);
            println!("Curator, {route:?}, leader killed: {is_killed}: {seen}");
            let counts = ["lost_leaderships", "failed_writes", "missed_events"];
            let is_unnoticed = counts.iter().all(|count| seen[count] == 0);
            // A crash is noticed behind the proxy only if it interrupts a write.
            assert!(is_unnoticed == (route == Route::Proxy) || (is_killed && !is_unnoticed));
        }
    }
}

#[test]
fn flink_notices_few_crashes_behind_the_proxy() {
    assert!(count_unnoticed_crashes(&Program::application("Flink")) >= 8);
}

#[test]
fn clickhouse_notices_few_crashes_behind_the_proxy() {
    assert!(count_unnoticed_crashes(&Program::application("ClickHouse")) >= 8);
}

#[test]
fn curator_notices_few_crashes_behind_the_proxy() {
    let program = Program::compile("curator-5.9.0", "curator", "Latches");
    let mut servers = Servers::start(Route::Proxy);
    let process = program.start(&servers, &[], &["/latches"]);
    let sessions = servers.sessions().len();
    let unnoticed = servers.count_unnoticed_crashes(|servers| {
        servers.wait_for_sessions(sessions);
        // The clients write meanwhile.
        std::thread::sleep(Duration::from_secs(1));
    });
    let log = application::stop(process, &servers);
    println!(
        "Curator: {unnoticed} of 10 crashes unnoticed, {:?}",
        log.lines().find(|it| it.starts_with('{'))
    );
    assert!(unnoticed >= 8);
}
