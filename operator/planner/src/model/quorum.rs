//! Arithmetic for majorities and zones.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A server id from 1 to 255, unique within its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerId(pub u8);

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Returns the size of a majority of `voters`.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the largest number of `voters` that a zone may have if a majority must survive its loss.
pub fn zone_max(voters: usize) -> usize {
    voters.saturating_sub(majority(voters))
}

/// Distributes `voters` evenly over `zones`. The first zones get the remainder, one each.
pub fn spread(voters: usize, zones: usize) -> Vec<usize> {
    (0..zones).map(|zone| voters / zones + usize::from(zone < voters % zones)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_max_is_the_largest_zone_whose_loss_leaves_a_majority() {
        for voters in 1..=11 {
            assert!(voters - zone_max(voters) >= majority(voters));
            assert!(voters - (zone_max(voters) + 1) < majority(voters));
        }
    }

    #[test]
    fn zone_max_of_an_odd_count_is_half_rounded_down() {
        for voters in (1..=11).step_by(2) {
            assert_eq!(zone_max(voters), (voters - 1) / 2);
            assert_eq!(zone_max(voters), voters.div_ceil(2) - 1);
        }
    }

    #[test]
    fn spread_keeps_the_total_and_differs_by_at_most_one() {
        for voters in 1..=11 {
            for zones in 1..=voters {
                let spread = spread(voters, zones);
                assert_eq!(spread.iter().sum::<usize>(), voters);
                assert!(spread.iter().max().unwrap() - spread.iter().min().unwrap() <= 1);
            }
        }
    }
}
