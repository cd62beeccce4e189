//! What the page can ask for. These are no interface: only the page of the same build uses them.

use std::cmp::Reverse;

use anyhow::Result;
use client::CreateMode;
use jute::OwnedId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::live::Live;
use super::order::Children;
use super::owners::Owners;
use super::search::Search;
use super::{acl_review, encodings};
use crate::console::{Confirmation, Console};
use crate::data::acl_text::JsonEntry;
use crate::data::context::{Context, Style};
use crate::data::export::{Export, Exported};
use crate::data::usage::{Size, Usage};
use crate::data::value::{self, Encoding};
use crate::data::walk::{self, Skipped};
use crate::data::{delete, path, stat_text};
use crate::exit::Code;
use crate::request_error::Explain as _;
use crate::request_limit::request_bytes;
use crate::session::{ANY_VERSION, Session};

/// The children that the page lists by size.
const LARGEST_COUNT: usize = 10;

/// In Base64, such a file still fits into the body of a call.
const UPLOAD_BYTES_MAX: u64 = 24_000_000;

/// The passes over a subtree that keeps growing. Each is shorter, unless the clients are faster.
const DELETE_PASSES_MAX: u32 = 20;

#[derive(Debug, Deserialize)]
pub(super) struct Call {
    pub(super) path: String,
    #[serde(flatten)]
    pub(super) action: Action,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(super) enum Action {
    Read(Read),
    Write(Write),
}

#[derive(Debug, Deserialize)]
#[serde(tag = "call", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Read {
    About,
    Rows { paths: Vec<String> },
    Children,
    Data,
    Encode { text: String, encoding: String },
    Acl,
    ReviewAcl { acl: String },
    Owners { sessions: Vec<String> },
    Count,
    CheckSize { bytes: u64 },
    Measure,
    Search(Search),
    Export,
}

/// Data is in Base64, and an ACL has one entry per line.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Write {
    Create {
        data: String,
        acl: String,
        is_sequential: bool,
    },
    SetData {
        data: String,
        is_gzip: bool,
        seen: Seen,
    },
    SetAcl {
        acl: String,
        seen: Seen,
    },
    Delete {
        is_recursive: bool,
        /// The number of znodes that the user saw before a recursive delete.
        count: Option<u64>,
        /// Whether the user has chosen to delete whatever is there.
        #[serde(default)]
        includes_new: bool,
        seen: Seen,
    },
}

/// The fields of the Stat that the user saw before a write.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Seen {
    c_zxid: String,
    ctime: String,
    mtime: String,
    data_version: i32,
    acl_version: i32,
}

pub(super) struct Backend {
    pub(super) live: Live,
    pub(super) owners: Owners,
    /// The identities of the command's own logins.
    pub(super) logins: Vec<OwnedId>,
    pub(super) console: Console,
    /// What the page's header shows.
    pub(super) about: Value,
}

impl Backend {
    /// Returns the result. A call that visits a subtree passes each part to `report` first.
    pub(super) async fn read(
        &self,
        path: &str,
        call: Read,
        report: impl Fn(Value),
    ) -> Result<Value> {
        check(path)?;
        let (session, console) = (&self.live.session(), &self.console);
        let mut skipped = Skipped::new(console);
        Ok(match call {
            Read::About => self.about.clone(),
            Read::Rows { paths } => self.live.rows(&paths).await?,
            Read::Children => {
                let absolute = session.absolute(path);
                let listed = session.client.get_children2(&absolute, self.live.watch()).await;
                let (names, stat) = listed.explain("list", path)?;
                let mut children = Children::sort(names, &stat);
                children.read_first(session, path).await?;
                json!(children)
            }
            Read::Data => read_data(session, path).await?,
            Read::Encode { text, encoding } => {
                value::to_base64(&encodings::encode(&text, &encoding)?).into()
            }
            Read::Acl => {
                let (acl, stat) = session.acl(path).await.explain("read the ACL of", path)?;
                json!({"acl": JsonEntry::list(&acl), "stat": stat_text::json(&stat)})
            }
            Read::ReviewAcl { acl } => {
                let identities = [session.known_identities().await?, self.logins.clone()].concat();
                acl_review::review(&acl_review::parse(&acl)?, &identities)
            }
            Read::Owners { sessions } => self.owners.find(&sessions).await?,
            Read::Count => walk::count(session, path).await?.into(),
            Read::CheckSize { bytes } => {
                let bytes = bytes.saturating_add(request_bytes(&session.absolute(path), None, &[]));
                match session.limit.compare(bytes).await {
                    // Apache ZooKeeper may have a higher limit than the default.
                    Err(client::Error::TooLarge { limit: None, .. })
                        if bytes <= UPLOAD_BYTES_MAX => {}
                    result => result.explain("set", path)?,
                }
                let problem = format!("the page uploads at most {UPLOAD_BYTES_MAX} bytes");
                anyhow::ensure!(bytes <= UPLOAD_BYTES_MAX, "{problem}. Use `zab set --file`");
                Value::Null
            }
            Read::Measure => {
                let mut rows = Vec::new();
                let keep_largest = |visited, later: Vec<(String, Size)>| {
                    report(json!({"visited": visited}));
                    // The sort is stable, so the root stays ahead of a child of the same size.
                    rows.splice(..0, later.into_iter().rev());
                    rows.sort_by_key(|(_, size)| Reverse(size.memory));
                    rows.truncate(1 + LARGEST_COUNT);
                    Ok(())
                };
                Usage::of(path).measure(session, &mut skipped, keep_largest).await?;
                let rows = rows.iter().map(|(path, size)| {
                    let Size { znodes, bytes, memory } = size;
                    json!({"path": path, "znodes": znodes, "bytes": bytes, "memory": memory})
                });
                json!({"sizes": Vec::from_iter(rows), "skipped": skipped.failed()})
            }
            Read::Search(search) => {
                let send = |visited, found: Vec<(String, _)>| {
                    let found = Vec::from_iter(found.into_iter().map(|(path, _)| path));
                    report(json!({"visited": visited, "found": found}));
                    Ok(())
                };
                search.filter()?.search(session, path, &mut skipped, send).await?;
                json!({"skipped": skipped.failed()})
            }
            Read::Export => {
                let absolute = session.absolute(path);
                if absolute == tree::path::ZOOKEEPER
                    || path::below(tree::path::USERS, &absolute).is_some()
                {
                    return Err(Code::Denied.error("this subtree can hold password verifiers"));
                }
                let send = |text: &str| {
                    report(json!({"visited": text.lines().count(), "text": text}));
                    Ok(())
                };
                let context = Context { session, console, style: Style::Zab };
                let Exported { znodes, ephemerals } =
                    Export::of(path).export(context, &mut skipped, send).await?;
                json!({"znodes": znodes, "ephemerals": ephemerals, "skipped": skipped.failed()})
            }
        })
    }

