//! Orders the steps of a move, and those of the way back.

use planner::names::{self, ports};
use serde_json::json;

use super::addresses::Addresses;
use super::bootstrap;
use super::managers;
use super::manifest::Manifest;
use super::script::{Kubectl, Step, one_line, quote};
use super::server::{JAAS_KEY, jaas_path};
use super::settings::JAAS_FILE;
use super::source::{Source, items, name, text};

/// The file in which the steps expect the manifest.
const FILE: &str = "zab.yaml";
/// The pause between the restarts of the source's pods. Their probes succeed before they have
/// joined, and DNS may have a pod's old address for 30 s.
const RESTART_PAUSE_SECONDS: u32 = 60;
/// Where the charts and operators that most often run ZooKeeper have the address of another one.
const VALUES: [(&str, &str); 5] = [
    ("solr", "spec.zookeeperRef.connectionInfo of the SolrCloud"),
    ("signoz", "the value clickhouse.externalZookeeper.servers"),
    ("pinot", "the value zookeeper.urlOverride"),
    ("pulsar", "the value pulsar_metadata.userProvidedZookeepers and the metadata URLs"),
    ("", "their connect string"),
];

/// Returns the steps, and the way back.
pub(super) fn build(
    source: &Source,
    manifest: &Manifest,
    kubectl: Kubectl<'_>,
) -> (Vec<Step>, Step) {
    let ensemble = name(&manifest.object);
    let addresses = Addresses::new(source, kubectl, ensemble);
    let managers = managers::find(source, kubectl);
    let mut steps = Vec::from_iter(managers::retain_claims(source, kubectl));
    if !managers.is_empty() {
        let list = String::from_iter(
            managers.keys().map(|sentence| format!("\n- {}", one_line(sentence))),
        );
        let suspend = managers.values().flat_map(|it| it.suspend.clone());
        let keep = Vec::from_iter(managers.values().filter_map(|it| it.keep));
        steps.push(Step::new(
            format!(
                "These would start the source again, and restore or delete its Services:{list}"
            ),
            suspend.chain(addresses.detach(&keep)),
        ));
    }
    let writer = Writer { source, manifest, kubectl, ensemble, addresses };
    steps.push(writer.create());
    steps.extend(if manifest.is_standby { writer.promote() } else { writer.copy() });
    steps.extend(writer.keep_pod_names());
    // Helm's uninstall reads the annotation from its stored manifest, and not from the Service.
    let uninstall = match managers.values().any(|it| it.keep == Some(managers::HELM_KEEP)) {
        true => {
            " `helm uninstall` deletes its Services, so give the applications the new address \
                 before that."
        }
        false => "",
    };
    steps.push(Step::new(
        format!(
            "Turn the source off wherever it is declared, so that it never starts again.{uninstall} {} Delete \
             the source's PVCs when you have a backup.",
            writer.change_address("If that changes the address of the applications")
        ),
        [],
    ));
    let resume = Vec::from_iter(managers.values().flat_map(|it| it.resume.clone()));
    let mut way_back = writer.way_back();
    way_back.commands.extend(resume.clone());
    if managers.values().any(|it| !it.suspend.is_empty()) {
        let text = "resume what you have suspended, and restore the sync policy of any application \
                    of Argo CD.";
        steps.push(Step::new(format!("Only when the source is turned off, {text}"), resume));
        way_back.text += &format!(" At the end, {text}");
    }
    (steps, way_back)
}

struct Writer<'a> {
    source: &'a Source,
    manifest: &'a Manifest,
    kubectl: Kubectl<'a>,
    ensemble: &'a str,
    addresses: Addresses<'a>,
}

