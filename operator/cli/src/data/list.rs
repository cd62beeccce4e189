//! `ls` and `tree`.

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

use super::context::{Context, Style};
use super::walk::{Skipped, Walk};
use super::{path, stat_text};
use crate::names::Names;
use crate::request_error::Explain;

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// The znode
    #[arg(default_value = "/", value_parser = path::parse_for_reading)]
    pub(crate) path: String,
    /// Also show each child's size, number of children and modification time
    #[arg(short, long)]
    long: bool,
    /// List the paths of the whole subtree
    #[arg(short = 'R', long, short_alias = 'r')]
    pub(crate) recursive: bool,
    /// Also show the znode's Stat
    #[arg(short, long)]
    stat: bool,
}

#[derive(Serialize)]
struct Listing<'a> {
    children: Names,
    path: &'a str,
    stat: Value,
}

impl List {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, style } = context;
        if self.long || self.recursive {
            return self.walk(context).await;
        }
        let (children, stat) = session.names(&self.path).await.explain("list", &self.path)?;
        if console.is_json() {
            let stat = stat_text::json(&stat);
            return console.json(&Listing { children, path: &self.path, stat });
        }
        match style {
            Style::Shell => {
                console.line(format_args!("[{}]", Vec::from_iter(children.iter()).join(", ")))?;
            }
            Style::Zab => console.lines(children.iter())?,
        }
        context.show_stat(&self.path, &stat, self.stat)
    }

    async fn walk(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, .. } = context;
        let mut walk = Walk::new(session, &self.path).with_depth((!self.recursive).then_some(1));
        let (mut skipped, mut root_stat) = (Skipped::new(console), None);
        while let Some(entries) = walk.next().await? {
            let mut lines = Vec::new();
            for entry in entries {
                let Some(stat) = skipped.tolerate(entry.stat, "read", &entry.path)? else {
                    continue;
                };
                root_stat.get_or_insert(stat);
                if entry.depth == 0 && !self.recursive {
                    continue;
                }
                let name = if self.recursive { &entry.path } else { path::name(&entry.path) };
                if console.is_json() {
                    context.show_stat(&entry.path, &stat, true)?;
                } else if self.long {
                    let kind = if stat.ephemeral_owner == 0 { '-' } else { 'e' };
                    let (bytes, children) = (stat.data_length, stat.num_children);
                    let time = stat_text::time(stat.mtime_ms);
                    lines.push(format!("{kind} {bytes:>8} {children:>7} {time} {name}"));
                } else {
                    lines.push(name.to_owned());
                }
            }
            console.lines(lines)?;
        }
        if let Some(stat) = root_stat.filter(|_| !console.is_json()) {
            context.show_stat(&self.path, &stat, self.stat)?;
        }
        skipped.finish()
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Tree {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path::parse_for_reading)]
    path: String,
    /// Show at most this many levels below the root
    #[arg(short, long, short_alias = 'L')]
    depth: Option<usize>,
}

impl Tree {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, .. } = context;
        let mut walk = Walk::new(session, &self.path).with_depth(self.depth);
        let (mut skipped, mut indents) = (Skipped::new(console), Vec::new());
        while let Some(entries) = walk.next().await? {
            for entry in entries {
                let stat = skipped.tolerate(entry.stat, "read", &entry.path)?;
                if console.is_json() {
                    stat.map_or(Ok(()), |stat| context.show_stat(&entry.path, &stat, true))?;
                    continue;
                }
                if entry.depth == 0 {
                    console.line(&entry.path)?;
                    continue;
                }
                let remark = match stat {
                    None => " (not read)",
                    Some(stat) if stat.ephemeral_owner != 0 => " (ephemeral)",
                    Some(_) => "",
                };
                let (branch, indent) =
                    if entry.is_last { ("└── ", "    ") } else { ("├── ", "│   ") };
                indents.truncate(entry.depth - 1);
                let name = path::name(&entry.path);
                console.line(format_args!("{}{branch}{name}{remark}", indents.concat()))?;
                indents.push(indent);
            }
        }
        skipped.finish()
    }
}
