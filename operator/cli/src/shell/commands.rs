//! zkCli's commands that send requests, with zkCli's options and output.

use anyhow::Result;
use client::{AddWatchMode, Watch, WatcherType};
use futures::future::join_all;
use jute::request::PathRequest;
use jute::response::ListResponse;
use jute::{Decode, OpCode};
use secrecy::{ExposeSecret, SecretString};
use serde_json::json;

use super::{members, quota};
use crate::connection::password;
use crate::console::Confirmation;
use crate::data::context::Context;
use crate::data::walk::Walk;
use crate::data::{acl, delete, find, list, path, read, usage, write};
use crate::request_error::Explain;

#[derive(Debug, clap::Args)]
pub(super) struct WatchOption {
    /// Report the next change
    #[arg(short, long)]
    watch: bool,
    /// zkCli's older spelling of `-w`
    #[arg(hide = true, value_parser = ["true", "watch", "1"])]
    watch_word: Option<String>,
}

impl WatchOption {
    fn is_set(&self) -> bool {
        self.watch || self.watch_word.is_some()
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct OnePath {
    #[arg(value_parser = path::parse_for_reading)]
    path: String,
}

#[derive(Debug, clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub(super) enum Request {
    /// List the children of a znode
    #[group(skip)]
    Ls {
        #[command(flatten)]
        command: list::List,
        #[command(flatten)]
        watch: WatchOption,
    },
    /// Print the data of a znode
    #[group(skip)]
    Get {
        #[command(flatten)]
        command: read::Get,
        #[command(flatten)]
        watch: WatchOption,
    },
    /// Show the versions, times and owner of a znode
    #[group(skip)]
    Stat {
        #[command(flatten)]
        command: read::ShowStat,
        #[command(flatten)]
        watch: WatchOption,
    },
    /// Draw a subtree
    Tree(list::Tree),
    /// Search a subtree by name, data, age or size
    Find(find::Find),
    /// Count the znodes and the data of subtrees
    Du(usage::Usage),
    /// Create a znode
    Create(write::Create),
    /// Replace the data of a znode
    Set(write::Set),
    /// Delete a znode
    Delete(delete::Delete),
    /// Delete a subtree
    #[command(alias = "rmr")]
    Deleteall(DeleteAll),
    /// Show the ACL of a znode
    GetAcl(acl::GetAcl),
    /// Replace the ACL of a znode
    SetAcl(acl::SetAcl),
    /// Log in: addauth digest USER[:PASSWORD]
    Addauth { scheme: String, credentials: Option<SecretString> },
    /// Show the identities of the connection
    Whoami,
    /// Report every change of a znode or a subtree
    AddWatch(AddWatch),
    /// Remove watches from a znode
    Removewatches(RemoveWatches),
    /// List the ephemeral znodes of this session
    GetEphemerals {
        #[arg(default_value = "/", value_parser = path::parse_for_reading)]
        prefix: String,
    },
    /// Count the znodes below a znode
    GetAllChildrenNumber(OnePath),
    /// Wait until the server has caught up with the leader
    Sync(OnePath),
    /// Limit the znodes or the bytes of a subtree
    Setquota(quota::SetQuota),
    /// Show a quota and its usage
    Listquota(OnePath),
    /// Remove a quota or one of its limits
    Delquota(quota::DeleteQuota),
    /// Show the members of the ensemble
    Config(members::ShowConfig),
    /// Change the members of the ensemble
    Reconfig(members::Reconfig),
}

impl Request {
    /// Runs the command. As in zkCli, a script's `deleteall` and `setAcl -R` ask no question.
    pub(super) async fn run(
        self,
        context: Context<'_>,
        is_script: bool,
        is_zkcli: bool,
    ) -> Result<()> {
        let Context { session, console, .. } = context;
        match self {
            Self::Ls { command, watch } => {
                if watch.is_set() {
                    watch_children(context, &command).await?;
                }
                command.run(context).await
            }
            Self::Get { command, watch } => {
                if watch.is_set() {
                    let path = session.absolute(&command.path);
                    let read = session.client.get_data(&path, Watch::Set).await;
                    read.explain("read", &command.path)?;
                }
                command.run(context).await
            }
            Self::Stat { command, watch } => {
                if watch.is_set() {
                    let path = session.absolute(&command.path);
                    let read = session.client.exists(&path, Watch::Set).await;
                    read.explain("read", &command.path)?;
                }
                command.run(context).await
            }
            Self::Tree(command) => command.run(context).await,
            Self::Find(command) => command.run(context).await,
            Self::Du(command) => command.run(context).await,
            Self::Create(command) => command.run(context).await,
            Self::Set(command) => command.run(context).await,
            Self::Delete(command) => command.run(context).await,
            Self::Deleteall(DeleteAll { path, confirmation, .. }) => {
                // An unset variable in `deleteall /$name` must not empty the ensemble.
                let yes = confirmation.yes || is_script && path != "/";
                delete::delete_subtree(context, &path, Confirmation { yes }).await
            }
            Self::GetAcl(command) => command.run(context).await,
            Self::SetAcl(mut command) => {
                command.confirmation.yes |= is_script;
                command.run(context).await
            }
            Self::Addauth { scheme, credentials } => {
                add_auth(context, &scheme, credentials, is_script).await
            }
            Self::Whoami => who_am_i(context).await,
            Self::AddWatch(command) => command.run(context).await,
            Self::Removewatches(command) => command.run(context).await,
            Self::GetEphemerals { prefix } => ephemerals(context, &prefix).await,
            Self::GetAllChildrenNumber(OnePath { path }) => {
                let count = session.descendants(&path).await.explain("read", &path)?;
                console.show(&json!({"path": path, "descendants": count}), || count.to_string())
            }
            Self::Sync(OnePath { path }) => {
                session.client.sync(&session.absolute(&path)).await.explain("sync", &path)?;
                console.show(&json!({"path": path}), || "Sync is OK".to_owned())
            }
            Self::Setquota(command) => command.run(context, is_zkcli).await,
            Self::Listquota(OnePath { path }) => quota::list(context, &path).await,
            Self::Delquota(command) => command.run(context).await,
            Self::Config(command) => command.run(context).await,
            Self::Reconfig(command) => command.run(context).await,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct DeleteAll {
    #[arg(value_parser = path::parse)]
    path: String,
    /// Has no effect: the requests are always pipelined
    #[arg(short = 'b', value_name = "BATCH_SIZE")]
    _batch_size: Option<u32>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
pub(super) struct AddWatch {
    #[arg(short, ignore_case = true, default_value = "PERSISTENT_RECURSIVE")]
    #[arg(value_parser = ["PERSISTENT", "PERSISTENT_RECURSIVE"])]
    mode: String,
    #[arg(value_parser = path::parse)]
    path: String,
}

impl AddWatch {
    async fn run(&self, Context { session, .. }: Context<'_>) -> Result<()> {
        let mode = match self.mode.eq_ignore_ascii_case("PERSISTENT") {
            true => AddWatchMode::Persistent,
            false => AddWatchMode::PersistentRecursive,
        };
        let path = session.absolute(&self.path);
        session.client.add_watch(&path, mode).await.explain("watch", &self.path)
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct RemoveWatches {
    #[arg(value_parser = path::parse)]
    path: String,
    /// Only the watch on the children
    #[arg(short, group = "kind")]
    children: bool,
    /// Only the watch on the data
    #[arg(short, group = "kind")]
    data: bool,
    /// Only the persistent watch
    #[arg(short, group = "kind")]
    persistent: bool,
    /// Only the persistent recursive watch
    #[arg(short, group = "kind")]
    recursive: bool,
    /// All watches, which is the default
    #[arg(short = 'a', group = "kind")]
    _all: bool,
    /// Has no effect: the command needs a connection
    #[arg(short = 'l')]
    _local: bool,
}

impl RemoveWatches {
    async fn run(&self, Context { session, .. }: Context<'_>) -> Result<()> {
        let kind = match self {
            Self { children: true, .. } => WatcherType::Children,
            Self { data: true, .. } => WatcherType::Data,
            Self { persistent: true, .. } => WatcherType::Persistent,
            Self { recursive: true, .. } => WatcherType::PersistentRecursive,
            _ => WatcherType::Any,
        };
        let removed = session.client.remove_watches(&session.absolute(&self.path), kind).await;
        removed.explain("remove the watches of", &self.path)
    }
}

/// Sets the watches of `ls -w`. The listing follows them, and reports unreadable znodes.
async fn watch_children(Context { session, .. }: Context<'_>, list: &list::List) -> Result<()> {
    let mut walk = Walk::new(session, &list.path).with_depth((!list.recursive).then_some(0));
    while let Some(entries) = walk.next().await? {
        let paths: Vec<String> = entries.iter().map(|it| session.absolute(&it.path)).collect();
        let reads = paths.iter().map(|path| session.client.get_children(path, Watch::Set));
        for (entry, result) in entries.iter().zip(join_all(reads).await) {
            if !matches!(result, Err(client::Error::Zookeeper(_))) {
                result.explain("watch", &entry.path)?;
            }
        }
    }
    Ok(())
}

async fn add_auth(
    context: Context<'_>,
    scheme: &str,
    credentials: Option<SecretString>,
    is_script: bool,
) -> Result<()> {
    let mut credentials = credentials.unwrap_or_default();
    let user = credentials.expose_secret();
    if scheme == "digest"
        && !is_script
        && !user.contains(':')
        && let Some(password) = password::prompt_for_login(user)?
    {
        credentials = format!("{user}:{}", password.expose_secret()).into();
    }
    let added = context.session.client.add_auth(scheme, credentials.expose_secret().as_bytes());
    added.await.explain("add", "the credentials")
}

async fn who_am_i(Context { session, console, .. }: Context<'_>) -> Result<()> {
    let identities = session.identities().await.explain("read", "the session's identities")?;
    if console.is_json() {
        let list = identities.iter().map(|it| json!({"scheme": it.scheme, "id": it.id}));
        return console.json(&json!({"identities": list.collect::<Vec<_>>()}));
    }
    console.line("Auth scheme: User")?;
    identities.iter().try_for_each(|it| console.line(format_args!("{}: {}", it.scheme, it.id)))
}

async fn ephemerals(Context { session, console, .. }: Context<'_>, prefix: &str) -> Result<()> {
    let absolute = session.absolute(prefix);
    let request = PathRequest { path: absolute.as_str().into() };
    let reply = session.client.start(OpCode::GetEphemerals, &request).await;
    let reply = reply.explain("list the ephemeral znodes at", prefix)?;
    let paths = ListResponse::decode_all(&reply.body)?.items;
    let mut paths: Vec<&str> = paths.into_iter().map(|path| session.relative(path)).collect();
    paths.sort_unstable();
    console.show(&json!({"ephemerals": paths}), || format!("[{}]", paths.join(", ")))
}
