//! The variables that configure a provider's client, from the environment and from files.

use std::collections::BTreeMap;
use std::path::Path;

use tls::redact;

use super::options::Provider;
use crate::error::{Error, Result};

/// The file that Google's documentation uses for the key of a service account.
const GOOGLE_KEY_FILE: &str = "credentials.json";

/// The endings of the variables that name a file with credentials.
const PATH_ENDINGS: [&str; 4] = ["_CREDENTIALS", "_FILE", "_PATH", "_SERVICE_ACCOUNT"];

/// The variables of one provider. There is no `Debug`, because they hold secrets.
pub(super) struct Variables {
    provider: Provider,
    values: BTreeMap<String, String>,
}

impl Variables {
    /// Collects the provider's variables. Credentials in `directory` replace all credentials in the
    /// environment, so that a key is never combined with the token of another key.
    pub(super) fn read(
        provider: Provider,
        environment: impl Iterator<Item = (String, String)>,
        directory: Option<&Path>,
    ) -> Result<Self> {
        let prefix = match provider {
            Provider::S3 => "AWS_",
            Provider::Google => "GOOGLE_",
            Provider::Azure => "AZURE_",
        };
        let mut values: BTreeMap<_, _> =
            environment.filter(|it| it.0.starts_with(prefix)).collect();
        if let Some(directory) = directory {
            let is_login = |name: &str| is_secret(name) || name.ends_with("_CREDENTIALS");
            let is_encryption = |name: &str| name.contains("_SSE_") || name.contains("_ENCRYPTION");
            values.retain(|name, _| !is_login(name) || is_encryption(name));
            values.extend(read_files(directory, prefix)?);
        }
        // Editors and `echo` add a byte order mark or a line end.
        for value in values.values_mut() {
            *value = value.trim_start_matches('\u{feff}').trim().to_owned();
        }
        values.retain(|_, value| !value.is_empty());
        // The client panics on a header with a line break.
        let is_broken = |(name, value): &(&String, &String)| {
            name.starts_with("AWS_") && is_secret(name) && value.contains(char::is_control)
        };
        if let Some((name, _)) = values.iter().find(is_broken) {
            return Err(Error::Config(format!("{name} has a line break; expected one line")));
        }
        // The client quotes a path that it cannot open. It fails in the same way on this text.
        for (name, value) in &mut values {
            let takes_path = PATH_ENDINGS.iter().any(|ending| name.ends_with(ending));
            if takes_path && !redact::is_path(Path::new(value.as_str())) {
                let advice = match provider {
                    Provider::Google => ". The key itself belongs in GOOGLE_SERVICE_ACCOUNT_KEY",
                    Provider::S3 | Provider::Azure => "",
                };
                *value = format!("[hidden: {name} is not a path{advice}]");
            }
        }
        Ok(Self { provider, values })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Returns the variables that are settings of type `Key`.
    pub(super) fn settings<Key: std::str::FromStr>(&self) -> impl Iterator<Item = (Key, &str)> {
        let values = self.values.iter();
        values.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value.as_str())))
    }

    /// Returns the values that no message may contain.
    pub(super) fn secrets(&self) -> Vec<String> {
        let secrets = self.values.iter().filter(|it| is_secret(it.0) || redact::looks_secret(it.1));
        secrets.map(|it| it.1.clone()).collect()
    }

    /// Fails without keys, because the client would then ask the cloud's metadata service.
    pub(super) fn require_keys(&self) -> Result<()> {
        let (alternatives, advice): (&[&[&str]], _) = match self.provider {
            Provider::S3 => (
                &[&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ),
            Provider::Google => (
                &[&["GOOGLE_SERVICE_ACCOUNT_KEY"], &["GOOGLE_APPLICATION_CREDENTIALS"]],
                "GOOGLE_SERVICE_ACCOUNT_KEY or GOOGLE_APPLICATION_CREDENTIALS",
            ),
            Provider::Azure => (
                &[
                    &["AZURE_STORAGE_ACCOUNT_KEY"],
                    &["AZURE_STORAGE_SAS_TOKEN"],
                    &["AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID"],
                ],
                "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN",
            ),
        };
        if alternatives.iter().any(|names| names.iter().all(|name| self.get(name).is_some())) {
            return Ok(());
        }
        Err(Error::Config(format!(
            "the store has no credentials. Set {advice}, in the environment or as files in the directory of --store-credentials. To use the identity of the instance or the workload, pass --store-identity"
        )))
    }
}

fn is_secret(name: &str) -> bool {
    ["_KEY", "_SECRET", "_TOKEN", "_KEY_BASE64", "_ACCESS_KEY_ID"]
        .iter()
        .any(|it| name.ends_with(it))
}

fn read_files(directory: &Path, prefix: &str) -> Result<Vec<(String, String)>> {
    let unreadable = |path: &Path, error: std::io::Error| {
        let path = redact::path(path);
        Error::Config(format!("cannot read the store's credentials {path}: {error}"))
    };
    let mut values = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(|error| unreadable(directory, error))? {
        let entry = entry.map_err(|error| unreadable(directory, error))?;
        let name = match entry.file_name().to_string_lossy().as_ref() {
            GOOGLE_KEY_FILE => "GOOGLE_SERVICE_ACCOUNT_KEY".to_owned(),
            name => name.to_owned(),
        };
        if name.starts_with(prefix) {
            let path = entry.path();
            let value =
                tls::small_file::read_text(&path).map_err(|error| unreadable(&path, error))?;
            values.push((name, value));
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(provider: Provider, environment: &[(&str, &str)], files: Option<&Path>) -> Variables {
        let environment = environment.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        Variables::read(provider, environment, files).expect("the files are readable")
    }

    #[test]
    fn incomplete_keys_are_refused_for_every_provider() {
        let environment = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", " "),
            ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
            ("AZURE_CLIENT_ID", "client"),
        ];
        for provider in [Provider::S3, Provider::Google, Provider::Azure] {
            let error = read(provider, &environment, None).require_keys().unwrap_err();
            assert!(error.to_string().contains("--store-identity"));
        }
    }

    #[test]
    fn credential_files_replace_the_credentials_of_the_environment() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("AWS_ACCESS_KEY_ID"), "\u{feff}id\r\n").unwrap();
        std::fs::write(directory.path().join("AWS_SECRET_ACCESS_KEY"), "secret\n").unwrap();
        std::fs::write(directory.path().join("credentials.json"), "{}").unwrap();
        let environment = [
            ("AWS_SESSION_TOKEN", "other"),
            ("AWS_REGION", "region"),
            ("AWS_SSE_CUSTOMER_KEY_BASE64", "key"),
        ];
        let variables = read(Provider::S3, &environment, Some(directory.path()));
        variables.require_keys().unwrap();
        assert_eq!(variables.secrets(), ["id", "secret", "key"]);
        assert_eq!(variables.get("AWS_REGION"), Some("region"));
        read(Provider::Google, &[], Some(directory.path())).require_keys().unwrap();
    }
}
