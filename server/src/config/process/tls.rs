//! The settings that decide which ports use TLS, and with which certificates.
//!
//! The `ssl.` keys are checked only if a port uses them, because earlier releases ignored them.

use membership::HostPort;
use tls::{ClientAuth, Password, Prefix, Store};

use crate::config::error::Error;
use crate::config::keys::key::Key;
use crate::config::keys::security_keys as keys;
use crate::config::settings::Settings;

/// Whether a port uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// The port accepts only plaintext.
    Off,
    /// The port accepts both.
    Optional,
    /// The port accepts only TLS.
    Required,
}

/// The TLS settings. Each field names its key, which `zab-server --keys` describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The `ssl.` keys, if a port uses them.
    pub client: Option<tls::Settings>,
    /// The `ssl.quorum.` keys, if a port uses them.
    pub quorum: Option<tls::Settings>,
    /// `secureClientPort` and `secureClientPortAddress`. If the port equals the client port, that
    /// port accepts only TLS.
    pub secure_client: Option<HostPort>,
    /// `client.portUnification`: whether the client port accepts TLS too.
    pub client_port_unification: bool,
    /// `sslQuorum`: whether connections between servers use TLS.
    pub ssl_quorum: bool,
    /// `portUnification`: whether the peer ports accept both TLS and plaintext.
    pub quorum_port_unification: bool,
    /// `zab.unlistedObserverHosts`: the certificate names of observers that are not members.
    pub unlisted_observer_hosts: Vec<String>,
    /// `zab.httpTls`: whether the metrics port uses TLS.
    pub http: TlsMode,
}

