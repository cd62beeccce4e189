//! The events of the audit log, with Apache ZooKeeper's names and fields.

use crate::request::SessionId;

/// One line of the audit log. Text from a client is not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// The session that sent the request, or that owned the ephemeral znode.
    pub session: SessionId,
    /// The client's user names, separated by commas. `None` if the server acted on its own.
    pub user: Option<String>,
    /// The client's address.
    pub ip: Option<String>,
    /// The name of the operation.
    pub operation: &'static str,
    /// The path of the znode.
    pub znode: Option<String>,
    /// The mode of a create.
    pub znode_type: Option<&'static str>,
    /// The requested ACL of a `setAcl`.
    pub acl: Option<String>,
    /// Whether the operation succeeded.
    pub is_success: bool,
}
