//! The settings of the AdminServer, which serves Apache ZooKeeper's commands over HTTP.

use membership::HostPort;

use super::error::Error;
use super::keys;
use super::settings::Settings;

/// The keys with which a user restricts the AdminServer to TLS clients.
const TLS_KEYS: [&str; 2] = ["admin.forceHttps", "admin.needClientAuth"];

/// The settings of an enabled AdminServer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminServer {
    /// `admin.serverAddress` and `admin.serverPort`. Port 0 means any free port.
    pub address: HostPort,
    /// `admin.commandURL`, with a leading slash and without a trailing one. It is empty for `/`.
    pub command_url: String,
    /// `admin.idleTimeout`: how long a connection may be idle.
    pub idle_timeout_ms: u64,
    /// `admin.snapshot.enabled`: whether the `snapshot` command is enabled.
    pub snapshot_enabled: bool,
    /// Whether `admin.snapshot.enabled` is set. By default, only the superuser may run the command.
    pub snapshot_is_set: bool,
    /// `admin.restore.enabled`: whether the `restore` command is enabled.
    pub restore_enabled: bool,
    /// Whether `admin.restore.enabled` is set. By default, only the superuser may run the command.
    pub restore_is_set: bool,
    /// `admin.rateLimiterIntervalInMS`: the minimum time between two runs of either command.
    pub rate_limit_interval_ms: u64,
}

impl AdminServer {
    /// Returns the settings, or `None` if the AdminServer is disabled.
    pub(super) fn interpret(
        settings: &Settings,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Error> {
        if !settings.flag(&keys::ADMIN_ENABLED)? {
            return Ok(None);
        }
        let tls = settings.iter().find(|(key, setting)| {
            TLS_KEYS.contains(&key.strip_prefix("zookeeper.").unwrap_or(key))
                && setting.value.eq_ignore_ascii_case("true")
        });
        if let Some((key, setting)) = tls {
            let location = &setting.location;
            warnings.push(format!("{location}: the AdminServer is disabled: {key} requires TLS"));
            return Ok(None);
        }
        let host = settings.host(&keys::ADMIN_HOST, warnings);
        let url = settings.get(&keys::ADMIN_COMMAND_URL).map_or("commands", |it| &it.value);
        let segments = url.split('/').filter(|segment| !segment.is_empty());
        Ok(Some(Self {
            address: HostPort { host, port: settings.number(&keys::ADMIN_PORT)? as u16 },
            command_url: segments.flat_map(|segment| ["/", segment]).collect(),
            idle_timeout_ms: settings.number(&keys::ADMIN_IDLE_TIMEOUT)?,
            snapshot_enabled: settings.flag(&keys::ADMIN_SNAPSHOT)?,
            snapshot_is_set: settings.get(&keys::ADMIN_SNAPSHOT).is_some(),
            restore_enabled: settings.flag(&keys::ADMIN_RESTORE)?,
            restore_is_set: settings.get(&keys::ADMIN_RESTORE).is_some(),
            rate_limit_interval_ms: settings.number(&keys::ADMIN_RATE_LIMIT)?,
        }))
    }
}
