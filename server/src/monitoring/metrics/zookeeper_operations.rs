//! The counters that Apache ZooKeeper 3.10 has added. That release appends `_total` to the name of
//! a counter in `/metrics`, but not in `mntr`.

use replica::shard::Operation;

use super::series::Kind::Counter;
use super::series::{Read, Series, one, zero};

macro_rules! counter {
    ($name:expr, $help:expr, $read:expr) => {{
        let read: Read = $read;
        Series::new(concat!($name, "_total"), Counter, $help, read).in_mntr($name)
    }};
}

macro_rules! requests {
    ($name:literal, $operation:ident, $request:literal) => {
        counter!(
            concat!("op_count_", $name),
            concat!("Answered ", $request, " requests."),
            |it, _| one(it.traffic.operations.count(Operation::$operation))
        )
    };
}

/// The counters of requests by operation, and of TTL znodes.
pub(super) const OPERATIONS: &[Series] = &[
    Series::new("op_count_total", Counter, "Answered requests, except for logins.", |it, _| {
        one(it.traffic.operations.total())
    }),
    counter!("op_count_check", "Always 0: a check is valid only in a multi.", zero),
    requests!("add_watch", AddWatch, "addWatch"),
    requests!("check_watches", CheckWatches, "checkWatches"),
    requests!("close_session", CloseSession, "closeSession"),
    requests!("create", Create, "create"),
    requests!("create_session", CreateSession, "createSession"),
    requests!("delete", Delete, "delete"),
    requests!("exists", Exists, "exists"),
    requests!("get_acl", GetAcl, "getACL"),
    requests!("get_all_children_number", GetAllChildrenNumber, "getAllChildrenNumber"),
    requests!("get_children", GetChildren, "getChildren"),
    requests!("get_data", GetData, "getData"),
    requests!("get_ephemerals", GetEphemerals, "getEphemerals"),
    requests!("multi", Multi, "multi"),
    requests!("multi_read", MultiRead, "multiRead"),
    requests!("ping", Ping, "ping"),
    requests!("reconfig", Reconfig, "reconfig"),
    requests!("remove_watches", RemoveWatches, "removeWatches"),
    requests!("set_acl", SetAcl, "setACL"),
    requests!("set_data", SetData, "setData"),
    requests!("set_watches", SetWatches, "setWatches"),
    requests!("sync", Sync, "sync"),
    requests!("who_am_i", WhoAmI, "whoAmI"),
    counter!("ttl_node_created_count", "TTL znodes created since the tree was loaded.", |it, _| {
        one(it.tree.ttl_changes.created)
    }),
    counter!("ttl_node_deleted_count", "TTL znodes deleted since the tree was loaded.", |it, _| {
        one(it.tree.ttl_changes.deleted)
    }),
];
