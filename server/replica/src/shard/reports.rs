//! What a shard tells a proxy unasked, after [`jute::moves::REQUEST_2`].
//!
//! A report never reaches the client, so it does not count as a response.

use jute::data::permission;
use jute::moves::Message;
use tree::{DataTree, path};

use super::Shard;
use super::connection::Connection;
use super::state::ShardState;

impl Shard {
    /// Sends the reports that no output of a connection has caused.
    pub(super) fn report_to_proxies(&mut self, tree: &DataTree) {
        for id in Vec::from_iter(self.state.proxies.reported.keys().copied()) {
            if let Some(connection) = self.connections.get_mut(&id) {
                self.state.report_members(tree, connection);
            }
        }
    }
}

impl ShardState {
    /// Sends the members if they have changed, and if the client may read them.
    pub(super) fn report_members(&mut self, tree: &DataTree, connection: &mut Connection) {
        if self.core.is_current(tree)
            && let Some(reported) = self.proxies.reported.get_mut(&connection.id)
            && let (Some(node), Some(text @ [_, ..])) = (tree.get(path::CONFIG), tree.config())
            && reported.members_zxid != Some(node.stat().mzxid)
            && tree.acl(node).check(permission::READ, connection.read_ids()).is_ok()
        {
            reported.members_zxid = Some(node.stat().mzxid);
            self.write_message(connection, &Message::Members(text));
            self.wake(connection);
        }
    }
}
