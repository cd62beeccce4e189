//! Draws the optional features that all servers of a run have, such as quotas and local sessions.

use replica::{Features, LocalSessions, PasswordConfig, PasswordState, ReaperConfig, SessionKey};
use testkit::Random;

use crate::injected_bugs::InjectedBug;

/// The default of `zab.holdConnectionsMs`.
pub(crate) const HOLD_MS: u64 = 3_000;

/// A bound on the unsynced transactions that no run reaches.
pub(crate) const UNSYNCED_BYTES_MAX: usize = 48 << 20;

/// Draws each feature independently. The reaper is the most frequent, because production always
/// runs it.
pub(crate) fn draw(random: &mut Random) -> Features {
    let reaper = ReaperConfig {
        check_interval_ms: random.pick(&[20, 300, 2_000]),
        deletions_per_minute_max: random.pick(&[600, 10_000, 1_000_000]),
        never_used_ms_max: random.pick(&[0, 0, 500]),
    };
    Features {
        reaper: (!random.one_in(4)).then_some(reaper),
        extended_types: random.one_in(2),
        enforce_quota: random.one_in(3),
        tree_bytes_max: None,
        local_sessions: match random.below(10) {
            0 => LocalSessions::Enabled,
            1 | 2 => LocalSessions::Upgradable,
            _ => LocalSessions::Disabled,
        },
        read_only_mode: random.one_in(3),
        audit: random.one_in(4),
        snapshot_on_leading: random.one_in(2),
        hold_ms: random.pick(&[0, 400, HOLD_MS, HOLD_MS]),
        unsynced_bytes_max: random.pick(&[600, 8_000, UNSYNCED_BYTES_MAX]),
        passwords: Some(secret_passwords()),
        keeper: random.one_in(3).then(tree::keeper::KeeperInfo::default),
        ..Features::default()
    }
}

/// Returns the settings of secret passwords. Each start of a server replaces the key and the state.
fn secret_passwords() -> PasswordConfig {
    let (new_key, saved) = (SessionKey::new([0; SessionKey::SIZE]), PasswordState::default());
    PasswordConfig { needs_derived: false, new_key, saved }
}

/// Returns the features of a run with an injected bug: only those that the bug needs. Otherwise a
/// check of another feature could fail before the checks that the bug lists.
pub(crate) fn needed_by(injected_bug: InjectedBug) -> Features {
    let reaper = Some(ReaperConfig {
        check_interval_ms: 300,
        deletions_per_minute_max: 10_000,
        never_used_ms_max: 0,
    });
    let none = Features { unsynced_bytes_max: UNSYNCED_BYTES_MAX, ..Features::default() };
    match injected_bug {
        // The leader's tree must wait for its disk, as it does at the bound.
        InjectedBug::SessionUnknownUntilDurable => Features { unsynced_bytes_max: 0, ..none },
        InjectedBug::UnusedContainerReaped => Features { reaper, ..none },
        InjectedBug::ReaperStopped => Features { reaper, extended_types: true, ..none },
        InjectedBug::QuotaNotEnforced => Features { enforce_quota: true, ..none },
        InjectedBug::SessionNotUpgraded => {
            Features { local_sessions: LocalSessions::Upgradable, ..none }
        }
        InjectedBug::ReadOnlyForEveryone => Features { read_only_mode: true, ..none },
        InjectedBug::AuditLogEmpty => Features { audit: true, ..none },
        InjectedBug::PasswordsDerived | InjectedBug::SessionKeyForgotten => {
            Features { passwords: Some(secret_passwords()), ..none }
        }
        InjectedBug::CommittedWriteSentAgain
        | InjectedBug::HeldWritesReordered
        | InjectedBug::MissedEventsLost
        | InjectedBug::AnswersWithoutLeader
        | InjectedBug::HeldWithoutBound
        | InjectedBug::WriteRepeatedAfterCrash
        | InjectedBug::EventMissedAfterCrash => Features { hold_ms: HOLD_MS, ..none },
        _ => none,
    }
}

/// Returns the features that the servers really have, while the checks expect `features`.
pub(crate) fn altered(mut features: Features, injected_bug: Option<InjectedBug>) -> Features {
    match injected_bug {
        Some(InjectedBug::UnusedContainerReaped) => {
            features.reaper = features.reaper.map(|it| ReaperConfig { never_used_ms_max: 1, ..it });
        }
        Some(InjectedBug::ReaperStopped) => features.reaper = None,
        Some(InjectedBug::QuotaNotEnforced) => features.enforce_quota = false,
        Some(InjectedBug::SessionNotUpgraded) => features.local_sessions = LocalSessions::Enabled,
        Some(InjectedBug::AuditLogEmpty) => features.audit = false,
        Some(InjectedBug::PasswordsDerived) => features.passwords = None,
        _ => {}
    }
    features
}
