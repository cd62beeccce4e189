//! `config` and `reconfig`.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use client::{Stat, Watch};
use jute::request::ReconfigRequest;
use serde_json::json;
use tree::path::CONFIG;

use crate::data::context::Context;
use crate::data::stat_text;
use crate::request_error::Explain;

/// The options of `reconfig` that zkCli spells with one hyphen.
pub(super) const SINGLE_HYPHEN_OPTIONS: [&str; 4] = ["-add", "-remove", "-members", "-file"];

#[derive(Debug, clap::Args)]
pub(super) struct ShowConfig {
    /// Show only the version and the connect string
    #[arg(short = 'c')]
    connect_string: bool,
    /// Report the next change
    #[arg(short)]
    watch: bool,
    /// Also show the Stat
    #[arg(short)]
    stat: bool,
}

impl ShowConfig {
    pub(super) async fn run(&self, context: Context<'_>) -> Result<()> {
        let watch = if self.watch { Watch::Set } else { Watch::No };
        let read = context.session.client.get_data(CONFIG, watch).await;
        let (data, stat) = read.explain("read", CONFIG)?;
        let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
        let text = if self.connect_string { connect_string(&text) } else { text };
        show(context, "", &text, &stat, self.stat)
    }
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct Reconfig {
    /// The members to add or change: server.N=host:port:port;port,...
    #[arg(long, group = "change")]
    add: Option<String>,
    /// The ids of the members to remove
    #[arg(long, group = "change")]
    remove: Option<String>,
    /// All members of the new configuration
    #[arg(long, group = "change", conflicts_with_all = ["add", "remove"])]
    members: Option<String>,
    /// A file with all members of the new configuration
    #[arg(long, group = "change", conflicts_with_all = ["add", "remove", "members"])]
    file: Option<PathBuf>,
    /// Fail unless the configuration has this hexadecimal version
    #[arg(short, value_parser = |text: &str| i64::from_str_radix(text, 16))]
    version: Option<i64>,
    /// Also show the Stat
    #[arg(short)]
    stat: bool,
}

impl Reconfig {
    pub(super) async fn run(&self, context: Context<'_>) -> Result<()> {
        let mut members = self.members.clone();
        if let Some(file) = &self.file {
            let text = tls::small_file::read_text(file)
                .with_context(|| format!("cannot read {}", file.display()))?;
            let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim);
            let is_member = |line: &&str| !line.is_empty() && !line.starts_with(['#', '!']);
            let lines = lines.filter(is_member).filter(|line| !line.starts_with("version"));
            members = Some(lines.collect::<Vec<_>>().join(","));
        }
        let lower = |text: &Option<String>| text.as_deref().map(str::to_lowercase);
        let (add, remove, members) = (lower(&self.add), lower(&self.remove), lower(&members));
        let [joining, leaving, new_members] =
            [&add, &remove, &members].map(|it| it.as_deref().map_or(jute::Text::NULL, Into::into));
        let current_config_id = self.version.unwrap_or(-1);
        let request = ReconfigRequest { joining, leaving, new_members, current_config_id };
        let answer = context.session.client.reconfig(&request).await;
        let (data, stat) = answer.explain("reconfigure", "the ensemble")?;
        let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
        show(context, "Committed new configuration:\n", &text, &stat, self.stat)
    }
}

fn show(context: Context<'_>, title: &str, text: &str, stat: &Stat, has_stat: bool) -> Result<()> {
    if context.console.is_json() {
        return context.console.json(&json!({"config": text, "stat": stat_text::json(stat)}));
    }
    context.console.text(format_args!("{title}{text}"))?;
    context.show_stat(CONFIG, stat, has_stat)
}

/// Returns the version of a configuration, and the client addresses of its members.
fn connect_string(config: &str) -> String {
    let version = config.lines().find_map(|line| line.strip_prefix("version="));
    let address = |line: &str| {
        let mut parts = line.strip_prefix("server.")?.split_once('=')?.1.split(';');
        let peer = parts.next()?;
        let client = parts.next().filter(|client| !client.is_empty())?;
        let (host, port) = client.rsplit_once(':').unwrap_or(("0.0.0.0", client));
        // A client cannot connect to a wildcard address, so the member's host replaces it.
        let end = peer.find(']').map_or_else(|| peer.find(':'), |bracket| Some(bracket + 1))?;
        let is_wildcard = matches!(host, "0.0.0.0" | "[::]" | "[0:0:0:0:0:0:0:0]");
        Some(format!("{}:{port}", if is_wildcard { &peer[..end] } else { host }))
    };
    let addresses: Vec<String> = config.lines().filter_map(address).collect();
    format!("{} {}", version.unwrap_or_default(), addresses.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_string_has_the_members_with_a_client_port() {
        let config = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=[::2]:1:2:observer;[::]:4\n\
                      server.3=c:1:2:participant;d:5\nserver.4=e:1:2:participant\nversion=1f";
        assert_eq!(connect_string(config), "1f a:3,[::2]:4,d:5");
    }
}
