//! Prints a session's events while the shell waits for input.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use client::{Event, Events};
use rustyline::ExternalPrinter;

use crate::console::Console;
use crate::data::watch::event_json;
use crate::{escape, session};

pub(super) struct EventPrinter {
    pub(super) console: Console,
    pub(super) chroot: String,
    /// The line editor's printer, if the shell runs on a terminal.
    pub(super) terminal: Option<Box<dyn ExternalPrinter + Send>>,
    /// The setting of `printwatches`.
    pub(super) is_enabled: Arc<AtomicBool>,
}

impl EventPrinter {
    /// Starts a thread that ends with the session.
    pub(super) fn start(mut self, mut events: Events) -> JoinHandle<()> {
        std::thread::spawn(move || {
            let mut was_connected = false;
            while let Some(event) = events.blocking_recv() {
                match event {
                    Event::Watch { .. } if !self.is_enabled.load(Ordering::Relaxed) => {}
                    Event::Watch { event, path, zxid } => {
                        let path = session::relative(&self.chroot, &path);
                        self.result(&match self.console.is_json() {
                            true => event_json(event, path, zxid).to_string(),
                            false => format!(
                                "WATCHER::\nWatchedEvent state:SyncConnected type:{event:?} path:{path} zxid: {zxid}"
                            ),
                        });
                    }
                    Event::Connected { server, .. } if was_connected => {
                        self.note(&format!("The connection was lost. Reconnected to {server}"));
                    }
                    Event::Connected { .. } => was_connected = true,
                    // The regular end of a session causes this event too.
                    Event::Disconnected => {}
                    Event::Expired => self.note("The session has expired. Run `connect`"),
                }
            }
        })
    }

    /// The shell's next output reports a closed pipe, so failures are ignored here.
    fn result(&mut self, text: &str) {
        match &mut self.terminal {
            Some(terminal) => _ = terminal.print(escape::lines(text) + "\n"),
            None => _ = self.console.text(text),
        }
    }

    fn note(&mut self, text: &str) {
        if self.terminal.is_some() { self.result(text) } else { self.console.note(text) }
    }
}
