//! Tests a server that was paused for a while, for example by SIGSTOP or with its virtual machine.

use bytes::Bytes;
use replica::{
    Client, Connect, ConnectionId, Input, Output, Report, SessionId, ShardId, ShardOutput,
};
use zab::Millis;

use crate::replica_fixture::{Core, standalone_config};

const TIMEOUT_MS: i32 = 4000;

/// Handles an input at the time `ms`. Returns the new outputs.
fn handle(core: &mut Core, ms: u64, input: Input) -> Vec<Output> {
    core.now_ms = ms;
    core.handle(input);
    std::mem::take(&mut core.outputs)
}

/// Runs the replica's timers until `ms`. Returns the sessions that it expires.
fn expired_until(core: &mut Core, ms: u64) -> Vec<SessionId> {
    let mut expired = Vec::new();
    while let Some(Millis(wake_ms)) = core.replica.wake_at().filter(|at| at.0 <= ms) {
        let outputs = handle(core, wake_ms, Input::Tick);
        expired.extend(outputs.iter().filter_map(|output| match output {
            Output::Report(Report::SessionExpired { session }) => Some(*session),
            _ => None,
        }));
    }
    expired
}

#[test]
fn paused_server_processes_heartbeats_before_expiring_sessions() {
    // Resume just after the session's first deadline, and long after it.
    for resumed_ms in [5_500, 60_000] {
        check_session_survives_pause_until(resumed_ms);
    }
}

fn check_session_survives_pause_until(resumed_ms: u64) {
    let mut core = Core::start(standalone_config());
    let client = Client { shard: ShardId(0), connection: ConnectionId(0) };
    let (session, password) = (SessionId(0), Bytes::new());
    let connect = Connect {
        timeout_ms: TIMEOUT_MS,
        session,
        password,
        has_seen_zxid: false,
        condition: None,
    };
    let outputs = handle(&mut core, 0, Input::Connect { client, connect });
    let session = outputs.iter().find_map(|output| match output {
        Output::Shard(ShardOutput::Established { session, .. }) => Some(*session),
        _ => None,
    });
    let session = session.unwrap();

    assert_eq!(expired_until(&mut core, 1_000), vec![]);
    // The timer fires before the server reads any client.
    assert_eq!(handle(&mut core, resumed_ms, Input::Tick).len(), 0, "no session expires yet");
    handle(
        &mut core,
        resumed_ms,
        Input::Touched { sessions: vec![session], without_login: Vec::new() },
    );
    assert_eq!(expired_until(&mut core, resumed_ms + 3_000), vec![]);
    assert_eq!(expired_until(&mut core, resumed_ms + 10_000), vec![session]);
}