/// The keys below one prefix.
struct PrefixKeys {
    prefix: Prefix,
    /// The location, type, password and password file.
    key_store: [&'static Key; 4],
    trust_store: [&'static Key; 4],
    client_auth: &'static Key,
    hostname_verification: &'static Key,
    client_hostname_verification: &'static Key,
    protocols: &'static Key,
    cipher_suites: &'static Key,
}

static CLIENT: PrefixKeys = PrefixKeys {
    prefix: Prefix::Client,
    key_store: [
        &keys::CLIENT_KEY_STORE,
        &keys::CLIENT_KEY_STORE_TYPE,
        &keys::CLIENT_KEY_STORE_PASSWORD,
        &keys::CLIENT_KEY_STORE_PASSWORD_PATH,
    ],
    trust_store: [
        &keys::CLIENT_TRUST_STORE,
        &keys::CLIENT_TRUST_STORE_TYPE,
        &keys::CLIENT_TRUST_STORE_PASSWORD,
        &keys::CLIENT_TRUST_STORE_PASSWORD_PATH,
    ],
    client_auth: &keys::CLIENT_CLIENT_AUTH,
    hostname_verification: &keys::CLIENT_HOSTNAME_VERIFICATION,
    client_hostname_verification: &keys::CLIENT_CLIENT_HOSTNAME_VERIFICATION,
    protocols: &keys::CLIENT_PROTOCOLS,
    cipher_suites: &keys::CLIENT_CIPHER_SUITES,
};

static QUORUM: PrefixKeys = PrefixKeys {
    prefix: Prefix::Quorum,
    key_store: [
        &keys::QUORUM_KEY_STORE,
        &keys::QUORUM_KEY_STORE_TYPE,
        &keys::QUORUM_KEY_STORE_PASSWORD,
        &keys::QUORUM_KEY_STORE_PASSWORD_PATH,
    ],
    trust_store: [
        &keys::QUORUM_TRUST_STORE,
        &keys::QUORUM_TRUST_STORE_TYPE,
        &keys::QUORUM_TRUST_STORE_PASSWORD,
        &keys::QUORUM_TRUST_STORE_PASSWORD_PATH,
    ],
    client_auth: &keys::QUORUM_CLIENT_AUTH,
    hostname_verification: &keys::QUORUM_HOSTNAME_VERIFICATION,
    client_hostname_verification: &keys::QUORUM_CLIENT_HOSTNAME_VERIFICATION,
    protocols: &keys::QUORUM_PROTOCOLS,
    cipher_suites: &keys::QUORUM_CIPHER_SUITES,
};

/// The keys below either prefix that ask for a check that the server cannot make. Each has its
/// harmless value and an explanation.
const REFUSED: [(&str, &str, &str); 4] = [
    ("authProvider", "x509", "only the x509 provider is supported"),
    ("context.supplier.class", "", "Java classes cannot be loaded"),
    ("crl", "false", "revocation lists are not supported, so use short-lived certificates"),
    ("ocsp", "false", "OCSP is not supported, so use short-lived certificates"),
];

impl TlsConfig {
    /// Builds the settings. `admin` is the mode of the AdminServer, if it runs.
    pub(crate) fn interpret(
        settings: &Settings,
        admin: Option<TlsMode>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let secure_client = secure_client(settings, warnings)?;
        let client_port_unification = settings.flag(&keys::CLIENT_PORT_UNIFICATION)?;
        let ssl_quorum = settings.flag(&keys::SSL_QUORUM)?;
        let quorum_port_unification = settings.flag(&keys::PORT_UNIFICATION)?;
        let http = http_mode(settings)?;
        let has_quorum_store = settings.non_empty(&keys::QUORUM_KEY_STORE).is_some();
        let client_users = [
            (&keys::SECURE_CLIENT_PORT, secure_client.is_some()),
            (&keys::CLIENT_PORT_UNIFICATION, client_port_unification),
            (&keys::HTTP_TLS, http != TlsMode::Off && !has_quorum_store),
        ];
        let quorum_users = [
            (&keys::SSL_QUORUM, ssl_quorum),
            (&keys::PORT_UNIFICATION, quorum_port_unification),
            (&keys::HTTP_TLS, http != TlsMode::Off && has_quorum_store),
            (&keys::ADMIN_FORCE_HTTPS, admin == Some(TlsMode::Required)),
            (&keys::ADMIN_PORT_UNIFICATION, admin == Some(TlsMode::Optional)),
        ];
        let config = Self {
            client: CLIENT.interpret(settings, &client_users, warnings)?,
            quorum: QUORUM.interpret(settings, &quorum_users, warnings)?,
            secure_client,
            client_port_unification,
            ssl_quorum,
            quorum_port_unification,
            unlisted_observer_hosts: settings.list(&keys::UNLISTED_OBSERVER_HOSTS),
            http,
        };
        if !settings.flag(&keys::IGNORE_NEWER_TLS)? {
            config.refuse_newer_keys(settings)?;
        }
        Ok(config)
    }

    /// Refuses the keys with which releases of Apache ZooKeeper after 3.9 restrict an open port.
    fn refuse_newer_keys(&self, settings: &Settings) -> Result<(), Error> {
        let (client, quorum) = (self.client.is_some(), self.quorum.is_some());
        let http = settings.number(&crate::config::keys::HTTP_PORT)? != 0;
        for (prefix, is_open, replacement) in [
            ("ssl.server.", client, "ssl.trustStore.location and ssl.keyStore.location"),
            ("ssl.quorum.server.", quorum, "ssl.quorum.trustStore.location"),
            ("ssl.quorum.client.", quorum, "ssl.quorum.keyStore.location"),
            (
                "metricsProvider.httpsPort",
                http,
                "metricsProvider.httpPort and zab.httpTls=required",
            ),
        ] {
            let mut given = settings.with_prefix(prefix).filter(|_| is_open);
            if let Some((key, setting)) = given.find(|it| !["", "-1"].contains(&&*it.1.value)) {
                let problem = format!(
                    "this key restricts access, and zab-server does not have it. Replace it with \
                     {replacement}, or set {}=true to start without the restriction",
                    keys::IGNORE_NEWER_TLS.name
                );
                return Err(setting.error(key, &problem));
            }
        }
        Ok(())
    }
}

impl PrefixKeys {
    /// Returns `None` unless one of `users`, the keys that can turn on these settings, is on.
    fn interpret(
        &self,
        settings: &Settings,
        users: &[(&Key, bool)],
        warnings: &mut Vec<String>,
    ) -> Result<Option<tls::Settings>, Error> {
        let location = self.key_store[0];
        let Some((user, _)) = users.iter().find(|(_, is_on)| *is_on) else {
            warnings.extend(settings.non_empty(location).map(|setting| {
                let (at, key, user) = (&setting.location, location.name, users[0].0.name);
                format!("{at}: {key} has no effect: no port uses it. Set {user} to turn on TLS")
            }));
            return Ok(None);
        };
        let Some(key_store) = store(settings, self.key_store) else {
            let expected = format!("{}, because {} is set", location.expected(), user.name);
            return Err(settings.missing(location.name, &expected));
        };
        self.refuse_missing_checks(settings)?;
        let client_auth = match settings.non_empty(self.client_auth) {
            Some(it) => it.value.parse().map_err(|_| it.unexpected(self.client_auth))?,
            None => ClientAuth::Need,
        };
        let hostname_verification = settings.flag(self.hostname_verification)?;
        Ok(Some(tls::Settings {
            prefix: self.prefix,
            key_store: Some(key_store),
            trust_store: store(settings, self.trust_store),
            client_auth,
            hostname_verification,
            client_hostname_verification: hostname_verification
                && settings.flag(self.client_hostname_verification)?,
            protocols: settings.list(self.protocols),
            cipher_suites: settings.list(self.cipher_suites),
        }))
    }

    fn refuse_missing_checks(&self, settings: &Settings) -> Result<(), Error> {
        let prefix = self.prefix.as_str();
        for (key, setting) in settings.with_prefix(prefix) {
            let refused = REFUSED.iter().find(|(name, ..)| *name == &key[prefix.len()..]);
            if let Some((_, harmless, explanation)) = refused
                && !setting.value.is_empty()
                && !setting.value.eq_ignore_ascii_case(harmless)
            {
                return Err(setting.error(key, &format!("{explanation}; remove the line")));
            }
        }
        Ok(())
    }
}

fn store(settings: &Settings, [location, kind, password, file]: [&Key; 4]) -> Option<Store> {
    let value = |key: &Key| settings.non_empty(key).map(|it| it.value.as_str());
    let from_file = value(file).map(|path| Password::File(path.into()));
    Some(Store {
        path: value(location)?.into(),
        kind: value(kind).map(str::to_owned),
        password: from_file.or_else(|| value(password).map(Password::text)),
        private_key: None,
    })
}

fn secure_client(
    settings: &Settings,
    warnings: &mut Vec<String>,
) -> Result<Option<HostPort>, Error> {
    let address = &keys::SECURE_CLIENT_PORT_ADDRESS;
    match (settings.number_given(&keys::SECURE_CLIENT_PORT)?, settings.get(address)) {
        (None, None) => Ok(None),
        (None, Some(setting)) => Err(setting.error(address.name, "requires secureClientPort")),
        (Some(port), _) => {
            Ok(Some(HostPort { host: settings.host(address, warnings), port: port as u16 }))
        }
    }
}

fn http_mode(settings: &Settings) -> Result<TlsMode, Error> {
    let Some(setting) = settings.non_empty(&keys::HTTP_TLS) else { return Ok(TlsMode::Off) };
    match setting.value.to_ascii_lowercase().as_str() {
        "off" => Ok(TlsMode::Off),
        "optional" => Ok(TlsMode::Optional),
        "required" => Ok(TlsMode::Required),
        _ => Err(setting.unexpected(&keys::HTTP_TLS)),
    }
}
