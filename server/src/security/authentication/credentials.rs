//! Turns the JAAS file into credentials for clients and for peers.

use std::env;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use sasl::{
    Acceptor, Credentials, Initiator, Jaas, KerberosLogin, Keytab, KeytabError, Krb5Config, Login,
    NameMapping, Passwords, Section,
};
use tls::redact;

use super::files::Files;
use super::krb5;
use crate::config::{AuthConfig, HostPort, QuorumSasl};

/// The credentials of all sections.
#[derive(Debug, Default)]
pub(super) struct Loaded {
    /// `None` if the file has no section for clients.
    pub(super) clients: Option<Credentials>,
    pub(super) quorum: QuorumCredentials,
}

/// The port of a KDC whose address has none.
const KDC_PORT: u16 = 88;

/// The credentials of the quorum and election ports. They are empty unless quorum SASL is on.
#[derive(Debug, Default)]
pub(crate) struct QuorumCredentials {
    /// The users as which peers may connect.
    pub(crate) passwords: Passwords,
    /// The keys for the Kerberos tickets of peers.
    pub(crate) acceptor: Option<Acceptor>,
    /// The login with which this server connects, unless it has `kerberos`.
    pub(crate) login: Option<Login>,
    pub(crate) kerberos: Option<KerberosClient>,
}

/// What this server needs to get Kerberos tickets.
#[derive(Debug)]
pub(crate) struct KerberosClient {
    pub(crate) initiator: Initiator,
    /// There is at least one.
    pub(crate) kdcs: Vec<HostPort>,
}

pub(super) fn load(config: &AuthConfig, files: &mut Files) -> Result<Loaded> {
    let Some(path) = &config.jaas_file else {
        ensure!(
            !config.quorum.enabled,
            "quorum.auth.enableSasl needs a JAAS file; set java.security.auth.login.config"
        );
        return Ok(Loaded::default());
    };
    let properties = |name: &str| property(config, name);
    let expanded = path.to_str().and_then(|it| sasl::expand_properties(it, &properties));
    let path = expanded.as_ref().map_or(path.as_path(), Path::new);
    let mut load = || -> Result<Loaded> {
        let jaas = Jaas::parse(&String::from_utf8_lossy(&files.read(path)?))?;
        if let Some(warning) = jaas.warning() {
            tracing::warn!("the JAAS file {}, {warning}", redact::path(path));
        }
        let section = |name: &str| jaas.section(name, &properties);
        let krb5 = krb5::read(config, files);
        let clients = section(&config.server_context).map(|it| clients(it, config, &krb5, files));
        Ok(Loaded { clients: clients.transpose()?, quorum: quorum(config, section, &krb5, files)? })
    };
    load().with_context(|| format!("failed to load the JAAS file {}", redact::path(path)))
}

/// Returns a `-D` option, or one of the properties that a JVM defines by itself.
fn property(config: &AuthConfig, name: &str) -> Option<String> {
    match (config.jvm_properties.get(name), name) {
        (Some(value), _) => Some(value.expose().to_owned()),
        (None, "user.home") => env::var("HOME").ok(),
        (None, "user.name") => env::var("USER").ok(),
        (None, "user.dir") => Some(env::current_dir().ok()?.to_str()?.to_owned()),
        (None, "file.separator") => Some("/".to_owned()),
        (None, _) => None,
    }
}

fn clients(
    section: Section,
    config: &AuthConfig,
    krb5: &Krb5Config,
    files: &mut Files,
) -> Result<Credentials> {
    let mut passwords = section.passwords()?;
    // As in ZooKeeper, the key replaces the password of `super` but does not add the user.
    if let Some(password) = config.super_password.as_ref().filter(|_| passwords.contains("super")) {
        passwords.insert("super", password.expose());
    }
    let kerberos = acceptor(section, krb5, files)?;
    let service_realm =
        || Some(kerberos.as_ref()?.principals().first()?.rsplit_once('@')?.1.to_owned());
    let realm = property(config, "java.security.krb5.realm").or(krb5.default_of("default_realm"));
    let mut names = NameMapping::parse(&config.auth_to_local).context("security.auth_to_local")?;
    names.default_realm = realm.or_else(service_realm).unwrap_or_default();
    (names.remove_host, names.remove_realm) = (config.remove_host, config.remove_realm);
    Ok(Credentials { passwords, kerberos, names })
}

