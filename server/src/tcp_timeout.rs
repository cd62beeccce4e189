//! Limits how long the other end of a TCP connection may leave data unacknowledged.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;

/// Sets `TCP_USER_TIMEOUT`. `None` restores the kernel's default.
#[cfg(target_os = "linux")]
pub(crate) fn limit_unacknowledged(stream: &TcpStream, limit: Option<Duration>) -> io::Result<()> {
    socket2::SockRef::from(stream).set_tcp_user_timeout(limit)
}

/// Does nothing, because only Linux has `TCP_USER_TIMEOUT`. The kernel's own limit on
/// retransmissions applies.
#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_unacknowledged(_: &TcpStream, _: Option<Duration>) -> io::Result<()> {
    Ok(())
}
