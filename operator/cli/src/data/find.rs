//! `find`.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use client::Stat;
use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use regex::bytes::{Regex, RegexBuilder};

use super::context::Context;
use super::walk::{self, Skipped, VisitedZnode, Walk};
use super::{path, value};
use crate::console::Progress;
use crate::exit::Code;
use crate::input::InputLimit;
use crate::session::Session;
use crate::{escape, point, quantity};

#[derive(Debug, clap::Args)]
pub(crate) struct Find {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path::parse_for_reading)]
    path: String,
    #[command(flatten)]
    filter: Filter,
    /// End each path with a NUL instead of a line feed, for `xargs -0`
    #[arg(long)]
    print0: bool,
}

/// The conditions that a znode must all meet.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// The whole name matches this pattern, with *, ? and [a-z]
    #[arg(long, value_name = "PATTERN", value_parser = name_pattern)]
    pub(crate) name: Option<Regex>,
    /// Whether the name also matches in its decoded form, in which `zab ui` shows it.
    #[arg(skip)]
    pub(crate) decodes_names: bool,
    /// A part of the data matches this regular expression. With (?m), ^ and $ match at each line.
    /// Gzip data is unpacked first
    #[arg(long, value_name = "REGEX", value_parser = data_pattern)]
    pub(crate) data_regex: Option<Regex>,
    /// The znode is ephemeral
    #[arg(long)]
    pub(crate) ephemeral: bool,
    /// The data was last set longer ago than this, such as 90m, 7d or 1y, or before this date
    #[arg(long, value_name = "AGE", value_parser = age)]
    pub(crate) older_than: Option<Age>,
    /// The data was last set within this time, or since this date
    #[arg(long, value_name = "AGE", value_parser = age)]
    pub(crate) newer_than: Option<Age>,
    /// The stored data has more bytes than this, such as 0, 100kB or 0.5MiB
    #[arg(long, value_name = "SIZE", value_parser = quantity::size)]
    pub(crate) larger_than: Option<u64>,
    /// Search at most this many levels below the root
    #[arg(short, long, aliases = ["max-depth", "maxdepth"])]
    pub(crate) depth: Option<usize>,
    /// The znode is at least this many levels below the root. 1 leaves out the root
    #[arg(long, value_name = "DEPTH", default_value_t = 0, alias = "mindepth")]
    pub(crate) min_depth: usize,
    #[command(flatten)]
    pub(crate) limit: InputLimit,
}

/// A limit for the time at which data was last set.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Age {
    Duration(Duration),
    /// A time in milliseconds since the Unix epoch.
    Since(i64),
}

impl Age {
    fn is_exceeded(self, mtime_ms: i64, now_ms: i64) -> bool {
        match self {
            Self::Duration(limit) => {
                Duration::from_millis(now_ms.saturating_sub(mtime_ms).max(0).unsigned_abs()) > limit
            }
            Self::Since(time_ms) => mtime_ms < time_ms,
        }
    }
}

impl Find {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, .. } = context;
        if self.print0 && console.is_json() {
            return Err(Code::Usage.error("--print0 cannot be combined with --json"));
        }
        let bar = console.progress("Searching", Progress::Counter);
        let mut may_warn = self.filter.older_than.or(self.filter.newer_than).is_some();
        let print = |visited, found: Vec<(String, Stat)>| {
            bar.inc(visited);
            let mut text = String::new();
            for (path, stat) in found {
                if may_warn && stat.num_children > 0 {
                    may_warn = false;
                    console.warn(self.parent_warning(&path));
                }
                match (self.print0, console.is_terminal()) {
                    _ if console.is_json() => context.show_stat(&path, &stat, true)?,
                    (true, false) => text.extend([&path, "\0"]),
                    (true, true) => text.extend([&escape::line(&path), "\0"]),
                    (false, _) => text.extend([&escape::line(&path), "\n"]),
                }
            }
            if text.is_empty() { Ok(()) } else { console.raw(text.as_bytes()) }
        };
        let mut skipped = Skipped::new(console);
        self.filter.search(session, &self.path, &mut skipped, print).await?;
        drop(bar);
        skipped.finish()
    }

    fn parent_warning(&self, path: &str) -> String {
        let advice = if path == self.path { ". --min-depth 1 leaves out this znode" } else { "" };
        format!(
            "{} has children, and its age says nothing about theirs. Do not delete the results \
             recursively{advice}",
            escape::line(path)
        )
    }
}

