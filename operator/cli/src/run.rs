//! Runs a command and turns its result into an exit code.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::FromArgMatches;
use clap::error::ErrorKind;
use clap_complete::CompleteEnv;
use tokio::runtime::{Builder, Handle};

use crate::arguments::{self, Arguments, Command};
use crate::connection::{self, SessionSettings};
use crate::console::Console;
use crate::data::context::{Context, Style};
use crate::endpoint::Endpoint;
use crate::exit::{Code, OutputClosed};
use crate::session::Session;
use crate::{completion, data, files, kubernetes, shell};

/// Runs the command that the process's arguments name.
#[must_use]
pub fn main() -> ExitCode {
    CompleteEnv::with_factory(|| arguments::definition("zab")).var(completion::VARIABLE).complete();
    let words: Vec<OsString> = std::env::args_os().collect();
    let program = words.first().and_then(|path| Path::new(path).file_name()).unwrap_or_default();
    let is_plugin = program.as_encoded_bytes().starts_with(b"kubectl");
    let definition = arguments::definition(if is_plugin { "kubectl zab" } else { "zab" });
    // This console reports the errors that prevent parsing.
    let mut console = Console::new(words.iter().any(|word| word == "--json"));
    let result = if program == "kubectl_complete-zab" {
        completion::answer_kubectl(definition, words, &console)
    } else {
        let matches = definition.try_get_matches_from(words);
        match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
            Ok(arguments) => {
                console = Console::new(arguments.json);
                run(arguments, is_plugin, &console)
            }
            Err(error) => Err(usage_error(&error)),
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<OutputClosed>() => ExitCode::SUCCESS,
        Err(error) => {
            console.error(&error);
            ExitCode::from(Code::of(&error) as u8)
        }
    }
}

/// Lets clap print the help and exit. Its errors quote arguments, so the console prints those.
fn usage_error(error: &clap::Error) -> anyhow::Error {
    if !error.use_stderr() || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        error.exit();
    }
    Code::Usage.error(error.to_string().trim_start_matches("error: ").trim_end())
}

fn run(arguments: Arguments, is_plugin: bool, console: &Console) -> Result<()> {
    let Arguments { command, connection, kubernetes, .. } = arguments;
    let locate =
        |runtime: &Handle| runtime.block_on(locate(connection.clone(), &kubernetes, is_plugin));
    match command {
        Command::Data(command) => {
            let runtime = runtime()?;
            let (endpoint, settings) = locate(&runtime)?;
            runtime.block_on(async {
                let (session, events) = Session::open(&endpoint, settings, console).await?;
                let context = Context { session: &session, console, style: Style::Zab };
                let result = data::run(&command, context, events).await;
                session.close().await;
                result
            })
        }
        Command::Shell(command) => {
            let runtime = runtime()?;
            let (endpoint, settings) = locate(&runtime)?;
            shell::run(&command, endpoint, settings, &runtime, console)
        }
        // Ignoring an option could make the command act on something else than the user meant.
        _ if connection.is_given() => Err(Code::Usage
            .error("the connection options apply only to the commands that read or change znodes")),
        Command::Kubernetes(command) => {
            runtime()?.block_on(kubernetes::run(command, &kubernetes, console))
        }
        Command::Files(_) if kubernetes.is_given() => Err(Code::Usage.error(
            "this command reads local files. For a pod's files, run it with `kubectl exec`",
        )),
        Command::Files(command) => files::run(command, console),
        Command::Completion { shell } => completion::print_script(shell, console),
    }
}

/// Finds the ensemble. The environment is ignored for an ensemble on Kubernetes, so that a variable
/// cannot send a command to another ensemble.
async fn locate(
    mut options: connection::Options,
    kubernetes: &kubernetes::Options,
    is_plugin: bool,
) -> Result<(Endpoint, SessionSettings)> {
    if kubernetes.is_given() && options.has_address() {
        return Err(Code::Usage.error(
            "the Kubernetes options cannot be combined with --server, --binding or --server-config",
        ));
    }
    let endpoint = if kubernetes.is_given() || is_plugin && !options.has_address() {
        kubernetes::connect(kubernetes, options.has_user()).await?
    } else {
        options = options.with_environment()?;
        options.locate()?
    };
    Ok((options.secure(endpoint)?, options.settings()))
}

/// Starts a runtime on a thread of its own. Its tasks keep sessions and forwarded ports alive while
/// the command blocks on a prompt or a full pipe.
fn runtime() -> Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    Ok(handle)
}
