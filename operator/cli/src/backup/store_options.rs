//! The options that select a store and an archive in it.

use std::path::PathBuf;

use ::backup::catalog::{self, Catalog};
use ::backup::layout;
use ::backup::object_storage::{Store, StoreOptions};
use anyhow::{Context as _, Result};
use clap::builder::BoolishValueParser;

use super::failure::convert;

const HEADING: &str = "Store options";

#[derive(Clone, Debug, clap::Args)]
#[group(id = "store-arguments")]
pub(crate) struct StoreArguments {
    /// A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(env = "ZABCLI_STORE", hide_env_values = true)]
    pub(crate) store: String,
    /// The archive to use, if the store has several. For a server without an ensemble id, it names
    /// the archive to write
    #[arg(long, value_name = "ID", value_parser = ensemble_id, help_heading = HEADING)]
    pub(crate) ensemble_id: Option<String>,
    /// The address of the service, such as an S3-compatible one
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    #[arg(env = "ZABCLI_STORE_ENDPOINT", hide_env_values = true)]
    store_endpoint: Option<String>,
    /// The region of an S3 bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION", env = "ZABCLI_STORE_REGION", help_heading = HEADING)]
    store_region: Option<String>,
    /// CAs to trust in addition to the public ones, in PEM format
    #[arg(long, value_name = "FILE", env = "ZABCLI_STORE_CA", help_heading = HEADING)]
    #[arg(hide_env_values = true)]
    store_ca: Option<PathBuf>,
    /// A directory with a file for each credential, such as AWS_ACCESS_KEY_ID [default: the
    /// environment variables]
    #[arg(long, value_name = "DIRECTORY", env = "ZABCLI_STORE_CREDENTIALS", help_heading = HEADING)]
    #[arg(hide_env_values = true)]
    store_credentials: Option<PathBuf>,
    /// Without keys, use the identity of the cloud instance or the workload
    #[arg(long, env = "ZABCLI_STORE_IDENTITY", help_heading = HEADING)]
    #[arg(value_parser = BoolishValueParser::new())]
    store_identity: bool,
}

impl StoreArguments {
    pub(crate) fn options(&self) -> StoreOptions {
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        StoreOptions {
            url: self.store.clone(),
            endpoint: given(&self.store_endpoint),
            region: given(&self.store_region),
            ca_file: self.store_ca.clone(),
            credentials_directory: self.store_credentials.clone(),
            uses_identity: self.store_identity,
        }
    }

    /// Returns a text that differs between stores, and has no secret once the store has opened.
    pub(crate) fn identity(&self) -> String {
        let url = match std::path::absolute(&self.store) {
            Ok(path) if !self.store.contains("://") => path.display().to_string(),
            _ => self.store.clone(),
        };
        let endpoint = self.store_endpoint.iter().map(|endpoint| format!(" at {endpoint}"));
        format!("{}{}", url.trim_end_matches('/'), String::from_iter(endpoint))
    }

    pub(crate) fn open(&self) -> Result<Store> {
        Store::open(&self.options()).map_err(convert)
    }

    /// Returns the store, and the catalog of the chosen or the only archive.
    pub(crate) async fn load(&self) -> Result<(Store, Catalog)> {
        let store = self.open()?;
        let catalog = catalog::load_one(&store, self.ensemble_id.as_deref()).await;
        Ok((store, catalog.map_err(convert)?))
    }
}

fn ensemble_id(text: &str) -> Result<String> {
    let id = layout::is_ensemble_id(text).then(|| text.to_owned());
    id.context("expected up to 64 letters, digits, - and _")
}
