//! `zab top`: prints the rows once, or keeps them on a terminal.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use anyhow::Result;
use api::top::Report;
use clap::ValueEnum as _;
use futures::future::join_all;
use indicatif::BinaryBytes;
use serde_json::json;
use terminal::{Key, Term};
use tokio::sync::mpsc;

use super::load::{self, Column, GroupBy, Item, Load, Row};
use super::servers::{RESTRICTED, Servers};
use crate::console::Console;
use crate::escape;
use crate::exit::Code;
use crate::invocation::Invocation;
use crate::kubernetes::ClientPod;
use crate::kubernetes::table::table;

/// The time between two reports of a server, over which the growth is measured.
const INTERVAL: Duration = Duration::from_secs(2);

const KEYS: &str = "c client, u user, p path, s or arrows to sort, q to quit";

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Top {
    /// What a row is
    #[arg(long, value_enum, default_value = "client")]
    by: GroupBy,
    /// The column to sort by
    #[arg(short, long, value_enum, default_value = "requests")]
    sort: Column,
    /// The number of rows
    #[arg(long, default_value_t = 20)]
    limit: usize,
    /// Print the table once, as in a pipe
    #[arg(long)]
    once: bool,
}

/// The newest reports, and the errors of the servers that sent none.
#[derive(Default)]
struct Round {
    reports: Vec<Report>,
    items: Vec<Item>,
    errors: Vec<String>,
}

impl Round {
    async fn next(&self, servers: &Servers, detail: &str) -> Self {
        let mut round = Self::default();
        for answer in join_all(servers.all.iter().map(|it| servers.report(it, detail))).await {
            match answer {
                Ok(report) => round.reports.push(report),
                Err(error) => round.errors.push(format!("{error:#}")),
            }
        }
        Self { items: load::items(&self.reports, &round.reports), ..round }
    }

    async fn after_interval(&self, servers: &Servers) -> Self {
        tokio::time::sleep(INTERVAL).await;
        self.next(servers, "all").await
    }
}

