//! Chooses how the data moves: from the volumes of a standalone server, or through a standby.

use std::collections::BTreeMap;

use anyhow::Result;
use membership::{Address, Member};
use serde_json::{Value, json};
use zab::Membership;

use super::server::Server;
use super::source::{Source, items, members, name, refusal, text};

/// The ids that `fromZooKeeper.servers` accepts.
const IDS: std::ops::RangeInclusive<i64> = 1..=233;
/// The first id of a standby by default, and its least distance from the source's ids.
const STANDBY_IDS: (i64, i64) = (101, 11);
const BY_HAND: &str = "Write spec.bootstrap yourself, as docs/kubernetes/moving-in.md describes";

/// Where a directory of a server is stored.
pub(super) struct Place {
    pub(super) claim: String,
    /// The parent of `version-2`, relative to the root of the volume.
    path: String,
}

/// Whether a standby can follow the source. A single voter also has a quorum port, unless it runs
/// standalone or only listens on loopback.
pub(super) fn is_ensemble(server: &Server) -> Result<bool> {
    let all = members(server)?;
    let voters = Vec::from_iter(all.values().filter(|it| it.membership == Membership::Voter));
    let may_be_alone =
        server.get("standaloneEnabled").is_none_or(|it| !it.eq_ignore_ascii_case("false"));
    let is_local = |it: &Address| it.host == "localhost" || it.host.starts_with("127.");
    Ok(match voters[..] {
        [] => false,
        [only] => !may_be_alone && !only.addresses.iter().any(is_local),
        _ => true,
    })
}

/// Returns the places of `dataDir` and `dataLogDir`, if they are on a claim that outlives the pod.
pub(super) fn places(server: &Server) -> [Option<Place>; 2] {
    server.directories.each_ref().map(|directory| {
        let mounts = items(&server.container["volumeMounts"]).filter_map(|mount| {
            let rest = directory.strip_prefix(text(&mount["mountPath"]).trim_end_matches('/'))?;
            (rest.is_empty() || rest.starts_with('/')).then_some((mount, rest))
        });
        let (mount, rest) = mounts.min_by_key(|(_, rest)| rest.len())?;
        let volume =
            items(&server.pod["spec"]["volumes"]).find(|it| it["name"] == mount["name"])?;
        let start = format!("{}{}", text(&mount["subPath"]), text(&mount["subPathExpr"]));
        let start = server
            .environment
            .iter()
            .fold(start, |path, (variable, value)| path.replace(&format!("$({variable})"), value));
        let path = format!("/{}{rest}", start.trim_matches('/'));
        let path = path.strip_suffix("/version-2")?.trim_matches('/');
        Some(Place {
            claim: volume["persistentVolumeClaim"]["claimName"].as_str()?.to_owned(),
            path: if path.is_empty() { "." } else { path }.to_owned(),
        })
    })
}

/// Returns `spec.bootstrap.fromVolume`.
pub(super) fn from_volume(source: &Source) -> Result<Value> {
    let (server, count) = (source.first(), source.pods().len());
    if count > 1 {
        return Err(refusal(format!(
            "{} runs standalone, so the {count} pods of {} do not share their data. {BY_HAND}",
            name(&server.pod),
            source.name()
        )));
    }
    let required = |place: Option<Place>, key: &str, directory: &str| {
        place.ok_or_else(|| {
            refusal(format!(
                "{key} of {} is not on a PersistentVolumeClaim, so stopping the pod may erase \
                 {directory}. Leave the pod running, and copy its znodes with `zab export` and \
                 `zab import`",
                name(&server.pod)
            ))
        })
    };
    let [data, log] = places(server);
    let data = required(data, "dataDir", &server.directories[0])?;
    let log = required(log, "dataLogDir", &server.directories[1])?;
    let mut fields =
        json!({ "statefulSet": source.name(), "claimName": data.claim, "path": data.path });
    if log.claim != data.claim {
        fields["logClaimName"] = json!(log.claim);
    }
    if log.claim != data.claim || log.path != data.path {
        fields["logPath"] = json!(log.path);
    }
    // Its files still name the earlier members, but it now acknowledges writes alone.
    if server.has_epoch {
        fields["acceptEnsembleMember"] = json!(true);
    }
    // The operator cannot see a user that only the image or its script chooses.
    let is_declared = |spec: &Value| spec["securityContext"]["runAsUser"].as_u64().unwrap_or(0) > 0;
    if server.user != 0 && !is_declared(&server.container) && !is_declared(&server.pod["spec"]) {
        fields["runAsUser"] = json!(server.user);
    }
    Ok(fields)
}

/// Returns `spec.bootstrap.fromZooKeeper`.
pub(super) fn from_zookeeper(source: &Source) -> Result<Value> {
    let all = members(source.first())?;
    let voters = Vec::from_iter(all.iter().filter(|(_, it)| it.membership == Membership::Voter));
    let has_runner = |id: &i64| runner(source, *id).is_some();
    let unseen = voters.iter().filter(|(id, _)| !has_runner(id)).count();
    if unseen > source.pods().len().saturating_sub(source.servers.len()) {
        return Err(refusal(format!(
            "the source has voters outside {}, so scaling that down would not stop it. {BY_HAND}",
            source.name()
        )));
    }
    let lists = source.servers.iter().map(members).collect::<Result<Vec<_>>>()?;
    let mut servers = Vec::new();
    for (id, member) in voters {
        if !IDS.contains(id) {
            return Err(refusal(format!(
                "the source has the server id {id}, but a standby needs ids from {} to {}. \
                 docs/moving.md has the other ways to move",
                IDS.start(),
                IDS.end()
            )));
        }
        let Address { quorum_port, election_port, .. } = member.addresses[0];
        let host = host(source, &lists, *id);
        servers.push(json!({
            "id": id, "host": host, "quorumPort": quorum_port, "electionPort": election_port,
        }));
    }
    let mut fields = json!({ "servers": servers });
    // The operator knows only the ids of the voters.
    let first_id = all.keys().max().map_or(0, |id| id + STANDBY_IDS.1);
    if first_id > STANDBY_IDS.0 {
        fields["firstServerId"] = json!(first_id);
    }
    Ok(fields)
}

fn runner(source: &Source, id: i64) -> Option<&Server> {
    source.servers.iter().find(|it| it.id.as_ref().is_some_and(|own| own.parse() == Ok(id)))
}

/// Many scripts replace the host in a server's own line with the wildcard address.
fn host(source: &Source, lists: &[BTreeMap<i64, Member>], id: i64) -> String {
    let mut hosts = lists.iter().filter_map(|list| Some(&list.get(&id)?.addresses[0].host));
    let named = hosts.find(|host| !matches!(host.as_str(), "0.0.0.0" | "::" | "localhost"));
    named.cloned().unwrap_or_else(|| {
        let pod = name(&runner(source, id).unwrap_or(source.first()).pod);
        format!("{pod}.{}.{}.svc", text(&source.set["spec"]["serviceName"]), source.namespace())
    })
}
