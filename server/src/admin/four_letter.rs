//! Four-letter words: a client sends one word in place of its first frame, gets a text response,
//! and is disconnected.
//!
//! The responses are those of Apache ZooKeeper 3.9, because scripts and monitoring tools parse them
//! exactly.

mod lists;

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use membership::{Address, Member};
use tokio::sync::mpsc;
use tokio::time::timeout;
use zab::Membership;

use self::lists::Asker;
use crate::admin::connections::{self, Detail};
use crate::admin::environment;
use crate::admin::output::{Disconnected, Output};
use crate::admin::sources::{NOT_SERVING, Sources, is_read_only, is_running, last_min_max};
use crate::clients::listener::Word;
use crate::clients::ports::ClientAddresses;
use crate::clients::socket::Socket;
use crate::config::effective::effective_value;
use crate::config::keys::{self, Key};
use crate::monitoring::metrics;
use crate::monitoring::status::{Role, ServerStatus, build};
use crate::runtime::process_stats::ProcessStats;

/// All words that Apache ZooKeeper 3.9 knows. Any other four bytes are a frame length.
const WORDS: &[&str] = &[
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "mntr", "ruok", "srst",
    "srvr", "stat", "stmk", "wchc", "wchp", "wchs",
];

/// The time in which a client must take one chunk of the response, or send the mask of `stmk`.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the four-letter word that `first` spells, if any.
pub(crate) fn recognise(first: [u8; 4]) -> Option<&'static str> {
    WORDS.iter().copied().find(|word| word.as_bytes() == first)
}

/// Answers the word at the start of `received`, and closes the connection.
pub(crate) async fn serve(sources: &Sources, mut socket: Socket, start: Word) -> io::Result<()> {
    let Word { received, is_secure_port, handshake_slot, .. } = start;
    drop(handshake_slot);
    let Some((word, rest)) = received.split_first_chunk() else { return Ok(()) };
    let Some(word) = recognise(*word) else { return Ok(()) };
    let is_allowed = sources.config.process.four_letter_words.allow(word);
    if is_allowed && word == "stmk" {
        let mut mask = BytesMut::from(rest);
        timeout(CLIENT_TIMEOUT, socket.fill(&mut mask, size_of::<i64>())).await??;
        sources.trace_mask.set(mask.get_i64());
    }
    let asker = Asker { address: socket.tcp.peer_addr()?, is_secure_port };
    let (mut output, chunks) = Output::new();
    let produce = async move {
        match is_allowed {
            true => respond(sources, word, asker, &mut output).await?,
            false => writeln!(output, "{word} is not executed because it is not in the whitelist."),
        }
        output.flush().await
    };
    let (_, sent) = tokio::join!(produce, send(&mut socket, chunks));
    sent?;
    // Closing a socket with unread input, such as a late line break, would discard the part of the
    // response that is not sent yet.
    let _ = socket.tcp.try_read(&mut [0; 64]);
    Ok(())
}

async fn send(socket: &mut Socket, mut chunks: mpsc::Receiver<Bytes>) -> io::Result<()> {
    while let Some(chunk) = chunks.recv().await {
        timeout(CLIENT_TIMEOUT, socket.write_all(&chunk)).await??;
    }
    timeout(CLIENT_TIMEOUT, socket.shutdown()).await?
}

async fn respond(
    sources: &Sources,
    word: &str,
    asker: Asker,
    output: &mut Output,
) -> Result<(), Disconnected> {
    let mut status = match word {
        "mntr" | "srvr" | "stat" => sources.current_status().await,
        _ => sources.monitor.status(),
    };
    // Apache ZooKeeper counts the connection that sent the word.
    status.traffic.counters.connections += 1;
    match word {
        "ruok" => output.push("imok"),
        "gtmk" | "stmk" => write!(output, "{}", sources.trace_mask.get()),
        "envi" => envi(output),
        "isro" if !is_running(&status) => output.push("null"),
        "hash" if !is_running(&status) => output.push(NOT_SERVING),
        _ if !is_running(&status) => writeln!(output, "{NOT_SERVING}"),
        "isro" => output.push(if is_read_only(&status) { "ro" } else { "rw" }),
        "conf" => conf(sources, &status, output).await,
        "cons" => lists::connections(sources, Detail::Full, asker, output).await?,
        "crst" => {
            connections::reset_statistics(sources).await;
            output.push("Connection stats reset.\n");
        }
        "dirs" => {
            let [data, log] = sources.directories().await;
            writeln!(output, "datadir_size: {}\nlogdir_size: {}", data.bytes, log.bytes);
        }
        "dump" => lists::dump(sources, asker.address, output).await?,
        "hash" => sources.read_tree(|tree| {
            tree.digest_log().for_each(|(zxid, digest)| writeln!(output, "{zxid:x}: {digest}"));
        }),
        "mntr" => {
            for (key, value) in metrics::mntr(&status, &ProcessStats::read()) {
                writeln!(output, "zk_{key}\t{value}");
            }
        }
        "srst" => {
            sources.reset_statistics().await;
            output.push("Server stats reset.\n");
        }
        "srvr" | "stat" => {
            writeln!(output, "Zookeeper version: {}", build::zookeeper_version());
            if is_read_only(&status) {
                output.push("READ-ONLY mode; serving only read-only clients\n");
            }
            if word == "stat" {
                output.push("Clients:\n");
                lists::connections(sources, Detail::Brief, asker, output).await?;
            }
            statistics(&status, output);
        }
        "wchc" => lists::watches_by_session(sources, output).await?,
        "wchp" => lists::watches_by_path(sources, output).await?,
        "wchs" => lists::watch_summary(sources, output).await?,
        _ => unreachable!("{word} is not a four-letter word"),
    }
    Ok(())
}