/// Returns the keys of a section's Kerberos logins, if it has any.
fn acceptor(section: Section, krb5: &Krb5Config, files: &mut Files) -> Result<Option<Acceptor>> {
    let (logins, mut acceptor) = (section.kerberos_logins()?, Acceptor::new(krb5.clock_skew()));
    for login in &logins {
        with_keytab(login, krb5, files, |keytab, principal| acceptor.add(keytab, principal))?;
    }
    Ok((!logins.is_empty()).then_some(acceptor))
}

/// Calls `load` with the keytab and the principal of `login`.
fn with_keytab<T>(
    login: &KerberosLogin,
    krb5: &Krb5Config,
    files: &mut Files,
    load: impl FnOnce(&Keytab, &str) -> Result<T, KeytabError>,
) -> Result<T> {
    let keytab = login.keytab.clone().or_else(|| krb5.default_of("default_keytab_name"));
    let (line, Some(principal), Some(path)) = (login.line, &login.principal, keytab) else {
        bail!(
            "line {}: a Kerberos login needs keyTab=\"PATH\" and \
             principal=\"zookeeper/HOST@REALM\"",
            login.line
        );
    };
    let path = Path::new(path.trim_start_matches("FILE:").trim_start_matches("file:"));
    let load = || anyhow::Ok(load(&Keytab::parse(&files.read(path)?)?, principal)?);
    load().with_context(|| format!("line {line}: failed to use the keytab {}", redact::path(path)))
}

fn quorum<'a>(
    config: &AuthConfig,
    section: impl Fn(&str) -> Option<Section<'a>>,
    krb5: &Krb5Config,
    files: &mut Files,
) -> Result<QuorumCredentials> {
    let QuorumSasl { server_context: server, learner_context: learner, .. } = &config.quorum;
    let mut loaded = QuorumCredentials::default();
    if !config.quorum.enabled {
        return Ok(loaded);
    }
    if let Some(section) = section(server) {
        (loaded.passwords, loaded.acceptor) =
            (section.passwords()?, acceptor(section, krb5, files)?);
    }
    if let Some(section) = section(learner) {
        loaded.login = section.login()?;
        if let Some(login) = section.kerberos_logins()?.first() {
            let initiator = with_keytab(login, krb5, files, Initiator::new)?;
            let kdcs = kdcs(config, krb5, initiator.realm())?;
            loaded.kerberos = Some(KerberosClient { initiator, kdcs });
        }
    }
    let missing = |key, name: &str, options| {
        anyhow!("{key} needs a section {name:?} with {options}, or with a Kerberos login")
    };
    if loaded.passwords.is_empty() && loaded.acceptor.is_none() {
        return Err(missing("quorum.auth.enableSasl", server, "user_NAME=\"PASSWORD\""));
    }
    if config.quorum.learner_requires && loaded.login.is_none() && loaded.kerberos.is_none() {
        return Err(missing("quorum.auth.learnerRequireSasl", learner, "username and password"));
    }
    Ok(loaded)
}

fn kdcs(config: &AuthConfig, krb5: &Krb5Config, realm: &str) -> Result<Vec<HostPort>> {
    let mut names: Vec<String> = Vec::new();
    // Java's property separates both the hosts and their ports with colons.
    for part in property(config, "java.security.krb5.kdc").iter().flat_map(|it| it.split(':')) {
        match names.last_mut().filter(|_| part.parse::<u16>().is_ok()) {
            Some(host) => host.extend([":", part]),
            None => names.push(part.to_owned()),
        }
    }
    names.extend(krb5.kdcs(realm));
    ensure!(
        !names.is_empty(),
        "krb5.conf names no KDC of the realm {realm}, and the server does not ask DNS for one; add \
         `kdc = HOST` for the realm to the section [realms]"
    );
    let address = |name: &String| {
        let split = name.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = split.unwrap_or((name, KDC_PORT));
        HostPort { host: host.trim_matches(['[', ']']).to_owned(), port }
    };
    Ok(names.iter().map(address).collect())
}
