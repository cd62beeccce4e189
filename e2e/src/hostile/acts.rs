//! All acts, a file for each.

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

use super::act::Act;

/// In the order in which they are shown.
pub const ACTS: &[Act] = &[
    big_writes::ACT,
    big_writes::CROWD,
    big_end::ACT,
    big_read::ACT,
    deaf_watchers::ACT,
    deaf_watchers::CROWD,
    wide_acls::ACT,
    subtree_counts::ACT,
    long_identities::ACT,
    auth_expansion::ACT,
    long_watches::ACT,
    slow_readers::ACT,
    long_answers::ACT,
    waiting_reads::UNREAD,
    waiting_reads::ACT,
    waiting_reads::ROWS,
    costly_reads::ACT,
    costly_writes::ACT,
    long_names::ACT,
    million_children::ACT,
    many_ephemerals::ACT,
    lost_ephemerals::ACT,
    syncs::ACT,
    hopping_session::ACT,
    short_sessions::ACT,
    half_frames::ACT,
    crowds::ACT,
    words::ACT,
    half_pages::ACT,
    watch_storm::ACT,
    long_lists::ACT,
    deep_paths::ACT,
    vain_multis::ACT,
    full_multis::ACT,
    full_multis::WATCHED,
    watched_end::ACT,
    watched_end::NESTED,
    watches_again::ACT,
];
