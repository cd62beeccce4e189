//! Reads one value or one line, up to a limit. A whole export or script has no limit.

use std::io::{self, BufRead, Read};

use anyhow::Result;

use crate::exit::Code;
use crate::quantity;

/// Thirty times the default `jute.maxbuffer`. In an export, escapes can make a value six times
/// longer.
const BYTES_DEFAULT: u64 = 32_000_000;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct InputLimit {
    /// The size of the largest value or line to read, such as 100MB
    #[arg(long, value_name = "SIZE", default_value_t = BYTES_DEFAULT)]
    #[arg(value_parser = quantity::size)]
    max_input_bytes: u64,
}

impl Default for InputLimit {
    fn default() -> Self {
        Self { max_input_bytes: BYTES_DEFAULT }
    }
}

impl InputLimit {
    pub(crate) fn read_value(self, input: impl Read) -> Result<Vec<u8>> {
        tls::small_file::read_at_most(input, self.max_input_bytes).map_err(|error| {
            if error.kind() == io::ErrorKind::FileTooLarge { self.exceeded() } else { error.into() }
        })
    }

    /// Returns the next line without its LF or CRLF.
    pub(crate) fn read_line(self, input: &mut impl BufRead) -> Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let with_line_end = self.max_input_bytes.saturating_add(2);
        if input.take(with_line_end).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        let is_cut = line.len() as u64 == with_line_end && !line.ends_with(b"\n");
        while line.pop_if(|byte| matches!(byte, b'\r' | b'\n')).is_some() {}
        // It may be a line end, or part of a variable in `deleteall /app/$NAME/tmp`.
        if line.contains(&b'\r') {
            return Err(Code::Usage.error(
                "it has a carriage return (CR) in the middle. Lines must end in LF or CRLF",
            ));
        }
        if is_cut || line.len() as u64 > self.max_input_bytes {
            return Err(self.exceeded());
        }
        Ok(Some(line))
    }

    fn exceeded(self) -> anyhow::Error {
        Code::Usage.error(format!(
            "it is larger than the limit of {} bytes. To raise the limit, pass --max-input-bytes",
            self.max_input_bytes
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_the_limit_do_not_depend_on_the_buffer() {
        let limit = InputLimit { max_input_bytes: 3 };
        for capacity in 1..8 {
            let mut input = io::BufReader::with_capacity(capacity, &b"a\r\nbcd\r\n\r\ne\n\nf"[..]);
            let lines = Vec::from_iter(std::iter::from_fn(|| limit.read_line(&mut input).unwrap()));
            assert_eq!(lines.join(&b'|'), b"a|bcd||e||f");
            let mut input = io::BufReader::with_capacity(capacity, &b"abcd\n"[..]);
            assert!(limit.read_line(&mut input).is_err());
        }
    }
}
