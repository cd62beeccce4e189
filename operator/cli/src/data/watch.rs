//! `watch`.

use anyhow::Result;
use client::{AddWatchMode, Error, ErrorCode, Event, EventType, Events};
use serde_json::{Value, json};

use super::context::Context;
use super::value::Encoding;
use super::{path, stat_text};
use crate::escape;
use crate::exit::Code;
use crate::request_error::{self, Explain};

#[derive(Debug, clap::Args)]
pub(crate) struct Watch {
    /// The znode. It does not have to exist
    #[arg(value_parser = path::parse_for_reading)]
    path: String,
    /// Also watch the znodes below it
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// Read and show the data after each change
    #[arg(short, long)]
    data: bool,
    /// Exit after this many changes
    #[arg(short, long)]
    count: Option<u64>,
}

impl Watch {
    pub(crate) async fn run(&self, context: Context<'_>, mut events: Events) -> Result<()> {
        let Context { session, console, .. } = context;
        // A server accepts a watch on an unreadable znode, and then sends no events for it.
        let remark = match session.stat(&self.path).await {
            Err(Error::Zookeeper(ErrorCode::NoNode)) => ", which does not exist yet",
            result => result.map(|_| "").explain("watch", &self.path)?,
        };
        let mode = match self.recursive {
            true => AddWatchMode::PersistentRecursive,
            false => AddWatchMode::Persistent,
        };
        let added = session.client.add_watch(&session.absolute(&self.path), mode).await;
        added.explain("watch", &self.path)?;
        console.note(format_args!("Watching {}{remark}", self.path));
        let (mut shown, mut was_disconnected) = (0, false);
        while self.count.is_none_or(|count| shown < count) {
            match events.recv().await {
                Some(Event::Watch { event, path, zxid }) => {
                    self.show(context, event, session.relative(&path), zxid).await?;
                    shown += 1;
                }
                Some(Event::Disconnected) => {
                    was_disconnected = true;
                    console.warn("the connection was lost. Reconnecting");
                }
                Some(Event::Connected { server, .. }) if was_disconnected => {
                    // The response follows the request that restores the watch.
                    let _ = session.stat(&self.path).await;
                    console.warn(format_args!(
                        "reconnected to {server}. Changes during the interruption are not shown"
                    ));
                }
                Some(Event::Connected { .. }) => {}
                Some(Event::Expired) | None => {
                    return Err(Code::Unavailable.error("the session has ended"));
                }
            }
        }
        Ok(())
    }

    async fn show(
        &self,
        context: Context<'_>,
        event: EventType,
        path: &str,
        zxid: i64,
    ) -> Result<()> {
        let time = stat_text::time(jiff::Timestamp::now().as_millisecond());
        let mut value = event_json(event, path, zxid);
        value["time"] = json!(time);
        let mut text = format!("{time} {event:?} {path}");
        if self.data && matches!(event, EventType::NodeCreated | EventType::NodeDataChanged) {
            match context.session.data(path).await {
                Ok((data, _)) => {
                    let (encoded, encoding) = Encoding::encode(data.as_deref());
                    (value["data"], value["encoding"]) = (json!(encoded), json!(encoding));
                    text = format!("{text} {}", escape::bytes(&data.unwrap_or_default()));
                }
                Err(error) => context.console.warn(request_error::describe(&error, "read", path)),
            }
        }
        context.console.show(&value, || text)
    }
}

/// Returns the JSON form of a watch event. Servers before ZooKeeper 3.9 send no zxid.
pub(crate) fn event_json(event: EventType, path: &str, zxid: i64) -> Value {
    let zxid = (zxid >= 0).then(|| format!("{zxid:#x}"));
    json!({"event": format!("{event:?}"), "path": path, "zxid": zxid})
}
