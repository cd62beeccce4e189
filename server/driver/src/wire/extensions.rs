//! The identities with which FOLLOWERINFO, OBSERVERINFO and LEADERINFO extend the handshake.
//!
//! ```text
//! capabilities        heartbeats,leases,+9,@3.300000007
//! session-grace-ms    9400
//! ```
//!
//! A learner's handshake has little room, so the first list has two short items. After `+` are the
//! [numbered capabilities](Capabilities::split_numbered). After `@` are the epoch and the zxid of
//! [`Extensions::required`]. All three are hexadecimal. A server ignores items that it does not
//! know.

use jute::data::Id;
use zab::{Capabilities, Epoch, Extensions, StateSummary, Zxid};

/// The largest handshake that a leader accepts from a learner. Apache ZooKeeper's has 40 bytes.
/// Raising it helps only once no supported release has this value.
pub const HANDSHAKE_BYTES_MAX: usize = 256;

const CAPABILITIES_SCHEME: &str = "capabilities";
const SESSION_GRACE_SCHEME: &str = "session-grace-ms";

/// Returns the identity list for `extensions`. It is null without any, as in Apache ZooKeeper.
pub(super) fn encode(extensions: Extensions) -> Option<Vec<Id<'static>>> {
    let Extensions { capabilities, session_grace_ms, required } = extensions;
    let (named, numbered) = capabilities.split_numbered();
    let mut items = Vec::from_iter(named.names().map(str::to_owned));
    if numbered != 0 {
        items.push(format!("+{numbered:x}"));
    }
    if required != StateSummary::default() {
        items.push(format!("@{:x}.{:x}", required.current.0, required.last.0));
    }
    let mut identities = Vec::new();
    if !items.is_empty() {
        identities.push(Id { scheme: CAPABILITIES_SCHEME, id: items.join(",").into() });
    }
    if session_grace_ms > 0 {
        let id = session_grace_ms.to_string().into();
        identities.push(Id { scheme: SESSION_GRACE_SCHEME, id });
    }
    (!identities.is_empty()).then_some(identities)
}

/// Returns the extensions in an identity list. One that is malformed counts as absent.
pub(super) fn decode(identities: &[Id<'_>]) -> Extensions {
    let find = |scheme| identities.iter().find(|it| it.scheme == scheme).map_or("", |it| &*it.id);
    let items = find(CAPABILITIES_SCHEME).split(',');
    let after = |mark| items.clone().find_map(|item| item.strip_prefix(mark));
    let numbered = after('+').and_then(|bits| u64::from_str_radix(bits, 16).ok()).unwrap_or(0);
    Extensions {
        capabilities: Capabilities::from_names(items.clone()).with_numbered(numbered),
        session_grace_ms: find(SESSION_GRACE_SCHEME).parse().unwrap_or(0),
        required: after('@').and_then(parse_required).unwrap_or_default(),
    }
}

fn parse_required(text: &str) -> Option<StateSummary> {
    let (current, last) = text.split_once('.')?;
    Some(StateSummary {
        current: Epoch(u32::from_str_radix(current, 16).ok()?),
        last: Zxid(i64::from_str_radix(last, 16).ok()?),
    })
}
