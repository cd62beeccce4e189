//! `get` and `stat`.

use anyhow::Result;
use serde_json::json;

use super::context::{Context, Style};
use super::value::{self, Encoding};
use super::{path, stat_text};
use crate::escape;
use crate::exit::Code;
use crate::request_error::Explain;

#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    /// The znode
    #[arg(value_parser = path::parse_for_reading)]
    pub(crate) path: String,
    /// Show the data in Base64
    #[arg(short, long)]
    base64: bool,
    /// Show the data as a hex dump
    #[arg(short = 'x', long, conflicts_with = "base64")]
    hex: bool,
    /// In a server's pod, write binary data and control characters to a pipe too
    #[arg(long, conflicts_with_all = ["base64", "hex"])]
    raw: bool,
    /// Also show the znode's Stat
    #[arg(short, long)]
    stat: bool,
}

impl Get {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let Context { session, console, style } = context;
        let (data, stat) = session.data(&self.path).await.explain("read", &self.path)?;
        if console.is_json() {
            let (data, encoding) = match self.base64 {
                true => (data.as_deref().map(value::to_base64), Encoding::Base64),
                false => Encoding::encode(data.as_deref()),
            };
            let (path, stat) = (&self.path, stat_text::json(&stat));
            let value = json!({"path": path, "data": data, "encoding": encoding, "stat": stat});
            return console.json(&value);
        }
        match data {
            None if style == Style::Shell => console.line("null")?,
            None if console.is_terminal() => console.note("the znode has null data"),
            None => {}
            Some(data) if self.base64 => console.line(value::to_base64(&data))?,
            Some(data) if self.hex => console.text(value::hex_dump(&data))?,
            Some(data) if console.is_terminal() => console.text(escape::byte_lines(&data))?,
            Some(data) => {
                // `kubectl exec` without `-t` gives the command a pipe that ends at a terminal.
                if session.settings.is_in_server_pod && !self.raw && !escape::is_plain_text(&data) {
                    return Err(Code::Declined.error(format!(
                        "{} has binary data or control characters, and the output of a pod may \
                         be a terminal. Pass --hex, --base64 or --json, or --raw for the exact bytes",
                        self.path
                    )));
                }
                console.raw(&data)?;
                if style == Style::Shell || self.stat {
                    console.raw(b"\n")?;
                }
            }
        }
        context.show_stat(&self.path, &stat, self.stat)
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ShowStat {
    /// The znode
    #[arg(value_parser = path::parse_for_reading)]
    pub(crate) path: String,
}

impl ShowStat {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let stat = context.session.stat(&self.path).await.explain("read", &self.path)?;
        context.show_stat(&self.path, &stat, true)
    }
}
