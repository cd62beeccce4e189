//! Interprets the times of transactions, any of which may come from a wrong clock.
//!
//! A transaction has the leader's time. Two things can contradict it: the times of its neighbors,
//! and the times of the log segments, which the archiver's clock limits.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use zab::Zxid;

use super::reader::Reader;
use crate::catalog::Range;
use crate::error::Result;
use crate::source::transaction_time_ms;
use crate::time::{CLOCK_SKEW_MS, CLOCK_STEP_MS};

/// Returns the times that the transactions of a range's segment can have if all clocks are right.
pub(super) fn plausible_times(range: &Range<'_>, index: usize) -> RangeInclusive<i64> {
    let previous = index.checked_sub(1).map(|index| range.segments[index].complete_until_ms);
    // The previous time may be ahead by the skew, and the leader's clock behind by as much.
    let earliest_ms = previous.unwrap_or(range.from.time_ms) - 2 * CLOCK_SKEW_MS;
    earliest_ms..=range.segments[index].complete_until_ms
}

/// Returns the lowest and the highest zxid that may have been the last one at `time_ms`.
///
/// It reads the log to the end of the range, because any later transaction may show that the clock
/// went back. `on_start` gets the bytes to read, and `progress` those that are read.
pub(super) fn locate(
    reader: &Reader,
    range: &Range<'_>,
    time_ms: i64,
    on_start: &dyn Fn(u64),
    progress: &dyn Fn(u64),
) -> Result<RangeInclusive<Zxid>> {
    let search_from = |start: usize| -> Result<Search> {
        let segments = Vec::from_iter(range.segments[start..].iter().copied().cloned());
        on_start(segments.iter().map(|it| it.object.bytes).sum());
        let mut search = Search::new(time_ms, range.from.zxid);
        for ((segment, transactions), index) in reader.segments(&segments).zip(start..) {
            let plausible = plausible_times(range, index);
            for (zxid, payload) in transactions? {
                if zxid > range.from.zxid {
                    search.push(zxid, transaction_time_ms(&payload), &plausible);
                }
            }
            progress(segment.object.bytes);
        }
        Ok(search)
    };
    let earlier = range.segments.iter().take_while(|it| it.complete_until_ms <= time_ms).count();
    let mut search = search_from(earlier.saturating_sub(1))?;
    if earlier > 1 && search.certain == range.from.zxid {
        search = search_from(0)?;
    }
    Ok(search.certain..=search.possible)
}

/// Reads transactions in order, and finds the last one before a time.
struct Search {
    time_ms: i64,
    /// The last transaction that certainly came before the time.
    certain: Zxid,
    /// The last transaction that may have come before the time.
    possible: Zxid,
    /// The highest plausible time of the transactions up to `certain`.
    highest_ms: Option<i64>,
    later: Option<Later>,
}

/// The transactions with plausible times after the requested one.
struct Later {
    /// The step forward that led to the first of them.
    first_step_ms: i64,
    /// The largest step forward between two of them.
    largest_step_ms: i64,
    /// The last of them, and its time.
    last: (Zxid, i64),
}

impl Search {
    const fn new(time_ms: i64, start: Zxid) -> Self {
        Self { time_ms, certain: start, possible: start, highest_ms: None, later: None }
    }

    fn push(&mut self, zxid: Zxid, time_ms: i64, plausible: &RangeInclusive<i64>) {
        let (earliest_ms, is_ahead) = (*plausible.start(), time_ms > *plausible.end());
        if time_ms <= self.time_ms {
            self.possible = zxid;
            let has_gone_back = self.highest_ms > Some(time_ms + CLOCK_STEP_MS);
            if self.later.is_none() && time_ms >= earliest_ms && !has_gone_back {
                self.certain = zxid;
                self.highest_ms = self.highest_ms.max((!is_ahead).then_some(time_ms));
            }
        } else if is_ahead {
            if self.later.is_none() && earliest_ms <= self.time_ms {
                self.possible = zxid;
            }
        } else if let Some(later) = &mut self.later {
            // A step back may undo the step forward that passed over the requested time.
            let back_ms = later.last.1 - time_ms;
            if back_ms > later.largest_step_ms.max(CLOCK_STEP_MS)
                && back_ms <= later.first_step_ms + CLOCK_STEP_MS
            {
                self.possible = self.possible.max(later.last.0);
            }
            later.largest_step_ms = later.largest_step_ms.max(-back_ms);
            later.last = (zxid, time_ms);
        } else {
            let first_step_ms = time_ms - self.highest_ms.unwrap_or(earliest_ms);
            self.later = Some(Later { first_step_ms, largest_step_ms: 0, last: (zxid, time_ms) });
        }
    }
}

