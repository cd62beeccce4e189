//! Asks the servers for their state. This needs no operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, anyhow};
use api::status::{METRICS_PATH, STATUS_PATH, Status, VoterStatus};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use planner::crd::status::{Position, Role};
use planner::names::{CONTAINER, POOL_LABEL, ZONE_LABEL};
use planner::observed::server_report::{ServerReport, WaitReason};
use tokio::sync::watch;

use super::api_server::ApiServer;
use super::ensemble::Ensemble;
use super::{forward, pods};

/// Enough for all voters at once, so that the timeouts of unreachable ones do not add up.
const CONCURRENT_SERVERS: usize = 16;

/// The bodies of a server's HTTP endpoints.
#[derive(Clone, Debug)]
pub(super) struct Responses {
    pub(super) metrics: String,
    pub(super) status: String,
}

/// A pod, and what its server answered. A server that does not run is not asked.
pub(super) type Observation = (Pod, Option<Result<Responses>>);

/// Asks all servers. Once one has answered, the others may take `patience`.
pub(super) async fn observe(
    api: &ApiServer,
    ensemble: &str,
    patience: Duration,
) -> Result<Vec<Observation>> {
    let has_answer = watch::Sender::new(false);
    let ask = async |pod: Pod| {
        if !pods::is_running(&pod, CONTAINER) {
            return (pod, None);
        }
        let name = pod.name_any();
        let get = |path| forward::http_get(api, &name, path);
        let is_late = async {
            let _ = has_answer.subscribe().wait_for(|has_answer| *has_answer).await;
            tokio::time::sleep(patience).await;
        };
        let both = tokio::select! {
            both = futures::future::try_join(get(METRICS_PATH), get(STATUS_PATH)) => both,
            () = is_late => Err(anyhow!("no response within {} s", patience.as_secs())),
        };
        if both.is_ok() {
            has_answer.send_replace(true);
        }
        (pod, Some(both.map(|(metrics, status)| Responses { metrics, status })))
    };
    let all = stream::iter(api.server_pods(ensemble).await?);
    Ok(all.map(ask).buffered(CONCURRENT_SERVERS).collect().await)
}

/// What a server says about itself.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) report: ServerReport,
    pub(super) connections: u64,
    /// Why the server does not serve clients.
    pub(super) why_not: Option<String>,
    /// On the leader: the transactions that each connected voter has not acknowledged, by id.
    pub(super) lags: BTreeMap<i64, i64>,
}

impl Answer {
    fn parse(responses: &Responses) -> Result<Self> {
        let report = ServerReport::parse(&responses.metrics)?;
        let status = Status::parse(&responses.status)?;
        let lag = |voter: &VoterStatus| {
            Some((voter.id.cast_signed(), voter.lag_transactions.flatten()?.cast_signed()))
        };
        Ok(Self {
            connections: status.connections,
            why_not: status.clients.why_not.clone(),
            lags: status.voters.iter().filter_map(lag).collect(),
            report: report.with_status(status),
        })
    }

    pub(super) fn role(&self) -> Role {
        match self.report.wait_reason {
            Some(WaitReason::Fenced) => Role::Fenced,
            Some(WaitReason::Misplaced(_)) => Role::Misplaced,
            Some(WaitReason::Restored | WaitReason::Standby) | None => self.report.role,
        }
    }
}

/// A member of the ensemble, or a pod of it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) pod: String,
    pub(super) id: Option<i64>,
    /// The observer pool, or `None` for a voter.
    pub(super) pool: Option<String>,
    pub(super) zone: Option<String>,
    pub(super) node: Option<String>,
    /// The state of the pod, in one word.
    pub(super) state: String,
    pub(super) restarts: i32,
    /// The answer, or why there is none. `None` if the server does not run.
    pub(super) answer: Option<Result<Answer>>,
}

impl Server {
    pub(super) fn answered(&self) -> Option<&Answer> {
        self.answer.as_ref()?.as_ref().ok()
    }
}

