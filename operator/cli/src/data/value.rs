//! The forms in which znode data is given and shown.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use crate::exit::Code;
use crate::input::InputLimit;

/// The largest value that is unpacked to be shown. A znode of 1 MiB can unpack to a GiB.
const UNPACKED_BYTES_MAX: u64 = 16 << 20;

/// The data of a write.
#[derive(Debug, clap::Args)]
pub(crate) struct Input {
    /// The data
    #[arg(allow_negative_numbers = true)]
    data: Option<OsString>,
    /// Read the data from a file, or from standard input if FILE is -
    #[arg(short, long, conflicts_with = "data")]
    file: Option<PathBuf>,
    /// Decode the data from Base64
    #[arg(short, long)]
    base64: bool,
    #[command(flatten)]
    limit: InputLimit,
}

impl Input {
    /// Returns the data, or `None` if none is given.
    pub(crate) fn read(&self) -> Result<Option<Vec<u8>>> {
        let mut data = match (&self.data, &self.file) {
            (Some(data), _) => data.as_encoded_bytes().to_vec(),
            (None, Some(file)) if file.as_os_str() == "-" => {
                self.limit.read_value(std::io::stdin()).context("cannot read standard input")?
            }
            (None, Some(file)) => {
                let read = || self.limit.read_value(File::open(file)?);
                read().with_context(|| format!("cannot read {}", file.display()))?
            }
            (None, None) => return Ok(None),
        };
        if self.base64 {
            data.retain(|byte| !byte.is_ascii_whitespace());
            data = from_base64(&data).map_err(|error| Code::Usage.error(format!("{error:#}")))?;
        }
        Ok(Some(data))
    }
}

/// How a JSON string holds data.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Encoding {
    #[default]
    #[serde(rename = "utf-8")]
    Text,
    #[serde(rename = "base64")]
    Base64,
}

impl Encoding {
    /// Returns data as text if it is UTF-8, and as Base64 otherwise.
    pub(crate) fn encode(data: Option<&[u8]>) -> (Option<String>, Self) {
        let Some(data) = data else { return (None, Self::Text) };
        match str::from_utf8(data) {
            Ok(text) => (Some(text.to_owned()), Self::Text),
            Err(_) => (Some(to_base64(data)), Self::Base64),
        }
    }

    pub(crate) fn decode(self, text: String) -> Result<Vec<u8>> {
        match self {
            Self::Text => Ok(text.into_bytes()),
            Self::Base64 => from_base64(text.as_bytes()),
        }
    }
}

pub(crate) fn to_base64(data: &[u8]) -> String {
    STANDARD.encode(data)
}

fn from_base64(text: &[u8]) -> Result<Vec<u8>> {
    STANDARD.decode(text).context("the data is not Base64")
}

/// Returns the contents of gzip data. Returns `None` for other, damaged or very large data.
pub(crate) fn gunzip(data: &[u8]) -> Option<Vec<u8>> {
    tls::small_file::read_at_most(gzip_decoder(data)?, UNPACKED_BYTES_MAX).ok()
}

/// Returns a reader of the contents, if `data` starts with gzip's signature and its only method.
pub(crate) fn gzip_decoder(data: &[u8]) -> Option<MultiGzDecoder<&[u8]>> {
    data.starts_with(&[0x1f, 0x8b, 8]).then(|| MultiGzDecoder::new(data))
}

pub(crate) fn gzip(contents: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(contents)?;
    Ok(encoder.finish()?)
}

/// Returns lines with an offset, 16 bytes in hexadecimal, and the same bytes as ASCII.
pub(crate) fn hex_dump(data: &[u8]) -> String {
    let mut text = String::new();
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let shown = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
        let ascii: String = bytes.iter().map(shown).collect();
        let _ = writeln!(text, "{:08x}  {:47}  |{ascii}|", row * 16, hex.join(" "));
    }
    text
}
