//! Reads a server's whole tree through the client protocol, to compare servers with each other.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Result, ensure};
use client::{Acl, Client, Stat, Watch};

use crate::local::clients::Clients;

/// The data, `Stat` and ACL of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Znode {
    data: Option<Vec<u8>>,
    stat: Stat,
    acl: Vec<(i32, String, String)>,
}

/// All znodes of a server, by path.
pub type TreeDump = BTreeMap<String, Znode>;

/// The znode that comparisons skip. Each server writes it locally, with its own timestamps.
const CONFIG_PATH: &str = "/zookeeper/config";

/// Authenticates as [`OWNER`], syncs, and reads every znode.
///
/// # Errors
/// Returns the server's error.
pub fn read(clients: &Clients, address: &str) -> Result<TreeDump> {
    read_subtree(clients, address, "/")
}

/// Like [`read`], for `root` and the znodes below it.
///
/// # Errors
/// Returns the server's error.
pub fn read_subtree(clients: &Clients, address: &str, root: &str) -> Result<TreeDump> {
    let (client, _events) = clients.connect(address)?;
    clients.wait(client.add_auth("digest", OWNER.as_bytes()))?;
    clients.wait(client.sync("/"))?;
    let mut tree = TreeDump::new();
    let mut open = vec![root.to_owned()];
    while let Some(path) = open.pop() {
        let mut names = clients.wait(client.get_children(&path, Watch::No))?;
        names.sort();
        let parent = path.trim_end_matches('/');
        open.extend(names.iter().map(|name| format!("{parent}/{name}")));
        if path != CONFIG_PATH {
            let znode = read_one(clients, &client, &path)?;
            tree.insert(path, znode);
        }
    }
    clients.wait(client.close())?;
    Ok(tree)
}

/// The digest credentials (`user:password`) that own the protected znodes in tests.
pub const OWNER: &str = "owner:secret";

fn read_one(clients: &Clients, client: &Client, path: &str) -> Result<Znode> {
    let (data, stat) = clients.wait(client.get_data(path, Watch::No))?;
    let (acl, acl_stat) = clients.wait(client.get_acl(path))?;
    ensure!(
        stat == acl_stat,
        "getData and getACL return different Stats for {path}: {stat:?} and {acl_stat:?}"
    );
    let acl = acl.into_iter().map(|entry| (entry.perms, entry.scheme, entry.id)).collect();
    Ok(Znode { data: data.map(|data| data.to_vec()), stat, acl })
}

/// Checks that two named trees are equal.
///
/// # Errors
/// Fails with both versions of every znode that differs.
pub fn ensure_same(one: (&str, &TreeDump), other: (&str, &TreeDump)) -> Result<()> {
    let mut differences = String::new();
    let paths: std::collections::BTreeSet<_> = one.1.keys().chain(other.1.keys()).collect();
    for path in paths {
        let (left, right) = (one.1.get(path), other.1.get(path));
        if left != right {
            writeln!(differences, "{path}\n  {}: {left:?}\n  {}: {right:?}", one.0, other.0)?;
        }
    }
    ensure!(differences.is_empty(), "{} and {} differ:\n{differences}", one.0, other.0);
    Ok(())
}

/// Checks that these servers have equal trees. Each server is given as a name and an address.
///
/// # Errors
/// Fails if a tree differs from the first one.
pub fn ensure_all_same(
    clients: &Clients,
    servers: impl IntoIterator<Item = (String, String)>,
) -> Result<()> {
    let mut first = None;
    for (name, address) in servers {
        let tree = read(clients, &address)?;
        match &first {
            None => first = Some((name, tree)),
            Some((one, seen)) => ensure_same((one, seen), (&name, &tree))?,
        }
    }
    ensure!(first.is_some(), "no servers to compare");
    Ok(())
}

/// Returns an ACL entry that grants all permissions to the identities of the requesting client.
#[must_use]
pub fn creator_only() -> Acl<'static> {
    let id = client::Id { scheme: "auth", id: "".into() };
    Acl { perms: client::permission::ALL, id }
}
