//! The SASL exchange between two servers, in ZooKeeper's `QuorumAuthPacket`s.
//!
//! With DIGEST-MD5, the dialing side sends an empty token, gets a challenge and sends its response.
//! The last packet proves that the accepting side knows the password too. With Kerberos, it sends a
//! ticket, and the answer is that proof.

use std::io;
use std::time::Duration;

use jute::Encode as _;
use jute::quorum::{QUORUM_AUTH_MAGIC, QuorumAuthPacket};

use sasl::{
    DigestClient, DigestServer, Login, Passwords, Progress, Service, ServiceTicket, TOKEN_BYTES_MAX,
};
use tokio::io::AsyncReadExt as _;

use crate::peers::logins::Logins;
use crate::peers::refusal::Refusal;
use crate::peers::stream::{PeerStream, send_now};

/// The first bytes of every packet.
pub(super) const MAGIC: [u8; 8] = QUORUM_AUTH_MAGIC.to_be_bytes();

/// The status codes of a packet.
const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// Proves `login` to the accepting side, and checks its proof.
pub(super) async fn log_in(stream: &mut PeerStream, login: &Login) -> io::Result<()> {
    let mut client = DigestClient::new(Service::QUORUM, login, random()?);
    send(stream, IN_PROGRESS, &[]).await?;
    let challenge = receive(stream, IN_PROGRESS).await?;
    send(stream, IN_PROGRESS, &client.respond(&challenge).map_err(io::Error::other)?).await?;
    client.verify(&receive(stream, SUCCESS).await?).map_err(io::Error::other)
}

/// Logs in with a Kerberos ticket. `now` is the time since the Unix epoch.
pub(super) async fn present(
    stream: &mut PeerStream,
    ticket: &ServiceTicket,
    now: Duration,
) -> io::Result<()> {
    let (login, token) = ticket.log_in(now).map_err(io::Error::other)?;
    send(stream, IN_PROGRESS, &token).await?;
    let offer = receive(stream, IN_PROGRESS).await?;
    send(stream, IN_PROGRESS, &login.finish(&offer).map_err(io::Error::other)?).await?;
    receive(stream, SUCCESS).await.map(drop)
}

/// Checks the dialing side's login. The caller has read the [`MAGIC`] of the first packet. `admit`
/// decides on a Kerberos principal. The inner error is a failed login, after which the connection
/// is still usable.
pub(super) async fn check_login(
    stream: &mut PeerStream,
    logins: &Logins,
    admit: impl FnOnce(&str) -> Result<(), Refusal>,
) -> io::Result<Result<(), Refusal>> {
    let first = receive_after_magic(stream, IN_PROGRESS).await?;
    let outcome = match first.is_empty() {
        true => check_password(stream, &logins.credentials()?.passwords).await?,
        false => {
            let principal = check_ticket(stream, logins.accept_kerberos(&first)).await?;
            principal.and_then(|it| admit(&it)).map(|()| Vec::new())
        }
    };
    match &outcome {
        Ok(token) => send(stream, SUCCESS, token).await?,
        Err(_) => send(stream, ERROR, &[]).await?,
    }
    Ok(outcome.map(drop))
}

/// Returns the last token.
async fn check_password(
    stream: &mut PeerStream,
    passwords: &Passwords,
) -> io::Result<Result<Vec<u8>, Refusal>> {
    let server = DigestServer::new(Service::QUORUM, random()?);
    send(stream, IN_PROGRESS, &server.challenge()).await?;
    let outcome = server.verify(&receive(stream, IN_PROGRESS).await?, passwords);
    Ok(outcome.map(|accepted| accepted.token).map_err(|failure| {
        Refusal(format!(
            "{failure}; the peer's login must match a user_<name> entry in the JAAS section of \
             quorum.auth.server.saslLoginContext"
        ))
    }))
}

/// Returns the peer's principal.
async fn check_ticket(
    stream: &mut PeerStream,
    mut progress: Result<Progress, Refusal>,
) -> io::Result<Result<String, Refusal>> {
    loop {
        let (context, token) = match progress {
            Ok(Progress::Continue(context, token)) => (context, token),
            Ok(Progress::Done(principal)) => return Ok(Ok(principal)),
            Err(reason) => return Ok(Err(reason)),
        };
        send(stream, IN_PROGRESS, &token).await?;
        let response = receive(stream, IN_PROGRESS).await?;
        progress = context.step(&response).map_err(|it| Refusal(it.to_string()));
    }
}

async fn send(stream: &mut PeerStream, status: i32, token: &[u8]) -> io::Result<()> {
    let packet = QuorumAuthPacket { magic: QUORUM_AUTH_MAGIC, status, token: Some(token) };
    send_now(stream, &packet.to_bytes()).await
}

/// Reads exactly one packet, which must have the `expected` status, and returns its token.
async fn receive(stream: &mut PeerStream, expected: i32) -> io::Result<Vec<u8>> {
    if stream.read_i64().await? != QUORUM_AUTH_MAGIC {
        return Err(io::Error::other("the peer sent something other than a SASL packet"));
    }
    receive_after_magic(stream, expected).await
}

async fn receive_after_magic(stream: &mut PeerStream, expected: i32) -> io::Result<Vec<u8>> {
    let (status, length) = (stream.read_i32().await?, stream.read_i32().await?);
    match status {
        _ if status == expected => {}
        ERROR => {
            let reason = "the peer rejected the user or the password, or the ticket";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        _ => return Err(io::Error::other(format!("expected status {expected}, got {status}"))),
    }
    // A null token has the length -1.
    let length = usize::try_from(length).unwrap_or(0);
    if length > TOKEN_BYTES_MAX {
        let reason = format!("a token has {length} bytes, but the limit is {TOKEN_BYTES_MAX}");
        return Err(io::Error::other(reason));
    }
    let mut token = vec![0; length];
    stream.read_exact(&mut token).await?;
    Ok(token)
}

/// Returns random bytes for a nonce.
pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = tls::ring_provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| io::Error::other("failed to get random bytes from the operating system"))?;
    Ok(bytes)
}
