//! A blocking connection that opens or resumes a session, and exchanges frames.

use std::io::{BufReader, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result};
use jute::Reader;
use jute::codec::Decode as _;

use super::step::put_buffer;

/// How long a server may take to respond. A JVM on a busy machine can pause for seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The session timeout. It outlasts a sequence, because an expiry would come at a random step.
pub(super) const SESSION_TIMEOUT_MS: i32 = 600_000;

/// The credentials of a session. The default asks for a new session.
#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    pub(super) id: i64,
    pub(super) password: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Performs the handshake. Returns the connection with the session and the timeout that the
    /// server grants. A timeout of 0 means that the session has expired.
    pub(super) fn open(
        address: SocketAddr,
        session: &Session,
        last_seen_zxid: i64,
    ) -> Result<(Self, Session, i32)> {
        let socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut connection = Self(BufReader::new(socket));

        let mut request = 0_i32.to_be_bytes().to_vec();
        request.extend(last_seen_zxid.to_be_bytes());
        request.extend(SESSION_TIMEOUT_MS.to_be_bytes());
        request.extend(session.id.to_be_bytes());
        put_buffer(&session.password, &mut request);
        request.push(0);
        connection.send(&[request]);

        let response = connection.receive()?.context("the server closed a new connection")?;
        let mut reader = Reader::new(&response);
        let (_version, timeout_ms) = (i32::decode(&mut reader)?, i32::decode(&mut reader)?);
        let id = i64::decode(&mut reader)?;
        let password = reader.buffer()?.unwrap_or_default().to_vec();
        Ok((connection, Session { id, password }, timeout_ms))
    }

    /// Sends the frames in one write. [`receive`](Self::receive) reports a closed connection.
    pub(super) fn send(&mut self, frames: &[Vec<u8>]) {
        let mut bytes = Vec::new();
        frames.iter().for_each(|frame| put_buffer(frame, &mut bytes));
        let _ = self.0.get_mut().write_all(&bytes);
    }

    /// Returns the next frame, or `None` if the server has closed the connection.
    pub(super) fn receive(&mut self) -> Result<Option<Vec<u8>>> {
        let mut length = [0; 4];
        if let Err(error) = self.0.read_exact(&mut length) {
            return match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Ok(None),
                _ => Err(error).context("the server sent no response"),
            };
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).context("the server sent part of a frame")?;
        Ok(Some(frame))
    }

    /// Waits until the server closes the connection. Returns the number of frames before that.
    pub(super) fn wait_until_closed(mut self) -> Result<usize> {
        let mut frames = 0;
        while self.receive()?.is_some() {
            frames += 1;
        }
        Ok(frames)
    }

    /// Closes the connection and waits until the server has noticed, so that the next step does
    /// not race with that.
    pub(super) fn close(self) -> Result<usize> {
        self.0.get_ref().shutdown(Shutdown::Write)?;
        self.wait_until_closed()
    }
}
