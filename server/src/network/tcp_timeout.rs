//! Limits how long the other end of a TCP connection may leave data unacknowledged.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

/// Sets `TCP_USER_TIMEOUT`. `None` restores the kernel's default.
#[cfg(target_os = "linux")]
pub(crate) fn limit_unacknowledged(stream: &impl AsFd, limit: Option<Duration>) -> io::Result<()> {
    socket2::SockRef::from(stream).set_tcp_user_timeout(limit)
}

/// Does nothing, because only Linux has `TCP_USER_TIMEOUT`. The kernel's own limit on
/// retransmissions applies.
#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_unacknowledged(_: &impl AsFd, _: Option<Duration>) -> io::Result<()> {
    Ok(())
}
