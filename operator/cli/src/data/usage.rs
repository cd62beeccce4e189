//! `du`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::{iter, mem};

use anyhow::Result;
use indicatif::BinaryBytes;
use serde_json::json;
use tree::znode_memory_bytes;

use super::context::Context;
use super::path;
use super::walk::{self, Skipped, Walk};
use crate::console::Console;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Usage {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path::parse_for_reading)]
    path: String,
    /// Show the totals of this many levels below the root
    #[arg(short, long, default_value_t = 1)]
    depth: usize,
    /// List the largest of these at any depth instead
    #[arg(long, value_enum, conflicts_with = "depth")]
    largest: Option<Largest>,
    /// The number of rows of --largest
    #[arg(long, default_value_t = 10, requires = "largest")]
    limit: usize,
    /// Show sizes in bytes
    #[arg(short, long)]
    bytes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Largest {
    /// Subtrees, except one that consists mostly of a single child's subtree
    Subtrees,
    /// The data of single znodes
    Values,
    /// Child lists, by the size of the response to getChildren
    Children,
}

/// A number of znodes, the size of their data, and the memory that zab-server needs for them.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Size {
    pub(crate) memory: u64,
    pub(crate) znodes: u64,
    pub(crate) bytes: u64,
}

impl Size {
    fn add(&mut self, other: Self) {
        (self.znodes, self.bytes) = (self.znodes + other.znodes, self.bytes + other.bytes);
        self.memory += other.memory;
    }
}

/// A znode whose subtree is being counted.
struct OpenZnode {
    path: String,
    value: Size,
    subtree: Size,
    children: Size,
    /// The memory of its largest child's subtree.
    largest_child: u64,
    /// The path of the last child so far.
    last_child: String,
}

/// Rows by their size. Most of a million siblings have one of a few sizes, so a row takes little
/// more memory than its name.
#[derive(Default)]
struct SortedRows(BTreeMap<Size, Vec<Siblings>>);

struct Siblings {
    /// The part of the paths before the names.
    prefix: String,
    /// The names, each followed by a slash.
    names: String,
}

impl SortedRows {
    fn add(&mut self, path: &str, size: Size) {
        let (prefix, name) = path.split_at(path.len() - path::name(path).len());
        let groups = self.0.entry(size).or_default();
        let siblings = match groups.last_mut() {
            Some(last) if last.prefix == prefix => last,
            _ => groups.push_mut(Siblings { prefix: prefix.to_owned(), names: String::new() }),
        };
        siblings.names.extend([name, "/"]);
    }

    fn iter(&self) -> impl Iterator<Item = (String, Size)> {
        let groups =
            self.0.iter().flat_map(|(size, groups)| groups.iter().zip(iter::repeat(*size)));
        groups.flat_map(|(Siblings { prefix, names }, size)| {
            names.split_terminator('/').map(move |name| ([prefix, name].concat(), size))
        })
    }
}

