//! Logs what the shards notice about clients: expired sessions, slow requests and large responses.

use replica::shard::{LastContact, Notice, Sample, Subject};
use tree::WatchKind;

pub(crate) fn log_notice(notice: &Notice) {
    match notice {
        Notice::Writer { .. } => {}
        Notice::Expired { contact: LastContact { caller, timeout_ms, .. }, silent_ms, .. } => {
            tracing::info!(
                session = %caller.session,
                address = %caller.address,
                user = ?caller.users(),
                timeout_ms,
                last_contact_ms_ago = silent_ms,
                "client lost its session, because it was silent for longer than its timeout"
            );
        }
        Notice::Slow(Sample { caller, subject, path, weight, exchange, .. }) => tracing::warn!(
            session = %caller.session,
            address = %caller.address,
            user = ?caller.users(),
            operation = %operation(*subject),
            ?path,
            latency_ms = exchange.latency_us / 1000,
            slow_requests = weight,
            "slow request; this is the slowest since the previous such line"
        ),
        Notice::Large(Sample { caller, subject, path, weight, exchange, .. }) => tracing::warn!(
            session = %caller.session,
            address = %caller.address,
            user = ?caller.users(),
            operation = %operation(*subject),
            ?path,
            bytes = exchange.bytes_out,
            large_responses = weight,
            "large response; this is the largest since the previous such line"
        ),
    }
}

/// Returns the name of a sample's operation or kind, such as `getData` or `childWatch`.
pub(crate) fn operation(subject: Subject) -> String {
    let name = match subject {
        Subject::Request(op) | Subject::Creation(op) | Subject::Deletion(op) => op.name(),
        Subject::Reconnect => "Reconnect",
        Subject::Event => "WatchEvent",
        Subject::Watch(WatchKind::Data) => "DataWatch",
        Subject::Watch(WatchKind::Child | WatchKind::ChildData) => "ChildWatch",
        Subject::Watch(WatchKind::Persistent) => "PersistentWatch",
        Subject::Watch(WatchKind::PersistentRecursive) => "RecursiveWatch",
        Subject::Ephemeral => "Ephemeral",
    };
    name[..1].to_lowercase() + &name[1..]
}
