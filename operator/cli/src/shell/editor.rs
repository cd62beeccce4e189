//! Reads lines from a terminal, with history and completion.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, ExternalPrinter};
use tokio::runtime::Handle;

use super::line::Line;
use super::words;
use crate::console::Console;
use crate::data::path;
use crate::escape;
use crate::session::Session;

const HISTORY_LINES: usize = 1000;

/// The longest time for which completion blocks the keyboard.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Editor {
    editor: rustyline::Editor<Completion, FileHistory>,
    history_file: Option<PathBuf>,
}

impl Editor {
    pub(super) fn new(runtime: &Handle) -> Result<Self> {
        let config = Config::builder().completion_type(CompletionType::List);
        let config = config.max_history_size(HISTORY_LINES)?.build();
        let mut editor =
            rustyline::Editor::with_config(config).context("cannot use the terminal")?;
        editor.set_helper(Some(Completion { runtime: runtime.clone(), session: None }));
        let history_file = history_file();
        if let Some(file) = &history_file {
            // The file does not exist before the first command.
            let _ = editor.load_history(file);
        }
        Ok(Self { editor, history_file })
    }

    /// Returns a printer that keeps the line that is being edited, if the terminal has one.
    pub(super) fn printer(&mut self) -> Option<Box<dyn ExternalPrinter + Send>> {
        self.editor.create_external_printer().ok().map(|printer| Box::new(printer) as _)
    }

    /// Returns the next line, or `None` after Ctrl-D.
    pub(super) fn read(
        &mut self,
        prompt: &str,
        session: Option<&Session>,
    ) -> Result<Option<String>> {
        if let Some(completion) = self.editor.helper_mut() {
            completion.session = session.cloned();
        }
        match self.editor.readline(prompt) {
            Ok(line) => Ok(Some(line)),
            Err(ReadlineError::Interrupted) => Ok(Some(String::new())),
            Err(ReadlineError::Eof) => Ok(None),
            Err(error) => Err(error).context("cannot read from the terminal"),
        }
    }

    /// Adds a line to the history, unless it is secret or starts with a space.
    pub(super) fn remember(&mut self, line: &str, console: &Console) {
        if line.is_empty() || line.starts_with(' ') || words::is_secret(line) {
            return;
        }
        let _ = self.editor.add_history_entry(line);
        let Some(file) = &self.history_file else { return };
        let created = file.parent().map_or(Ok(()), std::fs::create_dir_all);
        if let Err(error) = created.map_err(Into::into).and(self.editor.append_history(file)) {
            console.warn(format_args!("cannot save the history in {}: {error}", file.display()));
            self.history_file = None;
        }
    }
}

fn history_file() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    if let Some(file) = variable("ZABCLI_HISTORY") {
        return Some(file).filter(|file| !file.as_os_str().is_empty());
    }
    // A container without a home directory has `HOME=/`.
    let home = variable("HOME").filter(|home| home.parent().is_some());
    let state = variable("XDG_STATE_HOME").filter(|state| state.is_absolute());
    Some(state.or(home.map(|home| home.join(".local/state")))?.join("zab/history"))
}

struct Completion {
    runtime: Handle,
    session: Option<Session>,
}

impl Completion {
    fn paths(&self, prefix: &str, quote: Option<char>) -> Vec<Pair> {
        let (Some(session), Some(parent)) = (&self.session, prefix.rfind('/')) else {
            return Vec::new();
        };
        let (parent, start) = (&prefix[..parent.max(1)], &prefix[parent + 1..]);
        let read =
            async { tokio::time::timeout(COMPLETION_TIMEOUT, session.children(parent)).await };
        let Ok(Ok((mut names, _))) = self.runtime.block_on(read) else { return Vec::new() };
        // The editor would show a completed control character as it is.
        names.retain(|name| name.starts_with(start) && !name.contains(escape::is_control));
        let quote = quote.or(names.iter().any(|name| name.contains(' ')).then_some('"'));
        let opening = quote.map(String::from).unwrap_or_default();
        let closing = if names.len() == 1 { opening.as_str() } else { "" };
        let pair = |name: &String| Pair {
            replacement: format!("{opening}{}{closing}", path::join(parent, name)),
            display: name.clone(),
        };
        names.iter().map(pair).collect()
    }
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let line = &line[..position];
        let words = words::split(line);
        let current = words.last().filter(|word| word.is_open || !line.ends_with(' '));
        let (start, prefix) = current.map_or((position, ""), |word| (word.start, word.text));
        if words.len() == usize::from(current.is_some()) {
            let names = Line::names().into_iter().filter(|name| name.starts_with(prefix));
            let pair = |name: String| Pair { replacement: format!("{name} "), display: name };
            return Ok((start, names.map(pair).collect()));
        }
        let quote = line[start..].chars().next().filter(|first| matches!(first, '"' | '\''));
        let prefix = if prefix.is_empty() { "/" } else { prefix };
        Ok((start, if prefix.starts_with('/') { self.paths(prefix, quote) } else { Vec::new() }))
    }
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}

impl rustyline::highlight::Highlighter for Completion {}

impl rustyline::validate::Validator for Completion {}

impl rustyline::Helper for Completion {}
