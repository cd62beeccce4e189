//! Finds the Kubernetes cluster and the credentials by kubectl's rules.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::Result;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

use super::options::Options;
use crate::exit::Code;

/// Returns the client settings, and the name of the context unless they are those of a pod.
pub(super) async fn load(options: &Options) -> Result<(Config, Option<String>)> {
    let files = match &options.kubeconfig {
        Some(file) => vec![file.clone()],
        None => default_files(),
    };
    if files.is_empty() {
        let config = Config::incluster().ok().filter(|_| options.context.is_none());
        let message = "found no kubeconfig file. Pass --kubeconfig, or set KUBECONFIG";
        return Ok((config.ok_or_else(|| Code::Usage.error(message))?, None));
    }
    let mut merged = Kubeconfig::default();
    for file in &files {
        merged = merged.merge(read(file)?).map_err(|error| unusable(&error))?;
    }
    let context = options.context.clone().or_else(|| merged.current_context.clone());
    let known: Vec<&str> = merged.contexts.iter().map(|context| context.name.as_str()).collect();
    let Some(context) = context.as_deref().filter(|name| known.contains(name)) else {
        let problem = match context.filter(|name| !name.is_empty()) {
            Some(name) => format!("no context {name:?}"),
            None => "no current context".to_owned(),
        };
        return Err(Code::Usage.error(format!(
            "the kubeconfig has {problem}. Pass --context with one of [{}]",
            known.join(", ")
        )));
    };
    let choice = KubeConfigOptions { context: Some(context.to_owned()), ..Default::default() };
    let config = Config::from_custom_kubeconfig(merged, &choice).await;
    Ok((config.map_err(|error| unusable(&error))?, choice.context))
}

/// Returns the files in `KUBECONFIG`, or else the user's file. kubectl ignores missing ones too.
fn default_files() -> Vec<PathBuf> {
    let files: Vec<PathBuf> = match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).collect(),
        None => env::home_dir().map(|home| home.join(".kube/config")).into_iter().collect(),
    };
    files.into_iter().filter(|file| file.exists()).collect()
}

fn read(file: &Path) -> Result<Kubeconfig> {
    let name = file.display();
    Kubeconfig::read_from(file).map_err(|error| match error {
        // The parser's message quotes the nearby lines, which may hold a token or a key.
        KubeconfigError::Parse(_) => Code::Usage.error(format!(
            "{name} is not a valid kubeconfig file. `kubectl config view` shows the mistake"
        )),
        KubeconfigError::ReadConfig(cause, _) => {
            Code::Usage.error(format!("cannot read the kubeconfig file {name}: {cause}"))
        }
        other => unusable(&other),
    })
}

fn unusable(error: &KubeconfigError) -> anyhow::Error {
    Code::Usage.error(format!("the kubeconfig is unusable: {error}"))
}
