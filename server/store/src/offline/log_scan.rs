//! Reads a log file to its end, and continues after damage.

use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use zab::Zxid;

use crate::backup::snapshot_export::open_read_only;
use crate::error::{Error, Result};
use crate::log::reader::{Reader, Tail};

/// What a log file has at one offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogItem {
    /// A record with a valid checksum.
    Record {
        /// The offset of the record in the file.
        offset: u64,
        /// The zxid of the transaction.
        zxid: Zxid,
        /// The transaction, for [`jute::txn::decode_log_payload`].
        payload: Bytes,
    },
    /// Bytes that a crash cannot explain.
    Damage {
        /// The offset where the damage starts.
        offset: u64,
        /// The offset of the next valid record, if there is one.
        end: Option<u64>,
        /// What was found and what was expected.
        what: String,
    },
    /// The remains of a write that was never reported durable. They end the file.
    Torn {
        /// The offset where the valid records end.
        offset: u64,
        /// A description of the defect.
        what: String,
    },
}

/// An iterator over the items of one log file. A running server may append to the file.
#[derive(Debug)]
pub struct LogScan {
    reader: Reader,
    is_done: bool,
}

impl LogScan {
    /// Opens a log file of any name.
    ///
    /// # Errors
    /// `Io` if the file cannot be read.
    pub fn open(path: &Path) -> Result<Self> {
        Ok(Self::new(Reader::new(open_read_only(path)?, "")?))
    }

    pub(super) fn new(reader: Reader) -> Self {
        Self { reader, is_done: false }
    }

    pub(super) fn has_watermarks(&self) -> bool {
        self.reader.has_watermarks()
    }

    fn read(&mut self) -> Result<Option<LogItem>> {
        if let Some(record) = self.reader.next()? {
            let (offset, zxid, payload) = (record.offset, record.zxid, record.payload);
            return Ok(Some(LogItem::Record { offset, zxid, payload }));
        }
        let offset = self.reader.offset();
        Ok(match self.reader.tail()? {
            Tail::Clean => None,
            Tail::Torn { what } => Some(LogItem::Torn { offset, what }),
            Tail::Damaged { what } => Some(LogItem::Damage { offset, end: None, what }),
        })
    }

    fn advance(&mut self) -> Result<Option<LogItem>> {
        let mut item = self.read();
        // A running server may have appended a record or closed the file between two reads. That
        // looks like damage only once.
        let may_have_changed = match &item {
            Ok(item) => matches!(item, Some(LogItem::Damage { .. })),
            Err(Error::Io { source, .. }) => source.kind() == ErrorKind::UnexpectedEof,
            Err(_) => false,
        };
        if may_have_changed {
            self.reader.refresh()?;
            item = self.read();
        }
        let mut item = item?;
        if let Some(LogItem::Damage { end, .. }) = &mut item {
            *end = self.reader.skip_damage()?;
        }
        Ok(item)
    }
}

impl Iterator for LogScan {
    type Item = Result<LogItem>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let item = self.advance().transpose();
        self.is_done = !matches!(
            item,
            Some(Ok(LogItem::Record { .. } | LogItem::Damage { end: Some(_), .. }))
        );
        item
    }
}