    /// Returns the path of the znode.
    pub(super) async fn write(&self, path: &str, call: Write) -> Result<Value> {
        check(path)?;
        let (session, mut path) = (&self.live.session(), path.to_owned());
        match call {
            Write::Create { data, acl, is_sequential } => {
                let (data, acl) = (Encoding::Base64.decode(data)?, acl_review::parse(&acl)?);
                let mode = match is_sequential {
                    true => CreateMode::PersistentSequential,
                    false => CreateMode::Persistent,
                };
                let created = session.create_with_mode(&path, Some(&data), &acl, mode, 0).await;
                path = session.created_path(&created.explain("create", &path)?)?;
            }
            Write::SetData { data, is_gzip, seen } => {
                let data = Encoding::Base64.decode(data)?;
                let data = if is_gzip { value::gzip(&data)? } else { data };
                seen.check_data(session, &path).await?;
                session
                    .set_data(&path, Some(&data), seen.data_version)
                    .await
                    .explain("set", &path)?;
            }
            Write::SetAcl { acl, seen } => {
                let acl = acl_review::parse(&acl)?;
                // Changing an ACL needs no permission to read the znode.
                let (_, stat) = session.acl(&path).await.explain("read the ACL of", &path)?;
                seen.check_same_znode(&path, &stat)?;
                let changed = session.set_acl(&path, &acl, seen.acl_version).await;
                changed.explain("set the ACL of", &path)?;
            }
            Write::Delete { .. } if path == "/" => {
                return Err(Code::Usage.error("the page does not delete the root"));
            }
            Write::Delete { is_recursive: true, count, includes_new, seen } => {
                if !includes_new {
                    seen.check_data(session, &path).await?;
                    if Some(walk::count(session, &path).await?) > count {
                        let problem = format!("{path} has more znodes than were shown");
                        return Err(Code::Conflict.error(problem));
                    }
                }
                let context = Context { session, console: &self.console, style: Style::Shell };
                let passes = if includes_new { DELETE_PASSES_MAX } else { 1 };
                let confirmed = Confirmation { yes: true };
                let deleted = delete::delete_in_passes(context, &path, confirmed, passes).await;
                deleted.inspect_err(|_| self.live.invalidate(&path))?;
            }
            Write::Delete { is_recursive: false, includes_new: true, .. } => {
                session.delete(&path, ANY_VERSION).await.explain("delete", &path)?;
            }
            Write::Delete { is_recursive: false, seen, .. } => {
                seen.check_data(session, &path).await?;
                session.delete(&path, seen.data_version).await.explain("delete", &path)?;
            }
        }
        self.live.invalidate(&path);
        Ok(path.into())
    }
}

/// Zxids and versions repeat after a server has lost its data, so the checks also compare times.
impl Seen {
    /// Fails unless the znode has the data that the user saw.
    async fn check_data(&self, session: &Session, path: &str) -> Result<()> {
        let stat = session.stat(path).await.explain("read", path)?;
        if stat.version != self.data_version || stat_text::json(&stat)["mtime"] != self.mtime {
            return Err(changed(path));
        }
        self.check_same_znode(path, &stat)
    }

    /// Fails if the znode was deleted and created again, which the server's check of a version
    /// misses.
    fn check_same_znode(&self, path: &str, stat: &client::Stat) -> Result<()> {
        let stat = stat_text::json(stat);
        if stat["cZxid"] != self.c_zxid || stat["ctime"] != self.ctime {
            return Err(changed(path));
        }
        Ok(())
    }
}

fn changed(path: &str) -> anyhow::Error {
    Code::Conflict.error(format!("{path} has changed since it was shown"))
}

/// Returns the stored bytes, and also the contents of gzip data.
async fn read_data(session: &Session, path: &str) -> Result<Value> {
    if session.contains_verifier(path) {
        return Err(Code::Denied.error("the password verifier of a user is never shown"));
    }
    let (data, stat) = session.data(path).await.explain("read", path)?;
    let unpacked = data.as_deref().and_then(value::gunzip);
    Ok(json!({
        "data": data.as_deref().map(value::to_base64),
        "unpacked": unpacked.as_deref().map(value::to_base64),
        "stat": stat_text::json(&stat),
    }))
}

fn check(path: &str) -> Result<()> {
    path::check(path).map_err(|problem| Code::Usage.error(format!("invalid path: {problem}")))
}