/// Measures how long ago transactions happened, without the jumps of a wrong clock. It gets the
/// segments from the newest to the oldest.
#[derive(Default)]
pub(super) struct Ages {
    age_ms: i64,
    /// The lowest time of the later transactions.
    lowest_ms: Option<i64>,
    /// The time of the next transaction, and whether it is ahead of the others or behind them.
    next: Option<(i64, Ordering)>,
}

impl Ages {
    /// Returns the age of each transaction of a segment. `times` and the result are oldest first.
    pub(super) fn of(&mut self, times: &[i64], plausible: &RangeInclusive<i64>) -> Vec<i64> {
        let floors = times.iter().scan(*plausible.start(), |floor_ms, time_ms| {
            if plausible.contains(time_ms) {
                *floor_ms = (time_ms - CLOCK_STEP_MS).max(*floor_ms);
            }
            Some(*floor_ms)
        });
        let mut ages = Vec::from_iter(floors);
        for (&time_ms, slot) in times.iter().zip(&mut ages).rev() {
            let lowest_ms = self.lowest_ms.map_or(time_ms, |lowest_ms| lowest_ms.min(time_ms));
            let is_ahead = time_ms > *plausible.end() || time_ms > lowest_ms + CLOCK_STEP_MS;
            let offset = if is_ahead { Ordering::Greater } else { time_ms.min(*slot).cmp(slot) };
            if let Some((next_ms, _)) = self.next.filter(|next| next.1 == offset) {
                self.age_ms += (next_ms - time_ms).max(0);
            }
            (self.lowest_ms, self.next) = (Some(lowest_ms), Some((time_ms, offset)));
            *slot = self.age_ms;
        }
        ages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches one segment with the zxids from 1. All times are in minutes.
    fn candidates(times: &[i64], until: i64, time: i64) -> (i64, i64) {
        let mut search = Search::new(time * 60_000, Zxid(0));
        for (zxid, minute) in (1..).zip(times) {
            search.push(Zxid(zxid), minute * 60_000, &(0..=until * 60_000));
        }
        (search.certain.0, search.possible.0)
    }

    #[test]
    fn time_is_exact_unless_a_wrong_clock_can_change_the_result() {
        for (times, until, time, expected) in [
            (&[10, 20, 30][..], 30, 25, (2, 2)),
            // The archiver's clock shows that the leader's was ahead.
            (&[10, 80, 30, 40], 50, 45, (4, 4)),
            (&[10, 80, 30, 40], 50, 25, (1, 2)),
            (&[10, 80], 50, 25, (1, 2)),
            (&[10, 15, 80, 30], 50, 12, (1, 1)),
            // Both clocks were ahead, for one write or for longer than their error.
            (&[10, 80, 30, 40], 80, 45, (1, 4)),
            (&[10, 80, 30, 40], 80, 25, (1, 2)),
            (&[10, 15, 80, 30], 80, 12, (1, 1)),
            (&[10, 80, 110, 140, 170, 120], 170, 25, (1, 5)),
            // The leader's clock was behind.
            (&[70, 20, 90], 90, 75, (1, 2)),
            (&[70, 75, 20, 90], 90, 72, (1, 3)),
            (&[70, 20, 90, 99], 99, 95, (3, 3)),
            (&[-50, -40, 30], 30, 15, (0, 2)),
        ] {
            assert_eq!(candidates(times, until, time), expected, "{times:?} at {time}");
        }
    }

    #[test]
    fn age_leaves_out_the_jumps_of_a_clock() {
        let oldest = |seconds: &[i64], until: i64| {
            let times = Vec::from_iter(seconds.iter().map(|second| second * 1000));
            Ages::default().of(&times, &(0..=until * 1000))[0] / 1000
        };
        assert_eq!(oldest(&[100, 101, 160], 160), 60);
        assert_eq!(oldest(&[100, 101, 3702, 3703], 110), 2);
        assert_eq!(oldest(&[100, 101, 3702, 103], 3702), 1);
        assert_eq!(oldest(&[100, 101, 2, 103], 103), 1);
        assert_eq!(oldest(&[-3500, -3499, 102, 103], 103), 2);
    }
}
