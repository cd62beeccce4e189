//! Reads the servers' addresses from `/zookeeper/config`, and keeps Curator's ensemble tracker from
//! leading its client around the proxy.
//!
//! The tracker watches `/zookeeper/config`, and replaces the connect string with the client
//! addresses in it. It keeps the connect string if there are none. Naming the proxy there would not
//! do: the Java client drops its connection at random when its list of servers grows.

use bytes::BytesMut;
use jute::response::GetDataResponse;
use jute::{Decode as _, Encode as _};

/// The body of the tracker's `getData`: the path, and a watch. Tools that show or change the
/// members set no watch, and get the real text.
pub(crate) const TRACKER_REQUEST: &[u8] = b"\0\0\0\x11/zookeeper/config\x01";

/// Appends the body of a `getData` response without the `;host:port` of its `server.N` lines.
pub(crate) fn hide_client_addresses(body: &[u8], out: &mut BytesMut) {
    let Ok(GetDataResponse { data: Some(text), mut stat }) = GetDataResponse::decode_all(body)
    else {
        return out.extend_from_slice(body);
    };
    let lines = text.split(|byte| *byte == b'\n');
    let lines = lines.filter_map(|line| line.split(|byte| *byte == b';').next());
    let text = Vec::from_iter(lines).join(&b'\n');
    stat.data_length = text.len() as i32;
    GetDataResponse { data: Some(&text), stat }.encode(out);
}

/// Returns the client addresses in a configuration, as `host:port`. A member that listens on all
/// addresses is reached at the host of its quorum port.
pub(crate) fn client_addresses(text: &[u8]) -> Vec<String> {
    let address = |line: &str| {
        let mut parts = line.strip_prefix("server.")?.split_once('=')?.1.split(';');
        let (peer, (host, port)) = (parts.next()?, parts.next()?.rsplit_once(':')?);
        let peer_host = match peer.starts_with('[') {
            true => peer.split_inclusive(']').next()?,
            false => peer.split(':').next()?,
        };
        let is_wildcard = host.chars().all(|it| "0.:[]".contains(it));
        Some(format!("{}:{port}", if is_wildcard { peer_host } else { host }))
    };
    String::from_utf8_lossy(text).lines().filter_map(address).collect()
}
