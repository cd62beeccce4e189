//! The handshakes with a wrong password, which are checked again after a `sync`.

use std::collections::BTreeMap;

use crate::request::{Client, Connect};

/// A handshake waits for its `sync`, and is then due.
#[derive(Debug, Default)]
pub(crate) struct PasswordRechecks {
    syncing: BTreeMap<Client, Connect>,
    /// Empty between the replica's inputs.
    due: Vec<(Client, Connect)>,
}

impl PasswordRechecks {
    pub(crate) fn wait_for_sync(&mut self, client: Client, connect: Connect) {
        self.syncing.insert(client, connect);
    }

    /// Returns whether the client's completed `sync` belongs to a handshake, which is then due.
    pub(crate) fn on_synced(&mut self, client: Client) -> bool {
        self.syncing.remove(&client).map(|connect| self.due.push((client, connect))).is_some()
    }

    pub(crate) fn pop_due(&mut self) -> Option<(Client, Connect)> {
        self.due.pop()
    }
}
