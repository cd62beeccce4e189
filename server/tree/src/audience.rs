//! Who may be told of events, remembered while the same is asked again and again.
//!
//! An ACL may have thousands of entries. A client that watches much is asked after for each event:
//! the list is gone through once for it, and not each time.

use std::collections::BTreeMap;
use std::sync::Arc;

use jute::OwnedId;

use crate::AclList;
use crate::watch::WatchEvent;

/// Entries from which on it is cheaper to remember an answer than to find it again.
const LONG_ENTRIES: usize = 16;

/// Answers that are remembered; more than that begin anew.
const KNOWN_MAX: usize = 4096;

/// See the module.
#[derive(Debug, Default)]
pub struct Audience {
    /// By where the list and the identities lie.
    known: BTreeMap<(usize, usize), Known>,
    /// Of long lists, gone through since that was last asked.
    entries: usize,
}

#[derive(Debug)]
struct Known {
    may_be_told: bool,
    /// While they are kept, nothing else lies there.
    _kept: (AclList, Arc<[OwnedId]>),
}

impl Audience {
    /// True when a connection with these identities may be told. Ask before sending.
    pub fn includes(&mut self, event: &WatchEvent<'_>, ids: &Arc<[OwnedId]>) -> bool {
        let acl = event.acl;
        if acl.effort(ids) < LONG_ENTRIES {
            return event.may_be_told_to(ids);
        }
        if self.known.len() >= KNOWN_MAX {
            self.forget();
        }
        let known = self.known.entry((acl.address(), ids.as_ptr().addr()));
        let found = || {
            self.entries += acl.effort(ids);
            Known { may_be_told: event.may_be_told_to(ids), _kept: (acl.clone(), ids.clone()) }
        };
        known.or_insert_with(found).may_be_told
    }

    /// For how many events it counts what lists were gone through since the last call.
    pub fn take_effort(&mut self) -> usize {
        std::mem::take(&mut self.entries) / LONG_ENTRIES
    }

    /// Gives free what it has kept.
    pub fn forget(&mut self) {
        self.known.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use jute::data::{Acl, Id, permission};
    use jute::event::EventType;

    use super::*;

    fn list_of(addresses: usize) -> AclList {
        let entry = |n| {
            let id = Cow::Owned(format!("10.0.{}.{}", n / 256, n % 256));
            Acl { perms: permission::READ, id: Id { scheme: "ip", id } }
        };
        AclList::from_wire(&(0..addresses).map(entry).collect::<Vec<_>>())
    }

    fn client(address: &str) -> Arc<[OwnedId]> {
        [OwnedId { scheme: "ip".to_owned(), id: address.to_owned() }].into()
    }

    #[test]
    fn a_long_list_is_gone_through_once_for_each_client() {
        let (named, other) = (client("10.0.1.7"), client("10.9.9.9"));
        let (acl, mut audience) = (list_of(1000), Audience::default());
        for zxid in 1..=100 {
            let event = EventType::NodeDataChanged;
            let event = WatchEvent { event, path: "/a", zxid, effort: 1, acl: &acl };
            assert!(audience.includes(&event, &named));
            assert!(!audience.includes(&event, &other));
        }
        assert_eq!(audience.known.len(), 2);
        assert_eq!([audience.take_effort(), audience.take_effort()], [2008 / LONG_ENTRIES, 0]);
    }
}
