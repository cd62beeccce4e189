//! Sends the committed transactions from the log files, with a heartbeat after each round.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::http::StatusCode;
use store::formats::stream;
use store::{Fingerprint, FollowError, LogFollower};
use zab::Zxid;

use super::history::History;
use super::request::Request;
use super::response::{Refusal, Response};
use crate::admin::sources::blocking;

/// The pause between two rounds. Each round costs one `sync`.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// The size of one read. It bounds the memory of a stream, and the time for which one write to its
/// socket keeps the core's thread busy.
const BATCH_BYTES: usize = 128 * 1024;

/// A stream in one round. The round ends with the transaction `until`.
pub(super) struct Transactions {
    history: History,
    /// `None` while another thread reads from it.
    follower: Option<LogFollower>,
    until: Zxid,
    /// The time of the heartbeat that ends the round.
    time_ms: i64,
    /// The records that were read and not sent yet.
    records: Vec<u8>,
}

impl Transactions {
    /// Checks the position in `request`. It also reads the first records, so that a gap is
    /// reported in the status of the response.
    pub(super) async fn open(history: History, request: &Request) -> Result<Self, Refusal> {
        let (after, expected) = position(request)?;
        let current = history.read_current(|tree| (Zxid(tree.last_zxid()), tree.digest()));
        let ((applied, time_ms), files) = (current.await?, history.files.clone());
        let opened = blocking(move || LogFollower::open(&files, after, expected, applied)).await;
        history.check()?;
        let (follower, until) = (Some(opened.map_err(refusal)?), applied.0);
        let mut stream = Self { history, follower, until, time_ms, records: Vec::new() };
        stream.read().await?;
        Ok(stream)
    }

    /// Sends the response until the stream cannot continue. Returns the reason.
    pub(super) async fn send(mut self, mut response: Response) -> io::Result<Refusal> {
        response.begin(self.history.headers.clone()).await?;
        let Err(end) = self.send_rounds(&mut response).await?;
        response.finish().await?;
        Ok(end)
    }

    async fn send_rounds(
        &mut self,
        response: &mut Response,
    ) -> io::Result<Result<Infallible, Refusal>> {
        loop {
            let next = if self.records.is_empty() {
                response.send(&stream::heartbeat(self.time_ms)).await?;
                tokio::time::sleep(ROUND_INTERVAL).await;
                self.begin_round().await
            } else {
                response.send(&std::mem::take(&mut self.records)).await?;
                self.read().await
            };
            if let Err(end) = next {
                return Ok(Err(end));
            }
        }
    }

    async fn begin_round(&mut self) -> Result<(), Refusal> {
        let current = self.history.read_current(|tree| Zxid(tree.last_zxid()));
        (self.until, self.time_ms) = current.await?;
        self.read().await
    }

    /// Reads the next records of the round. There are none at its end.
    async fn read(&mut self) -> Result<(), Refusal> {
        let until = self.until;
        let Some(mut follower) = self.follower.take_if(|it| it.last() < until) else {
            return Ok(());
        };
        let (records, follower) =
            blocking(move || (follower.read(until, BATCH_BYTES), follower)).await;
        self.history.check()?;
        (self.records, self.follower) = (records.map_err(refusal)?, Some(follower));
        Ok(())
    }
}

fn position(request: &Request) -> Result<(Zxid, Fingerprint), Refusal> {
    let after = request.parameter("after").and_then(|text| {
        i64::from_str_radix(text.strip_prefix("0x")?, 16).ok().filter(|zxid| *zxid >= 0)
    });
    let fingerprint = request.parameter("fingerprint").and_then(|text| text.parse().ok());
    after.map(Zxid).zip(fingerprint).ok_or_else(|| {
        let message = "expected the parameters after and fingerprint, with values as in the \
                       headers zab-zxid and zab-fingerprint of a snapshot";
        Refusal::new(StatusCode::BAD_REQUEST, message)
    })
}

fn refusal(error: FollowError) -> Refusal {
    let status = match error {
        FollowError::Purged(_) => StatusCode::GONE,
        FollowError::Diverged(_) => StatusCode::CONFLICT,
        FollowError::Disk(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Refusal::new(status, error.to_string())
}
