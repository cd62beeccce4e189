//! Translates the server's configuration into the replica's.

use replica::Mode;
use zab::{Configuration, Configurations, Ensemble, Membership, ServerId};

use crate::config::{Config, StartupMembers};
use crate::{limits, peers};

pub(crate) fn replica_config(
    config: &Config,
    id: ServerId,
    members: Option<StartupMembers>,
) -> replica::Config {
    let ensemble = &config.ensemble;
    let (configurations, mode) = match members {
        Some(members) => (members.configurations, Mode::Ensemble),
        // A standalone server runs the protocol as an ensemble of one.
        None => {
            let ensemble_of_one = Ensemble::new([(id, Membership::Voter)]);
            (Configurations::new(Configuration::fixed(ensemble_of_one)), Mode::Standalone)
        }
    };
    replica::Config {
        zab: config.zab_config(id, configurations),
        mode,
        reconfig: ensemble.reconfig,
        session_timeout_ms_min: ensemble.min_session_timeout_ms,
        session_timeout_ms_max: ensemble.max_session_timeout_ms,
        superuser: config.process.superuser.clone(),
        sessions_max: limits::SESSIONS_MAX,
        request_bytes_max: peers::packet_bytes_max(&config.process) / 2,
        chunk_operations: limits::CHUNK_OPERATIONS,
        proposed_bytes_max: limits::proposed_bytes_max(&config.process),
        snapshot_txns: u32::try_from(config.process.snap_count).unwrap_or(u32::MAX),
        snapshot_bytes: limits::snapshot_bytes(&config.process),
        snapshot_gap_ms_min: limits::SNAPSHOT_GAP_MS_MIN,
        features: replica::Features::default(),
    }
}
