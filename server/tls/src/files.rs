//! Reads the stores and the password files that the settings name.

use crate::error::Error;
use crate::redact;
use crate::settings::{Password, Settings, Store};
use crate::small_file;
use crate::stores::{self, Contents, Role};
use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};
use std::path::Path;

/// The bytes of one store.
pub(crate) struct RawStore {
    /// Names the store in messages.
    pub(crate) place: String,
    pub(crate) bytes: Zeroizing<Vec<u8>>,
    /// Empty if the store has none.
    pub(crate) password: SecretString,
}

impl RawStore {
    pub(crate) fn in_memory(place: &str, bytes: &[u8]) -> Self {
        Self { place: place.to_owned(), bytes: bytes.to_vec().into(), password: "".into() }
    }

    /// Opens the store. An editor may have added a byte order mark or line ends to a password file,
    /// so a password that fails is tried again without them.
    pub(crate) fn open(&self, role: Role) -> Result<Contents, Error> {
        let password = self.password.expose_secret();
        let trimmed = password.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        match stores::read(&self.bytes, password, role) {
            Err(_) if trimmed != password => stores::read(&self.bytes, trimmed, role),
            opened => opened,
        }
        .map_err(|error| error.at(&self.place))
    }

    fn read(key: &str, store: &Store) -> Result<Self, Error> {
        let place = format!("{key}.location={}", redact::path(&store.path));
        let mut bytes = read(&store.path).map_err(|error| error.at(&place))?;
        if let Some(path) = &store.private_key {
            let key = read(path).map_err(|error| error.at(redact::path(path)))?;
            bytes = Zeroizing::new([&bytes[..], b"\n", &key[..]].concat());
        }
        let password = match &store.password {
            None => "".into(),
            Some(Password::Text(text)) => text.clone(),
            Some(Password::File(path)) => {
                let place = format!("{key}.passwordPath={}", redact::path(path));
                let bytes = read(path).map_err(|error| error.at(place))?;
                let text = String::from_utf8_lossy(&bytes);
                text.strip_suffix('\n').unwrap_or(&text).into()
            }
        };
        Ok(Self { place, bytes, password })
    }
}

/// The bytes of all stores at one time.
pub(crate) struct RawStores {
    pub(crate) keys: Option<RawStore>,
    pub(crate) trust: Option<RawStore>,
    pub(crate) client_keys: Option<RawStore>,
    pub(crate) server_trust: Option<RawStore>,
}

impl RawStores {
    pub(crate) fn read(settings: &Settings) -> Result<Self, Error> {
        let read = |name: &str, store: &Option<Store>| {
            let key = format!("{}{name}", settings.prefix.as_str());
            store.as_ref().map(|store| RawStore::read(&key, store)).transpose()
        };
        Ok(Self {
            keys: read("keyStore", &settings.key_store)?,
            trust: read("trustStore", &settings.trust_store)?,
            client_keys: read("client.keyStore", &settings.client_key_store)?,
            server_trust: read("server.trustStore", &settings.server_trust_store)?,
        })
    }

    /// Returns a value that changes with any byte. Modification times and file events miss the swap
    /// of a symbolic link, by which Kubernetes updates a mounted Secret.
    pub(crate) fn digest(&self) -> Vec<u8> {
        let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
        let stores = [&self.keys, &self.trust, &self.client_keys, &self.server_trust];
        for store in stores.into_iter().flatten() {
            for part in [&store.bytes, store.password.expose_secret().as_bytes()] {
                digest.update(&part.len().to_be_bytes());
                digest.update(part);
            }
        }
        digest.finish().as_ref().to_vec()
    }
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    let bytes = small_file::read_credentials(path).map(Zeroizing::new);
    bytes.map_err(|error| Error::new(format!("cannot read the file: {error}")))
}
