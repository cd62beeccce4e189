//! Encrypts and decrypts the bytes of one TLS connection. The caller does the socket I/O.
//!
//! The connections of a thread share one buffer for ciphertext. A connection keeps only what is
//! left over: an incomplete record, or records that its socket did not take. An idle connection
//! therefore holds no buffer.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::BytesMut;
use tls::rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use tls::rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};
use tls::rustls::{CommonState, ServerConfig};

/// The most bytes that one socket read or write carries. Four full records share a system call.
const BATCH_BYTES: usize = 64 * 1024;

/// The most bytes of incomplete input. It fits the largest handshake message that Java accepts,
/// which has 32 KiB, and one more record.
const INCOMPLETE_BYTES_MAX: usize = 48 * 1024;

/// The most unsent ciphertext: one batch, and the alerts and key updates that the client asked for.
const UNSENT_BYTES_MAX: usize = 2 * BATCH_BYTES;

type Traffic<'a> = WriteTraffic<'a, ServerConnectionData>;

/// The most records without data in one read. A key update is short, but derives new keys.
const CONTROL_RECORDS_MAX: usize = 8;

thread_local! {
    static CIPHERTEXT: RefCell<Box<[u8]>> =
        RefCell::new(vec![0; INCOMPLETE_BYTES_MAX + BATCH_BYTES].into());
}

/// The TLS state of one client connection. It must not be used after an error, except to send the
/// alert from [`take_unsent`](Self::take_unsent).
pub struct TlsRecords {
    connection: UnbufferedServerConnection,
    /// The start of a record or of a handshake message whose end has not arrived.
    incomplete: Vec<u8>,
    /// The ciphertext that the socket has not taken.
    unsent: Vec<u8>,
    /// The plaintext bytes that are encrypted, but not yet reported as written.
    unreported: usize,
    /// Whether the client has sent `close_notify`.
    has_input_ended: bool,
}

impl std::fmt::Debug for TlsRecords {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("TlsRecords").finish_non_exhaustive()
    }
}

/// The result of one socket read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decrypted {
    /// The bytes read from the socket. 0 is the end of the input.
    pub read: usize,
    /// The records of application data that were completed.
    pub records: usize,
}

