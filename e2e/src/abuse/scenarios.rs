//! All abuse scenarios. Variants of one scenario share a file.

mod auth_expansion;
mod big_end;
mod big_read;
mod big_writes;
mod costly_reads;
mod costly_writes;
mod crowds;
mod deaf_watchers;
mod deep_paths;
mod full_multis;
mod half_frames;
mod half_pages;
mod hopping_session;
mod long_answers;
mod long_identities;
mod long_lists;
mod long_names;
mod long_watches;
mod lost_ephemerals;
mod many_ephemerals;
mod million_children;
mod short_sessions;
mod slow_readers;
mod subtree_counts;
mod syncs;
mod vain_multis;
mod waiting_reads;
mod watch_storm;
mod watched_end;
mod watches_again;
mod wide_acls;
mod words;

use super::scenario::Scenario;

/// All scenarios, in the order in which they run.
pub const SCENARIOS: &[Scenario] = &[
    big_writes::SCENARIO,
    big_writes::CROWD,
    big_end::SCENARIO,
    big_read::SCENARIO,
    deaf_watchers::SCENARIO,
    deaf_watchers::CROWD,
    wide_acls::SCENARIO,
    subtree_counts::SCENARIO,
    long_identities::SCENARIO,
    auth_expansion::SCENARIO,
    long_watches::SCENARIO,
    slow_readers::SCENARIO,
    long_answers::SCENARIO,
    waiting_reads::UNREAD,
    waiting_reads::SCENARIO,
    waiting_reads::ROWS,
    costly_reads::SCENARIO,
    costly_writes::SCENARIO,
    long_names::SCENARIO,
    million_children::SCENARIO,
    many_ephemerals::SCENARIO,
    lost_ephemerals::SCENARIO,
    syncs::SCENARIO,
    hopping_session::SCENARIO,
    short_sessions::SCENARIO,
    half_frames::SCENARIO,
    crowds::SCENARIO,
    words::SCENARIO,
    half_pages::SCENARIO,
    watch_storm::SCENARIO,
    long_lists::SCENARIO,
    deep_paths::SCENARIO,
    vain_multis::SCENARIO,
    full_multis::SCENARIO,
    full_multis::WATCHED,
    watched_end::SCENARIO,
    watched_end::NESTED,
    watches_again::SCENARIO,
];
