//! Applies the login and the TLS settings of Apache ZooKeeper's Java client for `zkCli.sh`. That
//! script passes its JVM flags and its `-client-configuration` in variables.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use client::Tls;
use membership::jvm_flags;
use sasl::Jaas;
use tls::{ClientAuth, Password, Settings, Store, redact, small_file};

use super::tls_options::system_bundle;
use crate::endpoint::{Endpoint, Login};

const JAAS_FILE: &str = "java.security.auth.login.config";

/// The settings that ask for a check of the server that this client cannot make.
const REFUSED: [&str; 3] =
    ["zookeeper.ssl.crl", "zookeeper.ssl.ocsp", "zookeeper.ssl.context.supplier.class"];

/// Adds what `endpoint` lacks, so the `ZABCLI_` variables win. Returns a warning if there is one.
pub(crate) fn apply(endpoint: &mut Endpoint) -> Result<Option<String>> {
    let properties = Properties::read()?;
    if endpoint.tls.is_none() && properties.is("zookeeper.client.secure", "true") {
        endpoint.tls = Some(properties.tls()?);
    }
    let has_login = endpoint.sasl.is_some() || endpoint.digest.is_some();
    let wants_login = !has_login && !properties.is("zookeeper.sasl.client", "false");
    if let Some(file) = properties.get(JAAS_FILE).filter(|_| wants_login) {
        let file = file.trim_start_matches('=').trim_start_matches("file:");
        // zkCli continues too. `java.env` often names a file that only the server may read.
        let text = match small_file::read_credentials(file) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => {
                let file = redact::path(Path::new(file));
                return Ok(Some(format!(
                    "{JAAS_FILE}: cannot read {file}: {error}; not logging in"
                )));
            }
        };
        let place = || format!("JAAS file {file}");
        let jaas = Jaas::parse(&text).with_context(place)?;
        endpoint.sasl = properties.login(&jaas).with_context(place)?;
        return Ok(jaas.warning().map(|warning| format!("{}: {warning}", place())));
    }
    Ok(None)
}

fn read(file: &str) -> Result<Vec<u8>> {
    small_file::read(file).with_context(|| format!("cannot read {}", redact::path(Path::new(file))))
}

/// The system properties, overridden by the client's configuration file.
#[derive(Default)]
struct Properties(BTreeMap<String, String>);

impl Properties {
    fn read() -> Result<Self> {
        let environment = BTreeMap::from_iter(env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        }));
        let arguments = jvm_flags::script_arguments(&["ZABCLI_JVMFLAGS"], &environment);
        let mut properties = Self::default();
        for (_, flag) in jvm_flags::of_jvm(arguments, &environment, &|_, file| read(file))? {
            if let Some((name, value)) = jvm_flags::property(&flag) {
                properties.0.insert(name.to_owned(), value.to_owned());
            }
        }
        if let Ok(file) = env::var("ZABCLI_JAVA_CONFIG") {
            let lines = membership::properties::parse(&read(&file)?)
                .map_err(|error| anyhow!("{file}:{}: {}", error.line, error.message))?;
            properties.0.extend(lines.into_iter().map(|it| (it.key, it.value)));
        }
        Ok(properties)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|it| it.trim()).filter(|it| !it.is_empty())
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|it| it.eq_ignore_ascii_case(value))
    }

    fn login(&self, jaas: &Jaas) -> Result<Option<Login>> {
        let lookup = |name: &str| self.0.get(name).cloned();
        let chosen = self.get("zookeeper.sasl.clientconfig");
        let name = chosen.unwrap_or("Client");
        let Some(section) = jaas.section(name, &lookup) else {
            ensure!(
                chosen.is_none(),
                "zookeeper.sasl.clientconfig names the missing section {name}"
            );
            return Ok(None);
        };
        let problem = match section.kerberos_logins() {
            Ok(logins) if logins.is_empty() => "has no username and password",
            _ => "uses Kerberos (Krb5LoginModule)",
        };
        let login = section.login()?.with_context(|| {
            format!(
                "the section {name} {problem}, but this zkCli.sh logs in only with DIGEST-MD5. Use \
                 Apache's zkCli.sh, or add -Dzookeeper.sasl.client=false to CLIENT_JVMFLAGS"
            )
        })?;
        // Bitnami's image writes the section even without a user.
        let login = Login { user: login.user().to_owned(), password: login.password().clone() };
        Ok(Some(login).filter(|it| !it.user.is_empty()))
    }

    fn tls(&self) -> Result<Tls> {
        for name in REFUSED {
            let is_off = self.get(name).is_none() || self.is(name, "false");
            ensure!(is_off, "{name} is not supported. Remove it, or use Apache's zkCli.sh");
        }
        let list = |name| {
            let items = self.get(name).into_iter().flat_map(|it| it.split(','));
            items.map(|it| it.trim().to_owned()).collect()
        };
        let trusted = self.store("trustStore").or_else(|| {
            let password = self.get("javax.net.ssl.trustStorePassword").map(Password::text);
            Some(Store { password, ..Store::new(self.get("javax.net.ssl.trustStore")?) })
        });
        let settings = Settings {
            key_store: self.store("client.keyStore").or_else(|| self.store("keyStore")),
            trust_store: Some(trusted.map_or_else(|| system_bundle().map(Store::new), Ok)?),
            client_auth: ClientAuth::None,
            hostname_verification: !self.is("zookeeper.ssl.hostnameVerification", "false"),
            protocols: list("zookeeper.ssl.enabledProtocols"),
            cipher_suites: list("zookeeper.ssl.ciphersuites"),
            ..Settings::default()
        };
        Ok(Tls::from_rustls(tls::Context::load_as_client(&settings)?.client_config()))
    }

    fn store(&self, store: &str) -> Option<Store> {
        let get = |name: &str| self.get(&format!("zookeeper.ssl.{store}.{name}"));
        let file = get("passwordPath").map(|path| Password::File(path.into()));
        let password = file.or_else(|| get("password").map(Password::text));
        Some(Store { password, ..Store::new(get("location")?) })
    }
}