impl Usage {
    /// Selects the totals of `path` and of each child.
    pub(crate) fn of(path: &str) -> Self {
        Self { path: path.to_owned(), depth: 1, largest: None, limit: 0, bytes: true }
    }

    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, .. } = context;
        let bar = console.progress("Counting", walk::progress(session, &self.path).await?);
        let mut skipped = Skipped::new(console);
        let (mut kept, mut sorted) = (Vec::new(), SortedRows::default());
        let report = |visited, rows: Vec<(String, Size)>| {
            bar.inc(visited);
            match self.largest {
                Some(largest) => self.keep_largest(largest, &mut kept, rows),
                // JSON keeps the order by name, on which programs may rely.
                None if console.is_json() => self.show(rows, console)?,
                None => rows.iter().for_each(|(path, size)| sorted.add(path, *size)),
            }
            Ok(())
        };
        self.measure(session, &mut skipped, report).await?;
        drop(bar);
        if !console.is_json() {
            let is_list = self.largest == Some(Largest::Children);
            let (count, size) = if is_list { ("CHILDREN", "NAMES") } else { ("ZNODES", "DATA") };
            console.line(self.line(&count, size, "MEMORY", "PATH"))?;
        }
        self.show(kept.into_iter().chain(sorted.iter()), console)?;
        skipped.finish()
    }

    /// Calls `report` for each batch of znodes, with its size and the rows that it has completed.
    /// Children come before their parent.
    pub(crate) async fn measure(
        &self,
        session: &Session,
        skipped: &mut Skipped<'_>,
        mut report: impl FnMut(u64, Vec<(String, Size)>) -> Result<()>,
    ) -> Result<()> {
        let mut walk = Walk::new(session, &self.path);
        // The current znode and its ancestors.
        let (mut open, mut rows) = (Vec::<OpenZnode>::new(), Vec::new());
        while let Some(entries) = walk.next().await? {
            let visited = entries.len() as u64;
            for entry in entries {
                self.close(&mut open, entry.depth, &mut rows);
                let mut previous = "";
                if let Some(parent) = open.last_mut() {
                    let bytes = 4 + path::name(&entry.path).len() as u64;
                    parent.children.add(Size { znodes: 1, bytes, memory: 0 });
                    previous = path::name(&parent.last_child);
                }
                if let Some(stat) = skipped.tolerate(entry.stat, "read", &entry.path)? {
                    let memory =
                        znode_memory_bytes(&session.on_server(&entry.path), previous, &stat);
                    let value =
                        Size { znodes: 1, bytes: stat.data_length.unsigned_abs().into(), memory };
                    open.push(OpenZnode {
                        path: entry.path,
                        value,
                        subtree: value,
                        children: Size::default(),
                        largest_child: 0,
                        last_child: String::new(),
                    });
                }
            }
            report(visited, mem::take(&mut rows))?;
        }
        self.close(&mut open, 0, &mut rows);
        report(0, rows)
    }

    /// Turns the znodes at `depth` and below, which are complete, into rows.
    fn close(&self, open: &mut Vec<OpenZnode>, depth: usize, rows: &mut Vec<(String, Size)>) {
        while open.len() > depth
            && let Some(OpenZnode { path, value, subtree, children, largest_child, .. }) =
                open.pop()
        {
            if let Some(parent) = open.last_mut() {
                parent.subtree.add(subtree);
                parent.largest_child = parent.largest_child.max(subtree.memory);
                parent.last_child.clone_from(&path);
            }
            let is_spread = 4 * largest_child < 3 * subtree.memory;
            let size = match self.largest {
                None => (open.len() <= self.depth).then_some(subtree),
                Some(Largest::Subtrees) => is_spread.then_some(subtree),
                Some(Largest::Values) => Some(value),
                Some(Largest::Children) => Some(children).filter(|it| it.znodes > 0),
            };
            rows.extend(size.map(|size| (path, size)));
        }
    }

    fn keep_largest(
        &self,
        largest: Largest,
        kept: &mut Vec<(String, Size)>,
        rows: Vec<(String, Size)>,
    ) {
        kept.extend(rows);
        match largest {
            Largest::Subtrees => kept.sort_by_key(|(_, size)| Reverse(size.memory)),
            Largest::Values | Largest::Children => {
                kept.sort_by_key(|(_, size)| Reverse(size.bytes))
            }
        }
        kept.truncate(self.limit);
    }

    fn line(&self, count: &dyn Display, size: &str, memory: &str, path: &str) -> String {
        match self.largest {
            Some(Largest::Children) => format!("{count:>10} {size:>12}  {path}"),
            _ => format!("{count:>10} {size:>12} {memory:>12}  {path}"),
        }
    }

    fn show(
        &self,
        rows: impl IntoIterator<Item = (String, Size)>,
        console: &Console,
    ) -> Result<()> {
        let text = |it: u64| if self.bytes { it.to_string() } else { BinaryBytes(it).to_string() };
        console.lines(rows.into_iter().map(|(path, Size { znodes, bytes, memory })| {
            if !console.is_json() {
                return self.line(&znodes, &text(bytes), &text(memory), &path);
            }
            let mut value = json!({"path": path, "znodes": znodes, "bytes": bytes});
            if self.largest != Some(Largest::Children) {
                value["memoryBytes"] = memory.into();
            }
            value.to_string()
        }))
    }
}
