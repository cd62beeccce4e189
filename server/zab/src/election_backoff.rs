//! Election backoff for a server that wins elections but cannot lead.
//!
//! A server may have the best vote and yet be unable to lead, because its disk is slow or most
//! peers cannot reach it. It is elected, no follower finishes synchronizing, and it is elected
//! again. Apache ZooKeeper does not handle this case.
//!
//! Here, **a server that was elected and failed to establish leadership within `initLimit` backs
//! off**. The first backoff lasts `initLimit`, and each further one lasts twice as long. During the
//! backoff the server *abstains*: its vote does not count, as if it were down, and it follows the
//! leader that the others elect.
//!
//! Abstaining is as safe as being down, because no vote goes to a server with less history. The
//! backoff expires, because the ensemble may need this server. A server does not back off if the
//! other election participants were not a quorum without it, since it is then certainly needed.
//!
//! In two cases the server only *declines leadership*. It then still votes, for candidates with at
//! least as much history as its own:
//! - It has abstained twice and no other server became leader. The others may need its vote, and
//!   two servers that abstain alternately could block each other forever.
//! - It knows of an uncommitted reconfiguration. It then needs more votes than a server that does
//!   not know of the change. So does the next candidate, which may need this server's vote.

use crate::zxid::Millis;

/// The maximum duration of a backoff, unless `initLimit` is longer.
const BACKOFF_MS_MAX: u64 = 60_000;

/// The state of the election backoff. It is reset when the server starts to lead or follow.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ElectionBackoff {
    until: Option<Millis>,
    /// The duration of the latest backoff.
    duration_ms: u64,
    /// The number of backoffs since this server last led or followed.
    count: u32,
}

/// The number of backoffs in which the server abstains. In later ones it only declines leadership.
const ABSTENTIONS_MAX: u32 = 2;

impl ElectionBackoff {
    /// Starts a backoff and returns its duration in milliseconds.
    pub(crate) fn begin(&mut self, now: Millis, init_limit_ms: u64) -> u64 {
        let longest = BACKOFF_MS_MAX.max(init_limit_ms);
        self.duration_ms = (2 * self.duration_ms).clamp(init_limit_ms, longest);
        self.until = Some(now.plus(self.duration_ms));
        self.count += 1;
        self.duration_ms
    }

    /// Whether the other servers have failed to elect a leader without this server's vote
    /// `ABSTENTIONS_MAX` times.
    pub(crate) fn vote_may_be_needed(&self) -> bool {
        self.count > ABSTENTIONS_MAX
    }

    /// Returns the end of the current backoff, if there is one.
    pub(crate) fn until(&self) -> Option<Millis> {
        self.until
    }

    /// Ends the current backoff. The next one will be longer.
    pub(crate) fn end(&mut self) {
        self.until = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        let mut backoff = ElectionBackoff::default();
        let durations = [(); 5].map(|()| backoff.begin(Millis(0), 10_000));
        assert_eq!(durations, [10_000, 20_000, 40_000, 60_000, 60_000]);
        assert_eq!(ElectionBackoff::default().begin(Millis(0), 90_000), 90_000);
    }
}