impl Filter {
    /// Calls `report` for each batch of znodes, with its size and those that match.
    pub(crate) async fn search(
        &self,
        session: &Session,
        root: &str,
        skipped: &mut Skipped<'_>,
        mut report: impl FnMut(u64, Vec<(String, Stat)>) -> Result<()>,
    ) -> Result<()> {
        let now_ms = Timestamp::now().as_millisecond();
        let mut walk = Walk::new(session, root).with_depth(self.depth);
        while let Some(mut entries) = walk.next().await? {
            let (visited, mut found) = (entries.len() as u64, Vec::new());
            entries
                .retain(|it| it.stat.as_ref().map_or(true, |stat| self.admits(it, stat, now_ms)));
            while let Some(pattern) = self.data_regex.as_ref().filter(|_| !entries.is_empty()) {
                let batch = Vec::from_iter(entries.drain(..walk::batch_length(&entries)));
                let reads = walk::join_batch(batch.iter().map(|it| read_data(session, it))).await;
                for (entry, result) in batch.into_iter().zip(reads) {
                    let read = skipped.tolerate(result, "read", &entry.path)?.flatten();
                    let Some((data, stat)) = read else { continue };
                    match self.matches_data(pattern, &data) {
                        Ok(is_match) => found.extend(is_match.then_some((entry.path, stat))),
                        Err(error) => skipped.add(&escape::line(&format!(
                            "cannot search the unpacked gzip data of {}: {error}",
                            entry.path
                        ))),
                    }
                }
            }
            for entry in entries {
                let stat = skipped.tolerate(entry.stat, "read", &entry.path)?;
                found.extend(stat.map(|stat| (entry.path, stat)));
            }
            report(visited, found)?;
        }
        Ok(())
    }

    fn matches_data(&self, pattern: &Regex, data: &[u8]) -> Result<bool> {
        Ok(match value::gzip_decoder(data) {
            Some(decoder) => pattern.is_match(&self.limit.read_value(decoder)?),
            None => pattern.is_match(data),
        })
    }

    /// Checks the conditions that need no further request.
    fn admits(&self, entry: &VisitedZnode, stat: &Stat, now_ms: i64) -> bool {
        entry.depth >= self.min_depth
            && (!self.ephemeral || stat.ephemeral_owner != 0)
            && self.older_than.is_none_or(|age| age.is_exceeded(stat.mtime_ms, now_ms))
            && self.newer_than.is_none_or(|age| !age.is_exceeded(stat.mtime_ms, now_ms))
            && self.larger_than.is_none_or(|it| u64::from(stat.data_length.unsigned_abs()) > it)
            && self.admits_name(path::name(&entry.path))
    }

    fn admits_name(&self, name: &str) -> bool {
        let Some(pattern) = &self.name else { return true };
        pattern.is_match(name.as_bytes())
            || self.decodes_names && pattern.is_match(path::decode(name).as_bytes())
    }
}

/// Returns the data to search. A verifier has none, because repeated searches would reveal it.
async fn read_data(
    session: &Session,
    entry: &VisitedZnode,
) -> client::Result<Option<(Bytes, Stat)>> {
    let stat = entry.stat.clone()?;
    if session.contains_verifier(&entry.path) {
        return Ok(None);
    }
    let (data, stat) = match stat.data_length {
        0 => (None, stat),
        _ => session.data(&entry.path).await?,
    };
    Ok(Some((data.unwrap_or_default(), stat)))
}

/// Translates a shell pattern into a regular expression for the whole name.
pub(crate) fn name_expression(pattern: &str) -> Result<String> {
    let literal = |character: char| regex::escape(character.encode_utf8(&mut [0; 4]));
    let (mut expression, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        expression += &match character {
            '*' => ".*".to_owned(),
            '?' => ".".to_owned(),
            '\\' => literal(characters.next().unwrap_or('\\')),
            '[' => {
                let (set, rest) = characters.as_str().split_once(']').context("a ] is missing")?;
                characters = rest.chars();
                let (negation, set) =
                    set.strip_prefix(['!', '^']).map_or(("", set), |it| ("^", it));
                let members = Vec::from_iter(set.split('-').map(regex::escape));
                format!("[{negation}{}]", members.join("-"))
            }
            _ => literal(character),
        };
    }
    Ok(format!("^{expression}$"))
}

/// With `(?m)`, a line also ends before CRLF.
fn data_pattern(text: &str) -> Result<Regex> {
    Ok(RegexBuilder::new(text).crlf(true).build()?)
}

fn name_pattern(text: &str) -> Result<Regex> {
    anyhow::ensure!(!text.contains('/'), "a name has no slash");
    Regex::new(&name_expression(text)?).context("expected a pattern such as 'replica-[0-9]*'")
}

fn age(text: &str) -> Result<Age> {
    if let Some(duration) = quantity::duration(text) {
        return Ok(Age::Duration(duration));
    }
    // jiff would also take a time for a date, and ignore the time of day.
    if let Ok(date) = Date::strptime("%Y-%m-%d", text) {
        // Every znode would be newer than 26-12-27, which is in the year 26.
        anyhow::ensure!(date.year() >= 1000, "expected a year with four digits, as in 2026-12-27");
        return Ok(Age::Since(date.to_zoned(TimeZone::UTC)?.timestamp().as_millisecond()));
    }
    let time = point::parse_time(text).map(Age::Since);
    // The error about a time says which part is missing.
    if text.contains(':') {
        return time;
    }
    time.ok().context("expected an age such as 90m, 7d or 1y, or a date such as 2026-12-27")
}
