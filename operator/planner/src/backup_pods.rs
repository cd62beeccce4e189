//! Renders the pods that run the `zab` command against a store: the archiver's, and those of the
//! Jobs that take and restore backups.

use serde_json::{Value, json};

use crate::crd::spec::BackupStore;
use crate::names::CA_KEY;
use crate::revision::Revision;

/// The name of the container that runs the command.
pub const CONTAINER: &str = "backup";
/// The `zab` command in the server image.
const COMMAND: &str = "/usr/local/bin/zab";

/// The names of the store's volumes. Each is mounted under its name.
const CREDENTIALS_VOLUME: &str = "store-credentials";
const CA_VOLUME: &str = "store-ca";
const ARCHIVE_VOLUME: &str = "archive";

/// The fields of the servers' pod spec that these pods share. They let a pod pull the image, pass
/// admission and reach the same nodes and hosts.
const INHERITED_FIELDS: [&str; 6] = [
    "imagePullSecrets",
    "securityContext",
    "nodeSelector",
    "tolerations",
    "hostAliases",
    "dnsConfig",
];

/// What a pod does with the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The pod only reads.
    ReadOnly,
    /// The pod also writes and deletes.
    ReadWrite,
}

/// What a container needs to reach a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreAccess {
    /// The URL of the store, as the container sees it.
    pub url: String,
    /// The URL and the store's flags, [`escaped`].
    pub arguments: Vec<String>,
    /// The container's environment.
    pub env: Vec<Value>,
    /// The pod's volumes.
    pub volumes: Vec<Value>,
    /// The container's volume mounts.
    pub mounts: Vec<Value>,
}

impl StoreAccess {
    fn add_option(&mut self, flag: &str, value: Option<&str>) {
        self.arguments.extend(value.map(|value| escaped(&format!("{flag}={value}"))));
    }

    fn add_volume(&mut self, name: &str, mut source: Value, access: Access) {
        source["name"] = json!(name);
        self.volumes.push(source);
        let is_read_only = access == Access::ReadOnly;
        let path = format!("/{name}");
        self.mounts.push(json!({ "name": name, "mountPath": path, "readOnly": is_read_only }));
    }
}

/// Protects `text` from the kubelet, which expands `$(NAME)` in arguments and variables.
pub fn escaped(text: &str) -> String {
    text.replace('$', "$$")
}

/// Returns the URL of `store`, as a container sees it.
pub fn url(store: &BackupStore) -> String {
    let (root, prefix) = if let Some(s3) = &store.s3 {
        (format!("s3://{}", s3.bucket), s3.prefix.as_deref())
    } else if let Some(gcs) = &store.gcs {
        (format!("gs://{}", gcs.bucket), gcs.prefix.as_deref())
    } else if let Some(azure) = &store.azure {
        (format!("az://{}", azure.container), azure.prefix.as_deref())
    } else {
        let prefix = store.volume.as_ref().and_then(|volume| volume.prefix.as_deref());
        (format!("file:///{ARCHIVE_VOLUME}"), prefix)
    };
    match prefix.unwrap_or_default().trim_matches('/') {
        "" => root,
        prefix => format!("{root}/{prefix}"),
    }
}

/// Returns the URL of `store` for an administrator. That of a volume names the claim instead of the
/// mount path.
pub fn location(store: &BackupStore) -> String {
    let url = url(store);
    match (&store.volume, url.strip_prefix(&format!("file:///{ARCHIVE_VOLUME}"))) {
        (Some(volume), Some(path)) => format!("pvc://{}{path}", volume.claim_name),
        _ => url,
    }
}

/// Returns what a container needs to reach `store`. Credentials are mounted, so that the command
/// can read changed ones without a restart.
pub fn store_access(store: &BackupStore, access: Access) -> StoreAccess {
    let url = url(store);
    let mut result = StoreAccess { arguments: vec![escaped(&url)], url, ..StoreAccess::default() };
    if let Some(s3) = &store.s3 {
        result.add_option("--store-endpoint", s3.endpoint.as_deref());
        result.add_option("--store-region", s3.region.as_deref());
    }
    if let Some(azure) = &store.azure {
        result.add_option("--store-endpoint", azure.endpoint.as_deref());
        let account = escaped(&azure.account);
        result.env.push(json!({ "name": "AZURE_STORAGE_ACCOUNT_NAME", "value": account }));
    }
    if let Some(volume) = &store.volume {
        let source = json!({ "persistentVolumeClaim": { "claimName": volume.claim_name } });
        result.add_volume(ARCHIVE_VOLUME, source, access);
    }
    if let Some(name) = store.credentials_secret() {
        let source = json!({ "secret": { "secretName": name } });
        result.add_volume(CREDENTIALS_VOLUME, source, Access::ReadOnly);
        result.arguments.push(format!("--store-credentials=/{CREDENTIALS_VOLUME}"));
    }
    if let Some(name) = store.ca_secret() {
        result.add_volume(CA_VOLUME, secret_keys(name, &[CA_KEY]), Access::ReadOnly);
        result.arguments.push(format!("--store-ca=/{CA_VOLUME}/{CA_KEY}"));
    }
    if store.workload_identity.is_some() {
        result.arguments.push("--store-identity".to_owned());
    }
    result
}

/// Returns the source of a volume with only these `keys` of the Secret `name`. The others may be
/// private keys.
pub(crate) fn secret_keys(name: &str, keys: &[&str]) -> Value {
    let items = Vec::from_iter(keys.iter().map(|key| json!({ "key": key, "path": key })));
    json!({ "secret": { "secretName": name, "items": items } })
}

/// Returns a pod template that runs `zab <command> <store> <options>` from the image of `revision`.
/// Its `env`, `volumeMounts` and `volumes` are always lists. The caller adds its labels and the
/// restart policy.
pub fn pod_template(
    revision: &Revision,
    store: &BackupStore,
    access: Access,
    command: &[&str],
    options: &[String],
) -> Value {
    let servers = &revision.pods["spec"];
    let StoreAccess { arguments, env, volumes, mounts, .. } = store_access(store, access);
    let arguments = (command.iter().map(|word| (*word).to_owned()))
        .chain(arguments)
        .chain(options.iter().map(|option| escaped(option)));
    let server = &servers["containers"][0];
    let mut spec = json!({
        "containers": [{
            "name": CONTAINER,
            "image": revision.image(),
            "imagePullPolicy": server["imagePullPolicy"].as_str().unwrap_or("IfNotPresent"),
            "command": [COMMAND],
            "args": Vec::from_iter(arguments),
            "env": env,
            "volumeMounts": mounts,
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] },
                "readOnlyRootFilesystem": true,
            },
            // A command that fails before it writes its result is explained by its last log lines.
            "terminationMessagePolicy": "FallbackToLogsOnError",
        }],
        "volumes": volumes,
        // The webhooks for workload identity mount their own token.
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
    });
    for field in INHERITED_FIELDS.into_iter().filter(|field| !servers[field].is_null()) {
        spec[field] = servers[field].clone();
    }
    let mut labels = json!({});
    // The servers' account may have the image pull Secrets.
    let account = match &store.workload_identity {
        Some(identity) => Some(identity.service_account_name.as_str()),
        None => servers["serviceAccountName"].as_str(),
    };
    if let Some(account) = account {
        spec["serviceAccountName"] = json!(account);
    }
    if store.azure.is_some() && store.workload_identity.is_some() {
        // Azure's webhook changes only pods with this label.
        labels["azure.workload.identity/use"] = json!("true");
    }
    json!({ "metadata": { "labels": labels }, "spec": spec })
}