/// Returns the voters and then the observers. A voter is listed even if it has no pod.
pub(super) fn combine(ensemble: &Ensemble, observations: &[Observation]) -> Vec<Server> {
    let members = &ensemble.status.members;
    let names = members.iter().map(|member| member.pod.clone());
    let names: BTreeSet<String> =
        names.chain(observations.iter().map(|(pod, _)| pod.name_any())).collect();
    let server = |name: String| {
        let member = members.iter().find(|member| member.pod == name);
        let observation = observations.iter().find(|(pod, _)| pod.name_any() == name);
        let pod = observation.map(|(pod, _)| pod);
        let label = |key: &str| pod?.labels().get(key).filter(|value| !value.is_empty()).cloned();
        let responses = observation.and_then(|(_, responses)| responses.as_ref());
        let answer = responses.map(|responses| {
            responses.as_ref().map_err(|error| anyhow!("{error:#}")).and_then(Answer::parse)
        });
        let own_id = answer.iter().flatten().map(|answer| i64::from(answer.report.id.0)).next();
        Server {
            id: member.map(|member| i64::from(member.id)).or(own_id),
            pool: label(POOL_LABEL),
            zone: label(ZONE_LABEL).or_else(|| member?.zone.clone().or(member?.node_zone.clone())),
            node: pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone()),
            state: pod.map_or_else(|| "NoPod".to_owned(), |pod| pods::state(pod, CONTAINER)),
            restarts: pod.map_or(0, |pod| pods::restarts(pod, CONTAINER)),
            answer,
            pod: name,
        }
    };
    let mut servers: Vec<Server> = names.into_iter().map(server).collect();
    servers.sort_by_key(|server| server.pool.clone());
    servers
}

/// Returns the serving leader of the highest epoch. A deposed leader may not have noticed yet.
pub(super) fn leader(servers: &[Server]) -> Option<(&Server, &Answer)> {
    let answered = servers.iter().filter_map(|server| Some((server, server.answered()?)));
    answered
        .filter(|(_, answer)| answer.report.role == Role::Leader && answer.report.serving)
        .max_by_key(|(_, answer)| answer.report.epoch)
}

pub(super) fn zxid(position: Position) -> String {
    format!("{:#x}", position.epoch << 32 | position.counter)
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a running pod whose server has `role` and has logged `counter` transactions in
    /// `epoch`. A name that starts with `readers` is in that pool.
    pub(in crate::kubernetes) fn running(
        name: &str,
        role: &str,
        epoch: i64,
        counter: i64,
    ) -> Observation {
        let is_observer = name.starts_with("readers");
        let id = if is_observer { 100 } else { name[name.len() - 1..].parse::<u8>().unwrap() + 1 };
        let is_serving = role != "looking";
        let ready = if is_serving { "True" } else { "False" };
        let labels = if is_observer { json!({ POOL_LABEL: "readers" }) } else { json!({}) };
        let pod = json!({
            "metadata": { "name": name, "labels": labels },
            "spec": { "containers": [], "nodeName": format!("node-{id}") },
            "status": {
                "conditions": [{ "type": "Ready", "status": ready }],
                "containerStatuses": [{
                    "name": "server", "image": "", "imageID": "", "ready": is_serving,
                    "restartCount": 0, "state": { "running": {} },
                }],
            },
        });
        let metrics = format!(
            "zab_role{{role=\"{role}\"}} 1\nzab_server_id {id}\nzab_leader_id 3\n\
             zab_epoch {epoch}\nzab_committed_epoch {epoch}\nzab_committed_index {counter}\n\
             zab_serving {}\nzab_build_info{{version=\"0.2.0\"}} 1\n",
            u8::from(is_serving)
        );
        let status = json!({
            "connections": 5,
            "clients": { "why_not": (!is_serving).then_some("no leader") },
            "voters": [{ "id": 1, "lag_transactions": 2 }, { "id": 2, "lag_transactions": 0 }],
        });
        let responses = Responses { metrics, status: status.to_string() };
        (serde_json::from_value(pod).unwrap(), Some(Ok(responses)))
    }

    pub(in crate::kubernetes) fn silent(name: &str) -> Observation {
        (running(name, "follower", 1, 1).0, Some(Err(anyhow::anyhow!("no response within 8 s"))))
    }

    #[test]
    fn invalid_status_is_an_error() {
        let responses = running("example-0", "leader", 1, 1).1.unwrap().unwrap();
        let error = Answer::parse(&Responses { status: "<html>".to_owned(), ..responses });
        assert!(error.unwrap_err().to_string().starts_with("the response of /status is invalid"));
    }

    #[test]
    fn leader_of_the_highest_epoch_counts() {
        let ensemble = super::super::ensemble::tests::example(|_| ());
        let observed = [running("example-0", "leader", 8, 0), running("example-2", "leader", 7, 9)];
        assert_eq!(leader(&combine(&ensemble, &observed)).unwrap().0.pod, "example-0");
    }
}
