//! Makes the addresses of the source lead to the new ensemble, and back.
//!
//! A Service gets another selector. The names of pods come from the endpoints of the headless
//! Service, so that Service gets endpoints in which each name has the new cluster IP.

use planner::names::{self, ports};
use serde_json::{Value, json};

use super::script::Kubectl;
use super::source::{Source, items, name, text};

/// The Services through which clients reach the source.
pub(super) struct Addresses<'a> {
    pub(super) source: &'a Source,
    pub(super) kubectl: Kubectl<'a>,
    pub(super) ensemble: &'a str,
    /// The Services that can be redirected by their selector.
    pub(super) services: Vec<&'a Value>,
    /// The Service that names the pods, if those names can be kept.
    pub(super) headless: Option<&'a Value>,
    /// The Services that cannot be kept, because their clients connect to a port of the pods.
    pub(super) lost: Vec<&'a Value>,
    /// The name and the port of each Service that leads to `secureClientPort`.
    pub(super) secure: Vec<String>,
}

impl<'a> Addresses<'a> {
    pub(super) fn new(source: &'a Source, kubectl: Kubectl<'a>, ensemble: &'a str) -> Self {
        let mut all = Self {
            source,
            kubectl,
            ensemble,
            services: Vec::new(),
            headless: None,
            lost: Vec::new(),
            secure: Vec::new(),
        };
        let secure_port = source.first().secure_port().map(u64::from);
        let is_secure = |port: &&Value| {
            secure_port.is_some() && source.port_number(&port["targetPort"]) == secure_port
        };
        for service in &source.services {
            let Some(selector) = service["spec"]["selector"].as_object() else { continue };
            let selects = |pod: &Value| {
                selector.iter().all(|(key, it)| pod["metadata"]["labels"][key] == *it)
            };
            if !source.servers.iter().any(|it| selects(&it.pod)) {
                continue;
            }
            let secure = items(&service["spec"]["ports"]).filter(is_secure);
            all.secure.extend(secure.map(|port| format!("{}:{}", name(service), port["port"])));
            let is_headless = service["spec"]["clusterIP"] == "None";
            let names_pods = is_headless && source.set["spec"]["serviceName"] == name(service);
            let has_port = all.client_ports(service).next().is_some();
            if !has_port && !names_pods {
                continue;
            }
            match is_headless {
                true if source.client_port().map(i32::from) != Some(ports::CLIENT) => {
                    all.lost.push(service)
                }
                true if names_pods => all.headless = Some(service),
                _ => all.services.push(service),
            }
        }
        all
    }

    /// Returns the index and the target of each port that leads to the client port.
    fn client_ports(
        &self,
        service: &'a Value,
    ) -> impl Iterator<Item = (usize, &'a Value)> + use<'a> {
        let (source, targets) =
            (self.source, items(&service["spec"]["ports"]).map(|it| &it["targetPort"]));
        targets.enumerate().filter(move |(_, target)| source.is_client_port(target))
    }

    /// Returns the commands that keep the Services when the source's manager no longer has them.
    pub(super) fn detach(&self, annotations: &[&str]) -> Vec<String> {
        let mut commands = Vec::new();
        for service in self.services.iter().chain(&self.headless) {
            let object = format!("service/{}", name(service));
            if !annotations.is_empty() {
                commands.push(
                    self.kubectl
                        .run(format!("annotate --overwrite {object} {}", annotations.join(" "))),
                );
            }
            if items(&service["metadata"]["ownerReferences"]).next().is_some() {
                commands.push(
                    self.kubectl
                        .patch(&object, &json!({ "metadata": { "ownerReferences": null } })),
                );
            }
        }
        commands
    }

    /// With `keeps_unready`, clients need not wait for a readiness probe after a promotion.
    pub(super) fn redirect(&self, keeps_unready: bool) -> Vec<String> {
        let (selector, target) =
            (json!(names::voter_selector(self.ensemble)), json!(ports::CLIENT));
        self.services
            .iter()
            .map(|it| self.point(it, &selector, Some(&target), keeps_unready))
            .collect()
    }

    fn point(
        &self,
        service: &'a Value,
        selector: &Value,
        target: Option<&Value>,
        unready: bool,
    ) -> String {
        let set = |path: &str, value: &Value| {
            let path = format!("/spec/{path}");
            json!({ "op": "add", "path": path, "value": value })
        };
        let mut patch =
            vec![set("selector", selector), set("publishNotReadyAddresses", &json!(unready))];
        let changed = self.client_ports(service).filter(|(_, own)| **own != ports::CLIENT);
        patch.extend(
            changed.map(|(index, own)| {
                set(&format!("ports/{index}/targetPort"), target.unwrap_or(own))
            }),
        );
        self.kubectl.patch(&format!("service/{}", name(service)), &json!(patch))
    }

    /// Returns the commands that give the names of the pods to the new ensemble. The source must
    /// have stopped, because its servers and a standby use those names too.
    pub(super) fn take_pod_names(&self) -> Vec<String> {
        let Some(service) = self.headless else { return Vec::new() };
        let (kubectl, headless) = (self.kubectl, name(service));
        let endpoint =
            |pod| json!({ "hostname": pod, "addresses": ["$ip"], "conditions": { "ready": true } });
        let port =
            self.client_ports(service).next().map(|(index, _)| &service["spec"]["ports"][index]);
        let port = port.map_or("client", |it| text(&it["name"]));
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {
                "name": format!("{headless}-zab"),
                "labels": { "kubernetes.io/service-name": headless },
            },
            "addressType": service["spec"]["ipFamilies"][0].as_str().unwrap_or("IPv4"),
            "ports": [{ "name": port, "port": ports::CLIENT }],
            "endpoints": Vec::from_iter(self.source.pods().into_iter().map(endpoint)),
        });
        // kube-dns reads only this kind, and CoreDNS only the other.
        let address = |pod| json!({ "hostname": pod, "ip": "$ip" });
        let addresses = Vec::from_iter(self.source.pods().into_iter().map(address));
        let endpoints = json!({
            "apiVersion": "v1", "kind": "Endpoints",
            "metadata": {
                "name": headless,
                "labels": { "endpointslice.kubernetes.io/skip-mirror": "true" },
            },
            "subsets": [{ "addresses": addresses, "ports": slice["ports"] }],
        });
        let get = format!(
            "get service/{} -o 'jsonpath={{.spec.clusterIP}}'",
            names::client_service(self.ensemble)
        );
        vec![
            kubectl.patch(&format!("service/{headless}"), &json!({ "spec": { "selector": null } })),
            // Kubernetes leaves the endpoints of a Service that has lost its selector.
            kubectl.run(format!("delete endpoints/{headless} --ignore-not-found")),
            kubectl.run(format!("delete endpointslices -l kubernetes.io/service-name={headless}")),
            format!("ip=$({})", kubectl.run(get)),
            kubectl.apply(&slice).replace("$ip", "'$ip'"),
            kubectl.apply(&endpoints).replace("$ip", "'$ip'"),
        ]
    }

    /// Returns the commands that make all Services lead to the source again.
    pub(super) fn restore(&self) -> Vec<String> {
        let slice = self.headless.map(|service| {
            self.kubectl
                .run(format!("delete endpointslice/{}-zab --ignore-not-found", name(service)))
        });
        let services = self.services.iter().chain(&self.headless).map(|service| {
            let spec = &service["spec"];
            self.point(service, &spec["selector"], None, spec["publishNotReadyAddresses"] == true)
        });
        slice.into_iter().chain(services).collect()
    }
}
