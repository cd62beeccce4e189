//! The budget, the progress and the errors of a read that runs in chunks.

use jute::ErrorCode;

/// The reason why an incremental read fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadError {
    Malformed,
    TooLarge,
    /// The request exceeds its [`MultiReadLimits`].
    OverLimit,
    /// The znode is missing, or the client may not read it.
    Refused(ErrorCode),
}

impl ReadError {
    /// Returns the error that the client gets.
    pub(crate) const fn code(self) -> ErrorCode {
        match self {
            Self::Malformed | Self::TooLarge => ErrorCode::MarshallingError,
            Self::OverLimit => ErrorCode::BadArguments,
            Self::Refused(code) => code,
        }
    }
}

pub(crate) fn malformed<E>(_: E) -> ReadError {
    ReadError::Malformed
}

/// The most that one `multiRead` may read. The default is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MultiReadLimits {
    /// The number of operations (`multiRead.maxOps`).
    pub operations: usize,
    /// The size of the data and of the lists of children (`multiRead.maxResponseBytes`).
    pub bytes: usize,
}

impl Default for MultiReadLimits {
    fn default() -> Self {
        Self { operations: usize::MAX, bytes: usize::MAX }
    }
}

impl MultiReadLimits {
    pub(crate) fn take_operation(&mut self) -> Result<(), ReadError> {
        self.operations = self.operations.checked_sub(1).ok_or(ReadError::OverLimit)?;
        Ok(())
    }

    pub(crate) fn take_bytes(&mut self, bytes: usize) -> Result<(), ReadError> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(ReadError::OverLimit)?;
        Ok(())
    }
}

/// The cost of the current chunk, and the bytes that the response may still grow by.
#[derive(Debug)]
pub(crate) struct ChunkBudget {
    pub(crate) cost: usize,
    pub(crate) cost_max: usize,
    pub(crate) bytes_left: usize,
}

impl ChunkBudget {
    pub(crate) fn reserve_bytes(&mut self, bytes: usize) -> Result<(), ReadError> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(ReadError::TooLarge)?;
        Ok(())
    }

    pub(crate) const fn is_exhausted(&self) -> bool {
        self.cost >= self.cost_max
    }
}

/// Whether a response is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Partial,
    Done,
}
