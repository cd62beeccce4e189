//! `zab shell`: zkCli's commands in one session, from a terminal or from a script.

mod members;
mod quota;
mod words;

mod commands;
mod zkcli_arguments;

mod line;
mod zkcli_errors;

mod editor;
mod events;

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use anyhow::{Context as _, Result};
use serde_json::json;
use tokio::runtime::Handle;

use crate::connection::{SessionSettings, address, java_client};
use crate::console::Console;
use crate::data::context::{Context, Style};
use crate::endpoint::Endpoint;
use crate::exit::{Cause, Code, OutputClosed, Reported};
use crate::input::InputLimit;
use crate::request_error::Explain;
use crate::session::Session;
use commands::Request;
use editor::Editor;
use events::EventPrinter;
use line::Line;
use zkcli_arguments::Call;

/// The number of commands that `history` shows, as in zkCli.
const SHOWN_HISTORY: usize = 11;

#[derive(Debug, clap::Args)]
pub(crate) struct Command {
    /// Report errors with zkCli's lines and exit codes. zkCli.sh passes this option
    #[arg(long, hide = true)]
    zkcli: bool,
    #[command(flatten)]
    limit: InputLimit,
    /// One command to run, instead of reading them from standard input
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    words: Vec<String>,
}

struct Shell<'a> {
    runtime: &'a Handle,
    console: &'a Console,
    endpoint: Endpoint,
    settings: SessionSettings,
    /// `None` in a script.
    editor: Option<Editor>,
    /// The session, and the thread that prints its events.
    session: Option<(Session, JoinHandle<()>)>,
    prints_watches: Arc<AtomicBool>,
    /// The lines so far. `None` replaces a secret one.
    history: Vec<Option<String>>,
    has_quit: bool,
    is_zkcli: bool,
    /// zkCli's exit code, which is that of its last command.
    zkcli_code: u8,
    /// Why there is no session. zkCli reports this for each request, and not when it connects.
    connect_error: Option<client::Error>,
}

pub(crate) fn run(
    command: &Command,
    mut endpoint: Endpoint,
    settings: SessionSettings,
    runtime: &Handle,
    console: &Console,
) -> Result<()> {
    if command.zkcli {
        let warning = java_client::apply(&mut endpoint);
        let warning = warning.map_err(|error| Code::Usage.error(format!("{error:#}")))?;
        warning.inspect(|it| console.warn(it));
    }
    let is_interactive = command.words.is_empty() && io::stdin().is_terminal();
    let mut shell = Shell {
        runtime,
        console,
        endpoint,
        settings,
        editor: is_interactive.then(|| Editor::new(runtime)).transpose()?,
        session: None,
        prints_watches: Arc::new(AtomicBool::new(true)),
        history: Vec::new(),
        has_quit: false,
        is_zkcli: command.zkcli,
        zkcli_code: 0,
        connect_error: None,
    };
    shell.connect()?;
    let result = if is_interactive {
        shell.interact()
    } else if command.words.is_empty() {
        shell.run_script(command.limit)
    } else {
        let words: Vec<&str> = command.words.iter().map(String::as_str).collect();
        shell.execute_words(&words)
    };
    shell.close();
    match shell.zkcli_code {
        0 => result,
        code => result.and(Err(Reported(code).into())),
    }
}

/// Decodes a line of a script. A comment may have any encoding.
fn script_line(bytes: &[u8]) -> Result<&str> {
    match bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii() {
        [b'#', ..] => Ok(""),
        line => str::from_utf8(line)
            .map_err(|_| Code::Usage.error("the line is not UTF-8. Save the script as UTF-8")),
    }
}

