//! Everything that a command shows or asks: results, notes, progress bars and confirmations.
//!
//! Results go to standard output, and the rest goes to standard error. All text is escaped here.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use anyhow::{Context, Result};
use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;

use crate::escape;
use crate::exit::{Code, OutputClosed};

/// The size of a pipe's buffer.
const WRITE_BYTES: usize = 64 << 10;

/// The option of a command that asks before it acts.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Confirmation {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// What a progress bar counts, with the total if it is known.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Progress {
    /// A number of bytes.
    Bytes(u64),
    /// A number of items.
    Items(u64),
    /// An unknown number of items.
    Counter,
    /// Only the time.
    Waiting,
}

/// The standard streams of a command.
#[derive(Clone, Debug)]
pub(crate) struct Console {
    is_json: bool,
    is_terminal: bool,
    bars: MultiProgress,
}

impl Console {
    pub(crate) fn new(is_json: bool) -> Self {
        Self { is_json, is_terminal: io::stdout().is_terminal(), bars: MultiProgress::new() }
    }

    /// Whether `--json` was given.
    pub(crate) fn is_json(&self) -> bool {
        self.is_json
    }

    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Prints one line. Line feeds within `text` are escaped too.
    pub(crate) fn line(&self, text: impl Display) -> Result<()> {
        self.raw((escape::line(&text.to_string()) + "\n").as_bytes())
    }

    /// Prints each of `lines` like [`Self::line`], with few writes.
    pub(crate) fn lines(&self, lines: impl IntoIterator<Item = impl AsRef<str>>) -> Result<()> {
        let mut text = String::new();
        for line in lines {
            text.extend([&escape::line(line.as_ref()), "\n"]);
            if text.len() >= WRITE_BYTES {
                self.raw(std::mem::take(&mut text).as_bytes())?;
            }
        }
        self.raw(text.as_bytes())
    }

    /// Prints several lines, such as a table. Pass users' text through [`escape::line`] first.
    pub(crate) fn text(&self, text: impl Display) -> Result<()> {
        let text = escape::lines(&text.to_string());
        self.raw(format!("{}\n", text.trim_end_matches('\n')).as_bytes())
    }

    /// Prints `value` as one line of JSON.
    pub(crate) fn json(&self, value: &impl Serialize) -> Result<()> {
        // serde_json does not escape C1 and bidirectional controls. Their escapes are valid JSON.
        self.line(serde_json::to_string(value)?)
    }

    /// Prints `value` with `--json`, and the result of `text` without it.
    pub(crate) fn show(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        if self.is_json { self.json(value) } else { self.text(text()) }
    }

    /// Prints exact bytes. Check [`Self::is_terminal`] before passing users' data.
    pub(crate) fn raw(&self, data: &[u8]) -> Result<()> {
        let write = || {
            let mut output = io::stdout().lock();
            output.write_all(data).and_then(|()| output.flush())
        };
        match if self.is_terminal { self.bars.suspend(write) } else { write() } {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(OutputClosed.into()),
            result => result.context("cannot write to standard output"),
        }
    }

    /// Prints a remark to standard error.
    pub(crate) fn note(&self, text: impl Display) {
        let text = escape::lines(&text.to_string());
        // There is no other place to report that standard error is closed.
        let _ = self.bars.suspend(|| writeln!(io::stderr(), "{text}"));
    }

    /// Prints a warning to standard error.
    pub(crate) fn warn(&self, text: impl Display) {
        self.note(format_args!("warning: {text}"));
    }

    /// Prints an error and its causes to standard error.
    pub(crate) fn error(&self, error: &anyhow::Error) {
        let message = format!("{error:#}");
        if self.is_json {
            let value = serde_json::json!({"error": message, "exitCode": Code::of(error) as u8});
            self.note(value);
        } else {
            self.note(format_args!("error: {message}"));
        }
    }

    /// Starts a progress bar, which disappears when it is dropped. Only a terminal shows it.
    pub(crate) fn progress(&self, label: &str, progress: Progress) -> ProgressBar {
        let (length, template) = match progress {
            Progress::Bytes(total) => (Some(total), "{msg} {wide_bar} {bytes}/{total_bytes} {eta}"),
            Progress::Items(total) => (Some(total), "{msg} {wide_bar} {pos}/{len} {eta}"),
            Progress::Counter => (None, "{spinner} {msg} {human_pos} ({elapsed})"),
            Progress::Waiting => (None, "{spinner} {wide_msg} {elapsed}"),
        };
        let style = ProgressStyle::with_template(template).expect("the templates are valid");
        let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
        let bar = self.bars.add(bar.with_style(style).with_finish(ProgressFinish::AndClear));
        bar.set_message(escape::line(label));
        bar
    }

    /// Asks a yes-or-no question, and fails with [`Code::Declined`] unless the answer is yes.
    pub(crate) fn confirm(&self, confirmation: Confirmation, question: &str) -> Result<()> {
        if confirmation.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            let advice = "Standard input is not a terminal. Pass --yes to confirm.";
            return Err(Code::Declined.error(format!("{question} {advice}")));
        }
        let mut answer = String::new();
        self.bars.suspend(|| {
            write!(io::stderr(), "{} [y/N] ", escape::lines(question))?;
            io::stdin().read_line(&mut answer)
        })?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Code::Declined.error("not confirmed, so nothing was changed")),
        }
    }
}