impl Top {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        let (runtime, console) = (invocation.runtime()?, invocation.console);
        let servers = &Servers::find(invocation, &runtime)?;
        let is_live = console.is_terminal() && io::stdin().is_terminal();
        runtime.block_on(async {
            if is_live && !self.once && !console.is_json() {
                return self.show_live(servers, console).await;
            }
            let round =
                Round::default().next(servers, "requests").await.after_interval(servers).await;
            round.errors.iter().for_each(|error| console.warn(error));
            let rows = self.rows(servers, &round).await;
            if console.is_json() {
                for (row, pod) in &rows {
                    let mut value = json!(row);
                    value["pod"] = json!(pod);
                    console.json(&value)?;
                }
            } else {
                console.note(self.summary(&round));
                console.text(self.table(&rows, servers.cluster.is_some()))?;
            }
            match round.errors.is_empty() && servers.missing.is_empty() {
                true => Ok(()),
                false => Err(Code::Incomplete.error("the clients of some servers are missing")),
            }
        })
    }

    async fn show_live(mut self, servers: &Servers, console: &Console) -> Result<()> {
        let mut round = Round::default().next(servers, "all").await;
        let (sender, mut keys) = mpsc::unbounded_channel();
        // The terminal is raw only during a read, so this thread must end before the process does.
        std::thread::spawn(move || {
            while let Ok(key) = Term::stdout().read_key_raw()
                && !matches!(key, Key::Char('q') | Key::Escape | Key::CtrlC)
                && sender.send(key).is_ok()
            {}
        });
        loop {
            let next = {
                let mut next = std::pin::pin!(round.after_interval(servers));
                loop {
                    self.draw(servers, &round, console).await?;
                    tokio::select! {
                        next = &mut next => break next,
                        key = keys.recv() => match key {
                            Some(key) => self.on_key(&key),
                            None => return Ok(()),
                        },
                    }
                }
            };
            round = next;
        }
    }

    fn on_key(&mut self, key: &Key) {
        let columns = Column::value_variants();
        let at = columns.iter().position(|it| *it == self.sort).unwrap_or(0);
        match key {
            Key::Char('c') => self.by = GroupBy::Client,
            Key::Char('u') => self.by = GroupBy::User,
            Key::Char('p') => self.by = GroupBy::Path,
            Key::Char('s') | Key::ArrowRight => self.sort = columns[(at + 1) % columns.len()],
            Key::ArrowLeft => self.sort = columns[(at + columns.len() - 1) % columns.len()],
            _ => {}
        }
    }

    /// Overwrites the screen line by line, which does not flicker as clearing it would.
    async fn draw(&self, servers: &Servers, round: &Round, console: &Console) -> Result<()> {
        let table = self.table(&self.rows(servers, round).await, servers.cluster.is_some());
        let warnings =
            servers.missing.iter().chain(&round.errors).map(|it| format!("warning: {it}\n"));
        let text =
            format!("{}\n{KEYS}\n{}\n{table}", self.summary(round), String::from_iter(warnings));
        let (height, width) = Term::stdout().size();
        let text = escape::lines(&text);
        let lines = text.lines().take(usize::from(height).saturating_sub(1));
        let width = usize::from(width).saturating_sub(1).max(2);
        let lines =
            lines.map(|line| format!("{}\x1b[K\n", terminal::truncate_str(line, width, "…")));
        console.raw(format!("\x1b[H{}\x1b[J", String::from_iter(lines)).as_bytes())
    }

    async fn rows(&self, servers: &Servers, round: &Round) -> Vec<(Row, Option<ClientPod>)> {
        let (mut rows, now_ms) = (Vec::new(), jiff::Timestamp::now().as_millisecond());
        for row in load::rows(&round.items, self.by, self.sort, self.limit) {
            let pod = servers.pod(row.address, now_ms).await;
            rows.push((row, pod));
        }
        rows
    }

    fn summary(&self, round: &Round) -> String {
        let total = Load::total(round.items.iter());
        let connections: u64 = round.reports.iter().map(|it| it.connections).sum();
        let is_restricted = round.reports.iter().any(|it| it.is_restricted);
        let restricted = if is_restricted { format!("\n{RESTRICTED}") } else { String::new() };
        format!(
            "Servers: {}, connections: {connections}, requests/s: {}, watches: {:.0}. Estimates by {}, sorted by {}.{restricted}",
            round.reports.len(),
            number(total.requests_per_second),
            total.watches,
            format!("{:?}", self.by).to_lowercase(),
            format!("{:?}", self.sort).to_lowercase(),
        )
    }

    /// The sorted column and the culprit come first, so that a narrow terminal still shows them.
    fn table(&self, rows: &[(Row, Option<ClientPod>)], has_pods: bool) -> String {
        let figures =
            ["REQ/S", "IN/S", "OUT/S", "LATENCY", "ERR/S", "WATCHES", "EPHEMERALS", "GROWTH/S"];
        let client = if has_pods { "POD" } else { "CLIENT" };
        let header = self.arrange(
            figures,
            [client, "USER", "OPERATION", "PATH", "WORKLOAD", "SESSION"],
            has_pods,
        );
        let cells = rows.iter().map(|(row, pod)| {
            let Row { address, user, session, sessions, operation, path, load } = row;
            let bytes = |value: f64| BinaryBytes(value as u64).to_string();
            let figures = [
                number(load.requests_per_second),
                bytes(load.bytes_in_per_second),
                bytes(load.bytes_out_per_second),
                format!("{:.1} ms", load.mean_latency_ms),
                number(load.errors_per_second),
                format!("{:.0}", load.watches),
                format!("{:.0}", load.ephemerals),
                number(load.growth_per_second),
            ];
            let client = pod.as_ref().map_or(address.to_string(), ClientPod::to_string);
            let workload = pod.as_ref().map(|pod| pod.workload.clone()).unwrap_or_default();
            let session = match sessions - 1 {
                0 => session.clone(),
                others => format!("{session} +{others}"),
            };
            let texts = [client, user.clone(), operation.clone(), path.clone(), workload, session];
            self.arrange(figures, texts, has_pods)
        });
        table(header, cells)
    }

    fn arrange<T>(&self, figures: [T; 8], texts: [T; 6], has_pods: bool) -> Vec<T> {
        let [client, user, operation, path, workload, session] = texts;
        let mut figures = Vec::from(figures);
        let mut cells = vec![figures.remove(self.sort as usize)];
        cells.extend(match self.by {
            GroupBy::Client => [client, user, operation, path],
            GroupBy::User => [user, client, operation, path],
            GroupBy::Path => [path, operation, client, user],
        });
        cells.extend(has_pods.then_some(workload));
        cells.push(session);
        cells.append(&mut figures);
        cells
    }
}

/// Shows a decimal only for a small rate.
fn number(rate: f64) -> String {
    match rate.abs() {
        ..0.05 => "0".to_owned(),
        ..10.0 => format!("{rate:.1}"),
        _ => format!("{rate:.0}"),
    }
}