/// Writes the lines that `srvr` and `stat` end with.
fn statistics(status: &ServerStatus, output: &mut Output) {
    let traffic = &status.traffic;
    writeln!(
        output,
        "Latency min/avg/max: {}/{:?}/{}\nReceived: {}\nSent: {}\nConnections: {}\n\
         Outstanding: {}\nZxid: {:#x}\nMode: {}\nNode count: {}",
        traffic.latency.min_ms(),
        traffic.latency.average_ms(),
        traffic.latency.max_ms(),
        traffic.counters.received,
        traffic.counters.sent,
        traffic.counters.connections,
        traffic.counters.outstanding,
        status.last_applied.0,
        status.server_state(),
        status.znode_count(),
    );
    if status.role == Role::Leader {
        let [last, min, max] = last_min_max(status.replication.proposal_sizes);
        writeln!(output, "Proposal sizes last/min/max: {last}/{min}/{max}");
    }
}

fn envi(output: &mut Output) {
    output.push("Environment:\n");
    for (key, value) in environment::entries() {
        writeln!(output, "{key}={value}");
    }
}

async fn conf(sources: &Sources, status: &ServerStatus, output: &mut Output) {
    let [data, log] = sources.directories().await;
    let ClientAddresses { plain, secure } = sources.client_addresses(status);
    let [plain, secure] = [plain, secure].map(|address| address.map_or(-1, |it| it.port.into()));
    writeln!(output, "clientPort={plain}\nsecureClientPort={secure}");
    writeln!(output, "dataDir={}\ndataDirSize={}", data.path.display(), data.bytes);
    writeln!(output, "dataLogDir={}\ndataLogSize={}", log.path.display(), log.bytes);
    let timeouts = [&keys::MIN_SESSION_TIMEOUT, &keys::MAX_SESSION_TIMEOUT];
    settings(sources, [&keys::TICK_TIME, &keys::MAX_CLIENT_CNXNS], output);
    settings(sources, timeouts.into_iter().chain([&keys::CLIENT_BACKLOG]), output);
    writeln!(output, "serverId={}", status.server);
    let Some(members) = &status.members else { return };
    settings(sources, [&keys::INIT_LIMIT, &keys::SYNC_LIMIT], output);
    if let Some(own) = sources.own_member(status) {
        peer_settings(own, output);
        if !is_read_only(status) {
            write!(output, "membership: \n{members}");
        }
    }
}

fn settings<'a>(sources: &Sources, keys: impl IntoIterator<Item = &'a Key>, output: &mut Output) {
    for key in keys {
        let value =
            effective_value(&sources.config, key).expect("conf prints only keys with values");
        writeln!(output, "{}={value}", key.name);
    }
}

fn peer_settings(own: &Member, output: &mut Output) {
    let peer_type = match own.membership {
        Membership::Voter => 0,
        Membership::Observer => 1,
    };
    let ports = |port: fn(&Address) -> u16| {
        let ports: Vec<String> = own.addresses.iter().map(|it| port(it).to_string()).collect();
        ports.join("|")
    };
    let (election, quorum) = (ports(|it| it.election_port), ports(|it| it.quorum_port));
    writeln!(output, "electionAlg=3\nelectionPort={election}\nquorumPort={quorum}");
    writeln!(output, "peerType={peer_type}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_are_recognised() {
        assert_eq!(recognise(*b"ruok"), Some("ruok"));
        assert_eq!(recognise([0, 0, 0, 45]), None);
        assert_eq!(recognise(*b"orst"), None, "orst is only an AdminServer command");
    }
}
