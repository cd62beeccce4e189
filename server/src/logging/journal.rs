//! Gives each line on standard error a priority if systemd's journal reads it.
//!
//! The journal removes a prefix such as `<3>`. It files a line without one as information, which
//! `journalctl -p err` does not show.

use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::sync::LazyLock;

use tracing::Level;

/// Whether standard error is the stream in `JOURNAL_STREAM`. The variable alone proves nothing,
/// because a script may have redirected the stream.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("JOURNAL_STREAM").is_ok_and(|journal| {
        stderr_metadata().is_ok_and(|it| journal == format!("{}:{}", it.dev(), it.ino()))
    })
});

pub(super) fn stderr_metadata() -> io::Result<std::fs::Metadata> {
    std::fs::File::from(io::stderr().as_fd().try_clone_to_owned()?).metadata()
}

/// Standard error, for messages of one level. Each write must have whole lines.
#[derive(Clone, Copy, Debug)]
pub struct Stderr(pub Level);

impl Write for Stderr {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if *IS_JOURNAL {
            io::stderr().write_all(&with_priority(self.0, lines))?;
        } else {
            io::stderr().write_all(lines)?;
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes an error that cannot go through the log.
pub fn print_error(message: &str) {
    let _ = Stderr(Level::ERROR).write_all(format!("{message}\n").as_bytes());
}

/// Makes a panic an error in the journal. The usual report follows, with any backtrace.
pub(super) fn report_panics() {
    if *IS_JOURNAL {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            print_error(&panic.to_string());
            usual(panic);
        }));
    }
}

/// Puts the syslog priority of `level` before each line.
fn with_priority(level: Level, lines: &[u8]) -> Vec<u8> {
    let prefix: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    let lines = lines.split_inclusive(|byte| *byte == b'\n');
    Vec::from_iter(lines.flat_map(|line| [prefix, line])).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_a_message_has_the_priority() {
        assert_eq!(with_priority(Level::ERROR, b"one\n<6>two\n"), b"<3>one\n<3><6>two\n");
    }
}
