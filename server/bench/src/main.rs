//! `zab-bench`, which runs only on Linux.

#[cfg(target_os = "linux")]
mod command_line;

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    command_line::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!("zab-bench runs only on Linux, because it needs epoll and /proc");
    ExitCode::FAILURE
}
