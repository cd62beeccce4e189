//! What the operator stores about the tree, as JSON in the data of `/zookeeper/users`.
//!
//! The record is in the ensemble, so it lives exactly as long as the znodes that it describes.
//! Every later release must be able to read it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::acl::Acl;

/// The chroots and the ACL changes that the operator has made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The owner of each chroot, including those of deleted users. An ACL alone cannot prove
    /// ownership, because any client can create a znode with any ACL.
    #[serde(rename = "chroots")]
    pub chroots: BTreeMap<String, Owner>,
    /// The ACL that each restricted znode gets back when the restriction ends.
    #[serde(rename = "originalAcls")]
    pub original_acls: BTreeMap<String, Acl>,
    /// Whether the quotas that existed before authentication was required have been protected.
    #[serde(rename = "quotasProtected")]
    pub are_quotas_protected: bool,
    /// `spec.tenants.acceptOpenZnodes` of the search that found no open znode. The search is not
    /// repeated while tenants stay on, so a znode that is opened later locks no tenant out.
    #[serde(rename = "checkedForTenants", skip_serializing_if = "Option::is_none")]
    pub checked_for_tenants: Option<bool>,
}

/// The owner of a chroot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The username.
    #[serde(rename = "username")]
    pub username: String,
    /// The zxid that created the chroot, which tells it from a later znode with the same path. The
    /// transaction that creates the chroot cannot know it, so the next one adds it.
    #[serde(rename = "czxid", default)]
    pub czxid: Option<i64>,
}