impl TlsRecords {
    /// Creates the state of a connection whose handshake has not started.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(config: Arc<ServerConfig>) -> io::Result<Self> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(config).map_err(invalid)?,
            incomplete: Vec::new(),
            unsent: Vec::new(),
            unreported: 0,
            has_input_ended: false,
        })
    }

    /// Returns the progress and the result of the handshake.
    #[must_use]
    pub fn state(&self) -> &CommonState {
        &self.connection
    }

    /// Returns the memory of the connection's own buffers.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.incomplete.capacity() + self.unsent.capacity()
    }

    /// Whether the client has sent `close_notify`.
    #[must_use]
    pub fn has_input_ended(&self) -> bool {
        self.has_input_ended
    }

    /// Removes and returns the ciphertext that waits for the socket. The caller must send it.
    pub fn take_unsent(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.unsent)
    }

    /// Calls `read` once to fill a buffer, and appends all complete records to `plaintext`. No
    /// complete record stays behind, so the socket alone shows whether there is more input.
    ///
    /// # Errors
    /// Returns the error of `read`, or `InvalidData` if the client violates the protocol.
    pub fn poll_decrypt(
        &mut self,
        plaintext: &mut BytesMut,
        read: impl FnOnce(&mut [u8]) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<Decrypted>> {
        if self.has_input_ended {
            return Poll::Ready(Ok(Decrypted::default()));
        }
        CIPHERTEXT.with_borrow_mut(|buffer| {
            let start = self.incomplete.len();
            let read = ready!(read(&mut buffer[start..start + BATCH_BYTES]))?;
            buffer[..start].copy_from_slice(&self.incomplete);
            let input = &mut buffer[..start + read];
            let (consumed, records) = self.process(input, plaintext)?;
            let rest = if self.has_input_ended { &[] } else { &input[consumed..] };
            if rest.len() > INCOMPLETE_BYTES_MAX {
                let problem = "a TLS handshake message is larger than 48 KiB";
                return Poll::Ready(Err(invalid(problem)));
            }
            self.incomplete = rest.to_vec();
            Poll::Ready(Ok(Decrypted { read, records }))
        })
    }

    /// Returns the bytes of `input` that were consumed, and the number of data records in them.
    fn process(
        &mut self,
        input: &mut [u8],
        plaintext: &mut BytesMut,
    ) -> io::Result<(usize, usize)> {
        let (mut consumed, mut records) = (0, 0);
        let is_established = !self.connection.is_handshaking();
        let (mut counted, mut all_records) = (0, 0);
        loop {
            while is_established
                && let Some(&[_, _, _, high, low, ..]) = input.get(counted..consumed)
            {
                counted += 5 + usize::from(u16::from_be_bytes([high, low]));
                all_records += 1;
            }
            if all_records > records + CONTROL_RECORDS_MAX {
                return Err(invalid("the client sends too many TLS records without data"));
            }
            let UnbufferedStatus { discard, state } =
                self.connection.process_tls_records(&mut input[consumed..]);
            consumed += discard;
            match state {
                Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record.map_err(invalid)?;
                        consumed += record.discard;
                        records += 1;
                        plaintext.extend_from_slice(record.payload);
                    }
                }
                Ok(ConnectionState::EncodeTlsData(data)) => encode(data, &mut self.unsent)?,
                Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
                Ok(ConnectionState::PeerClosed) => self.has_input_ended = true,
                Ok(_) => return Ok((consumed, records)),
                Err(error) => {
                    self.queue_alert();
                    return Err(invalid(error));
                }
            }
        }
    }

    /// Queues the alert that tells the client why the connection failed.
    fn queue_alert(&mut self) {
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(data)) =
                self.connection.process_tls_records(&mut []).state
            && encode(data, &mut self.unsent).is_ok()
        {}
    }

    /// Encrypts the start of `plaintext`, and calls `write` once. `write` returns the bytes that
    /// the socket took, or 0 if it is full. Returns the plaintext bytes that count as written. The
    /// next call must pass the remaining ones again.
    ///
    /// The last byte of a batch counts as written only when the socket has taken all of its
    /// ciphertext. The shard therefore sees unsent output for as long as there is any, and its
    /// backpressure and timeouts work as they do without TLS.
    ///
    /// # Errors
    /// Returns the error of `write`, or fails if the connection can no longer encrypt.
    pub fn write(
        &mut self,
        plaintext: &[u8],
        write: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let written = if self.unreported == 0 {
            self.write_batch(&plaintext[..plaintext.len().min(BATCH_BYTES)], write)?
        } else {
            let written = write(&self.unsent)?;
            self.unsent.drain(..written);
            written
        };
        let reported = if self.unsent.is_empty() {
            self.unsent = Vec::new();
            self.unreported
        } else {
            written.min(self.unreported.saturating_sub(1))
        };
        self.unreported -= reported;
        Ok(reported.min(plaintext.len()))
    }

    fn write_batch(
        &mut self,
        batch: &[u8],
        write: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        CIPHERTEXT.with_borrow_mut(|buffer| {
            let length = self.encrypt(|traffic| traffic.encrypt(batch, buffer))?;
            let records = &buffer[..length];
            self.unreported = batch.len();
            if self.unsent.is_empty() {
                let written = write(records)?;
                self.unsent.extend_from_slice(&records[written..]);
                return Ok(written);
            }
            self.unsent.extend_from_slice(records);
            let written = write(&self.unsent)?;
            self.unsent.drain(..written);
            Ok(written)
        })
    }

    /// Queues `close_notify`, which tells the client that the output is complete.
    ///
    /// # Errors
    /// If the connection can no longer encrypt.
    pub fn close(&mut self) -> io::Result<()> {
        CIPHERTEXT.with_borrow_mut(|buffer| {
            let length = self.encrypt(|traffic| traffic.queue_close_notify(buffer))?;
            self.unsent.extend_from_slice(&buffer[..length]);
            Ok(())
        })
    }

    fn encrypt(
        &mut self,
        encrypt: impl FnOnce(&mut Traffic<'_>) -> Result<usize, EncryptError>,
    ) -> io::Result<usize> {
        loop {
            // rustls expects to see the incomplete input again, and consumes none of it.
            match self
                .connection
                .process_tls_records(&mut self.incomplete)
                .state
                .map_err(invalid)?
            {
                ConnectionState::WriteTraffic(mut traffic) => {
                    return encrypt(&mut traffic).map_err(io::Error::other);
                }
                ConnectionState::EncodeTlsData(data) => encode(data, &mut self.unsent)?,
                ConnectionState::TransmitTlsData(data) => data.done(),
                _ => return Err(io::ErrorKind::NotConnected.into()),
            }
        }
    }
}

/// Appends a handshake message, alert or key update to `unsent`.
fn encode(
    mut data: EncodeTlsData<'_, ServerConnectionData>,
    unsent: &mut Vec<u8>,
) -> io::Result<()> {
    let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) else { return Ok(()) };
    let start = unsent.len();
    if start > UNSENT_BYTES_MAX {
        return Err(invalid("the client does not read the TLS messages that it requests"));
    }
    unsent.resize(start + size.required_size, 0);
    data.encode(&mut unsent[start..]).map(drop).map_err(io::Error::other)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests;