impl Writer<'_> {
    fn wait_for(&self, field: &str, value: &str) -> String {
        let ensemble = self.ensemble;
        self.kubectl.run(format!(
            "wait zab/{ensemble} --for='jsonpath={{.status.{field}}}={value}' --timeout=15m"
        ))
    }

    fn wait_until_ready(&self) -> String {
        self.kubectl.run(format!("wait zab/{} --for=condition=Ready --timeout=15m", self.ensemble))
    }

    fn scale(&self, replicas: usize) -> String {
        self.kubectl.run(format!("scale statefulset/{} --replicas={replicas}", self.source.name()))
    }

    fn change_address(&self, condition: &str) -> String {
        let objects = [&self.source.set].into_iter().chain(&self.source.owners);
        let hints =
            objects.map(|it| format!("{} {} {}", it["kind"], name(it), it["metadata"]["labels"]));
        let hints = String::from_iter(hints).to_lowercase();
        let value = VALUES.iter().find(|(word, _)| hints.contains(word)).map_or("", |it| it.1);
        let host = names::client_host(self.ensemble, self.source.namespace());
        format!("{condition}, put {host}:{} into {value}.", ports::CLIENT)
    }

    fn create(&self) -> Step {
        let (kubectl, server, spec) =
            (self.kubectl, self.source.first(), &self.manifest.object["spec"]);
        let mut commands = Vec::new();
        if let Some(path) = server.get(JAAS_KEY).filter(|_| spec["config"][JAAS_KEY].is_string()) {
            let (pod, container) = (name(&server.pod), text(&server.container["name"]));
            let read =
                kubectl.run(format!("exec {pod} -c {container} -- cat {}", quote(jaas_path(path))));
            let create = format!(
                "create secret generic {}-jaas --from-file={JAAS_FILE}=/dev/stdin",
                self.ensemble
            );
            let create = kubectl.run(format!("{create} --dry-run=client -o json"));
            commands
                .push(format!("{read} | {create} | {}", kubectl.run("apply --server-side -f -")));
        }
        if self.manifest.is_standby && spec["networkPolicy"].is_object() {
            let servers = items(&spec["bootstrap"]["fromZooKeeper"]["servers"]);
            let numbers =
                servers.flat_map(|it| [it["quorumPort"].as_u64(), it["electionPort"].as_u64()]);
            let ports = std::collections::BTreeSet::from_iter(numbers).into_iter();
            let ports = Vec::from_iter(ports.map(|it| json!({ "port": it })));
            let labels = json!({ names::ENSEMBLE_LABEL: self.ensemble });
            let from = json!({ "podSelector": { "matchLabels": labels } });
            commands.push(kubectl.apply(&json!({
                "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
                "metadata": { "name": format!("{}-source", self.ensemble) },
                "spec": {
                    "podSelector": self.source.set["spec"]["selector"],
                    "ingress": [{ "from": [from], "ports": ports }],
                },
            })));
        }
        commands.push(kubectl.run(format!("apply -f {FILE}")));
        // An operator that ignores `bootstrap` never reports these phases.
        let (effect, wait) = match self.manifest.is_standby {
            true => {
                ("It follows the source as a standby", self.wait_for("standby.phase", "Following"))
            }
            false => ("It waits for the source to stop", self.wait_for("restore.phase", "Running")),
        };
        commands.push(wait);
        commands.extend(self.manifest.is_standby.then(|| self.wait_until_ready()));
        Step::new(
            format!("Create the ensemble from the manifest, which you saved as {FILE}. {effect}."),
            commands,
        )
    }

    fn copy(&self) -> Vec<Step> {
        let stop = "Stop the source. The applications are without ZooKeeper until their address \
                    leads to the new ensemble, and their sessions end.";
        let status = self.kubectl.plugin(format!("status {}", self.ensemble));
        let stop = format!(
            "{stop} If that takes more than a minute or two, read the cause in `{status}`, or take \
             the way back."
        );
        let stop = Step::new(stop, [self.scale(0), self.wait_until_ready()]);
        [stop].into_iter().chain(self.redirect(false)).collect()
    }

    fn redirect(&self, keeps_unready: bool) -> Option<Step> {
        let commands = self.addresses.redirect(keeps_unready);
        (!commands.is_empty())
            .then(|| Step::new("Point the source's Services at the new ensemble.", commands))
    }

    /// Whether the source keeps its data when it stops.
    fn is_durable(&self) -> bool {
        self.source.servers.iter().all(|it| bootstrap::places(it).iter().all(Option::is_some))
    }

    fn promote(&self) -> Vec<Step> {
        let (kubectl, source, set) = (self.kubectl, self.source, self.source.name());
        let is_durable = self.is_durable();
        let strategy = &source.set["spec"]["updateStrategy"];
        let rolls = strategy["type"] != "OnDelete"
            && strategy["rollingUpdate"]["partition"].as_u64().unwrap_or(0) == 0;
        let voters = items(&self.manifest.object["spec"]["bootstrap"]["fromZooKeeper"]["servers"]);
        let keeps_majority = voters.count() >= 3 && source.servers.len() == source.pods().len();
        let pause = json!({ "spec": { "minReadySeconds": RESTART_PAUSE_SECONDS } });
        let mut steps = Vec::from_iter(self.redirect(true));
        // The source's servers find each other through the headless Service, so it cannot be
        // redirected while they run.
        let headless = text(&source.set["spec"]["serviceName"]);
        let lost = self.addresses.lost.iter().map(|it| name(it)).filter(|it| *it != headless);
        let fixed = Vec::from_iter([headless].into_iter().chain(lost)).join(" or ");
        let direct = format!(
            "Move all clients off the source, because a write that goes directly to it can be lost \
             when it stops. {} Restart those clients now.",
            self.change_address(&format!(
                "If clients connect to {fixed}, or to a pod such as {}.{headless}",
                source.pods()[0],
            ))
        );
        let has_services = !self.addresses.services.is_empty();
        steps.push(match is_durable && rolls && keeps_majority && has_services {
            true => Step::new(
                format!(
                    "{direct} A slow rolling restart moves the clients of the other Services, with \
                     their sessions."
                ),
                [
                    kubectl.patch(&format!("statefulset/{set}"), &pause),
                    kubectl.run(format!("rollout restart statefulset/{set}")),
                    kubectl.run(format!("rollout status statefulset/{set} --timeout=15m")),
                    self.wait_until_ready(),
                ],
            ),
            false => Step::new(format!("{direct} Restart all other clients."), []),
        });
        let erased = match is_durable {
            true => "",
            false => {
                " THE SOURCE'S DATA IS NOT ON PVCS, so from here on only the new ensemble has it."
            }
        };
        let commands = [
            kubectl.plugin(format!("promote {} --yes --no-wait", self.ensemble)),
            self.wait_for("conditions[?(@.type==\"Ready\")].reason", "PromotionRefused"),
            self.scale(0),
            self.wait_for("standby.phase", "Promoted"),
            self.wait_until_ready(),
        ];
        steps.push(Step::new(
            format!(
                "Promote the standby. It refuses until the source has stopped. Clients pause for \
                 a few seconds.{erased}"
            ),
            commands.into_iter().chain(self.addresses.redirect(false)),
        ));
        steps
    }

    fn keep_pod_names(&self) -> Option<Step> {
        let (pod, addresses) = (&self.source.pods()[0], &self.addresses);
        let lost = Vec::from_iter(addresses.lost.iter().map(|it| name(it))).join(" or ");
        let text = match addresses.headless.map(name) {
            Some(service) => format!(
                "Point the names of the pods, such as {pod}.{service}, at the new ensemble."
            ),
            None if !lost.is_empty() => self.change_address(&format!(
                "The new servers have another client port. If clients connect through {lost}"
            )),
            None if addresses.services.is_empty() => {
                self.change_address("No Service leads to the source. To move its clients")
            }
            None => return None,
        };
        Some(Step::new(text, addresses.take_pod_names()))
    }

    fn way_back(&self) -> Step {
        let (kubectl, ensemble) = (self.kubectl, self.ensemble);
        let delete = kubectl.run(format!("delete zab/{ensemble} --cascade=foreground"));
        let (restore, start) = (self.addresses.restore(), self.scale(self.source.pods().len()));
        let later =
            "Later, restore a backup of the new ensemble into Apache ZooKeeper. The new PVCs stay.";
        match self.manifest.is_standby {
            true => {
                // A source without PVCs would start empty.
                let start = self.is_durable().then_some(start);
                let until = match start {
                    Some(_) => "the standby is promoted",
                    None => "you scale the source down, WHICH ERASES IT",
                };
                let cancel = kubectl.plugin(format!("promote {ensemble} --cancel"));
                Step::new(
                    format!("Until {until}, run these. Stop if the first one fails. {later}"),
                    [cancel].into_iter().chain(start).chain(restore).chain([delete]),
                )
            }
            false => Step::new(
                format!(
                    "Until an application has written to the new ensemble, run these, and restart \
                     the applications that have connected to it. {later}"
                ),
                [delete].into_iter().chain(restore).chain([start]),
            ),
        }
    }
}