impl Shell<'_> {
    fn interact(&mut self) -> Result<()> {
        self.console.note("`help` lists the commands. Tab completes paths, and Ctrl-D quits.");
        while !self.has_quit {
            let prompt = self.prompt();
            let session = self.session.as_ref().map(|(session, _)| session);
            let Some(editor) = &mut self.editor else { break };
            let Some(text) = editor.read(&prompt, session)? else { break };
            editor.remember(&text, self.console);
            match self.execute_text(&text) {
                Err(error) if error.is::<OutputClosed>() => return Err(error),
                Err(error) => self.console.error(&error),
                Ok(()) => {}
            }
        }
        Ok(())
    }

    fn prompt(&self) -> String {
        let state = match &self.session {
            Some((session, _)) if session.client.session().is_some() => "",
            Some(_) => " (disconnected)",
            None => " (closed)",
        };
        let server = self.endpoint.servers.first().map_or("", String::as_str);
        let others = if self.endpoint.servers.len() > 1 { ",..." } else { "" };
        crate::escape::line(&format!("{server}{others}{}{state}> ", self.endpoint.chroot))
    }

    /// Runs all lines, as zkCli does, and then fails with the code of the first failure.
    fn run_script(&mut self, limit: InputLimit) -> Result<()> {
        let (mut number, mut first_failure) = (0, None);
        while !self.has_quit {
            number += 1;
            let line = limit.read_line(&mut io::stdin().lock());
            let line = line.with_context(|| format!("cannot read line {number} of the script"))?;
            let Some(bytes) = line else { break };
            match script_line(&bytes).and_then(|text| self.execute_text(text)) {
                Err(error) if error.is::<OutputClosed>() => {
                    let message = format!("the script stopped at line {number}: {error}");
                    return Err(Code::Failed.error(message));
                }
                Err(error) => {
                    first_failure.get_or_insert((number, Code::of(&error)));
                    self.console.error(&error.context(format!("line {number}")));
                }
                Ok(()) => {}
            }
        }
        first_failure.map_or(Ok(()), |(number, code)| {
            Err(code.error(format!("the script had its first failure in line {number}")))
        })
    }

    fn execute_text(&mut self, text: &str) -> Result<()> {
        let text = text.trim_ascii();
        if text.is_empty() || text.starts_with('#') {
            return Ok(());
        }
        self.history.push((!words::is_secret(text)).then(|| text.to_owned()));
        let words = words::split(text);
        if words.iter().any(|word| word.is_open) {
            return Err(Code::Usage.error("a closing quote is missing"));
        }
        self.execute_words(&words.iter().map(|word| word.text).collect::<Vec<_>>())
    }

    fn execute_words(&mut self, words: &[&str]) -> Result<()> {
        let line = Line::from_words(words);
        if !self.is_zkcli || matches!(line, Ok(Line::Quit)) {
            return self.execute(line?);
        }
        let call = Call::parse(words);
        if let ("listquota", Some(path)) = (call.name, call.path()) {
            let quota = tree::path::QUOTA;
            self.console.note(format_args!("absolute path is {quota}{path}/{}", quota::LIMITS));
        }
        let report = match call.check(line.is_ok()) {
            Some(report) => Some(report),
            None => match line.and_then(|line| self.execute(line)) {
                Err(error) if error.is::<OutputClosed>() => return Err(error),
                result => result.err().map(|error| zkcli_errors::translate(&call, &error)),
            },
        };
        self.zkcli_code = report.map_or(Ok(0), |it| zkcli_errors::print(it, self.console))?;
        Ok(())
    }

    fn execute(&mut self, line: Line) -> Result<()> {
        match line {
            Line::Request(request) => return self.request(request),
            Line::Connect { servers } => {
                if let Some(servers) = servers {
                    let Endpoint { servers, chroot, .. } = address::parse(&servers)?;
                    // Other servers must not get the password, which the digest scheme sends.
                    if servers != self.endpoint.servers && self.endpoint.digest.take().is_some() {
                        self.console.note("The digest login has ended. `addauth` logs in again.");
                    }
                    (self.endpoint.servers, self.endpoint.chroot) = (servers, chroot);
                }
                self.connect()?;
            }
            Line::Close => self.close(),
            Line::History => {
                let hidden = self.history.len().saturating_sub(SHOWN_HISTORY);
                for (number, text) in self.history.iter().enumerate().skip(hidden) {
                    let shown = || format!("{number} - {}", text.as_deref().unwrap_or("(secret)"));
                    self.console.show(&json!({"number": number, "command": text}), shown)?;
                }
            }
            Line::Redo { number } => self.redo(number)?,
            Line::Printwatches { state: Some(state) } => {
                self.prints_watches.store(state == "on", Ordering::Relaxed);
            }
            Line::Printwatches { state: None } => {
                let is_on = self.prints_watches.load(Ordering::Relaxed);
                let text = || format!("printwatches is {}", if is_on { "on" } else { "off" });
                self.console.show(&json!({"printwatches": is_on}), text)?;
            }
            Line::Version => {
                let version = env!("CARGO_PKG_VERSION");
                self.console.show(&json!({"version": version}), || format!("zab {version}"))?;
            }
            Line::Quit => self.has_quit = true,
            Line::HelpText(text) => self.console.show(&json!({"help": text}), || text.clone())?,
        }
        Ok(())
    }

    fn redo(&mut self, number: usize) -> Result<()> {
        // The repeated line replaces this one, so the history never holds a `redo`.
        self.history.pop();
        let text = self.history.get(number).cloned().flatten().ok_or_else(|| {
            Code::Usage.error(format!("the history has no command {number} that can be repeated"))
        })?;
        self.execute_text(&text)
    }

    fn request(&self, request: Request) -> Result<()> {
        if let Some(error) = &self.connect_error {
            return Err(error.clone()).explain("read", "the znode");
        }
        let closed = || Code::Unavailable.error("the session is closed. Run `connect`");
        let (session, _) = self.session.as_ref().ok_or_else(closed)?;
        let context = Context { session, console: self.console, style: Style::Shell };
        // A single command from a terminal is no script, so it asks its questions.
        let running = request.run(context, !io::stdin().is_terminal(), self.is_zkcli);
        let running = session.naming_chroot(running);
        self.runtime.block_on(async {
            if self.editor.is_none() {
                return running.await;
            }
            tokio::select! {
                biased;
                Ok(()) = tokio::signal::ctrl_c() => Err(Code::Failed.error("interrupted")),
                result = running => result,
            }
        })
    }

    fn connect(&mut self) -> Result<()> {
        self.close();
        let opened = Session::open(&self.endpoint, self.settings, self.console);
        let (session, events) = match self.runtime.block_on(opened) {
            Err(failure) if self.is_zkcli => {
                self.console.warn(format_args!("{failure:#}"));
                self.connect_error = Some(match Cause::of(&failure) {
                    Some(Cause::Request { error, .. }) => error.clone(),
                    _ => client::Error::ConnectionLoss,
                });
                return Ok(());
            }
            result => result?,
        };
        let printer = EventPrinter {
            console: self.console.clone(),
            chroot: self.endpoint.chroot.clone(),
            terminal: self.editor.as_mut().and_then(Editor::printer),
            is_enabled: Arc::clone(&self.prints_watches),
        };
        self.session = Some((session, printer.start(events)));
        Ok(())
    }

    fn close(&mut self) {
        self.connect_error = None;
        let Some((session, printer)) = self.session.take() else { return };
        self.runtime.block_on(session.close());
        drop(session);
        // A script's output must have every event. The editor's printer may wait for a prompt.
        if self.editor.is_none() {
            let _ = printer.join();
        }
    }
}
