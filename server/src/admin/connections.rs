//! Lists the client connections of all shards, in the notation of Apache ZooKeeper.

use std::net::SocketAddr;

use jute::OpCode;
use membership::HostPort;

use super::sources::Sources;
use crate::clients::inspector::ConnectionDetails;

/// How much of a connection is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// The address and the packet counts.
    Brief,
    /// Also the session and its last request.
    Full,
}

pub(crate) async fn list(sources: &Sources) -> Vec<ConnectionDetails> {
    let mut all = Vec::new();
    for shard in sources.shards() {
        all.append(&mut shard.connections().await);
    }
    all
}

pub(crate) async fn reset_statistics(sources: &Sources) {
    for shard in sources.shards() {
        shard.run(|shard, _| shard.reset_connection_traffic()).await;
    }
}

/// Closes `count` client connections, evenly over the shards. Returns how many it has closed.
/// `may_end_sessions` is that of [`replica::Shard::shed`].
pub(crate) async fn shed(sources: &Sources, count: usize, may_end_sessions: bool) -> usize {
    let (shards, mut closed) = (sources.shards(), 0);
    let share = count.div_ceil(shards.len().max(1));
    // A shard may have fewer connections than its share, so the later passes take any.
    for (share, may_end_sessions) in [(share, false), (count, false), (count, may_end_sessions)] {
        for shard in shards {
            let count = share.min(count - closed);
            closed += shard.run(move |shard, _| shard.shed(count, may_end_sessions)).await;
        }
    }
    tracing::info!(closed, "closed client connections at an administrator's request");
    closed
}

/// Returns an address that prints as in Java, where an IPv6 address has all eight groups.
pub(crate) fn java_address(address: SocketAddr) -> HostPort {
    HostPort { host: address.ip().to_string(), port: address.port() }
}

/// Returns the interest set of Java NIO, in which 1 means that the server reads.
pub(crate) fn interest_set(connection: &ConnectionDetails) -> u8 {
    u8::from(connection.is_reading)
}

/// Returns the abbreviation of the connection's last operation.
pub(crate) fn last_operation(connection: &ConnectionDetails) -> &'static str {
    let Some(operation) = connection.last_opcode else { return "NA" };
    match operation {
        OpCode::AddWatch => "ADDW",
        OpCode::Check => "CHEC",
        OpCode::CheckWatches => "CHKW",
        OpCode::CloseSession => "CLOS",
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => "CREA",
        OpCode::CreateSession => "SESS",
        OpCode::Delete | OpCode::DeleteContainer => "DELE",
        OpCode::Exists => "EXIS",
        OpCode::GetAcl => "GETA",
        OpCode::GetAllChildrenNumber => "GETACN",
        OpCode::GetChildren | OpCode::GetChildren2 => "GETC",
        OpCode::GetData => "GETD",
        OpCode::GetEphemerals => "GETE",
        OpCode::Multi => "MULT",
        OpCode::MultiRead => "MLTR",
        OpCode::Ping => "PING",
        OpCode::Reconfig => "RECO",
        OpCode::RemoveWatches => "REMW",
        OpCode::SetAcl => "SETA",
        OpCode::SetData => "SETD",
        OpCode::SetWatches => "SETW",
        OpCode::SetWatches2 => "STW2",
        OpCode::Sync => "SYNC",
        OpCode::WhoAmI => "HOMI",
        _ => "NA",
    }
}
