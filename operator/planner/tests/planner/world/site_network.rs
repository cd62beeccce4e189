//! The parts of the model that the sites of one ensemble share: the members' lines, the znode, and
//! the network between the sites.

use std::collections::BTreeMap;

use planner::error::ObserveError;
use planner::model::address::MemberList;
use planner::names::{self, DYNAMIC_CFG_KEY};
use planner::observed::certificates::digests;
use planner::observed::inventory::{Inventory, Kind};
use planner::observed::other_sites::{addresses, are_used, probes, unverified};
use planner::observed::server_report::ServerReport;
use planner::plan::step::SharedWrite;
use serde_json::json;

use super::{World, key};
use crate::world::ensemble::Endpoint;

impl World {
    /// Creates the Secrets that a user gives to every site.
    pub(crate) fn share_secrets(&mut self) {
        let labels = json!({ names::ENSEMBLE_LABEL: "x" });
        let secret = json!({ "metadata": { "name": "x-super", "labels": labels } });
        if !self.objects.contains_key(&key(Kind::Secret, "x-super")) {
            self.store(&key(Kind::Secret, "x-super"), &secret).unwrap();
            self.set_password(Some("shared"), false);
        }
        self.put_certificate("tls", "ca", 90);
    }

    /// Returns each server that has a Service with a client port, by its address.
    pub(crate) fn outside_reports(&self) -> BTreeMap<String, Endpoint> {
        let table = self.table().transpose().unwrap();
        let members = table.into_iter().flat_map(|stored| stored.table.members);
        let reachable = members.filter_map(|member| {
            let service = self.objects.get(&key(Kind::Service, &member.pod))?;
            let report =
                self.servers.report(&member.pod, self.now).filter(|it| it.wait_reason.is_none())?;
            let report =
                self.with_members(&member.pod, self.with_certificates(&member.pod, report));
            let leaf = report.client_tls.as_ref().map(|it| &it.certificate_sha256);
            let issuer = leaf.map(|leaf| self.pki.issuers[leaf].clone());
            let is_routed = self.now >= self.pods[&member.pod].created + self.routing_delay;
            let endpoint = Endpoint { report, site: self.site.clone(), issuer, is_routed };
            (service["spec"]["ports"][0]["name"] == "client")
                .then_some((member.address?.client(), endpoint))
        });
        reachable.collect()
    }

    /// Adds the member list and the znode to the report of the server in `pod`.
    pub(crate) fn with_members(&self, pod: &str, report: ServerReport) -> ServerReport {
        let (version, voters) = self.servers.known.get(pod).cloned().unwrap_or_default();
        let lines = match version {
            0 => self.servers.first_lines.get(pod).cloned().unwrap_or_default(),
            _ => self.servers.lines.clone(),
        };
        let lines = lines.iter().filter(|(id, _)| voters.contains(id)).map(|(_, it)| it.as_str());
        let members = Some(MemberList { version, ..MemberList::parse(lines) });
        ServerReport { members, sites: self.servers.shared.clone(), ..report }
    }

    /// Notes the lines in the file with which the server in `pod` starts.
    pub(super) fn read_lines(&mut self, pod: &str) {
        let map = &self.objects[&key(Kind::ConfigMap, "x-members")];
        let list = MemberList::parse(map["data"][DYNAMIC_CFG_KEY].as_str().unwrap().lines());
        if self.servers.voting.0 == 0 {
            self.servers.lines.extend(list.voters.clone());
        }
        self.servers.first_lines.insert(pod.to_owned(), list.voters);
    }

    /// Adds the results of the requests to outside addresses to an observation.
    pub(super) fn observe_outside(&self, inventory: &mut Inventory) {
        let report = |address: String| (address.clone(), self.ask(&address));
        let connect = |address: String| match address.ends_with("888") {
            true if !self.is_cut_off && !self.lacks_hairpin => (address, Ok(())),
            _ => (address.clone(), self.ask(&address).map(drop)),
        };
        inventory.outside.connections = unverified(inventory).into_iter().map(connect).collect();
        if self.site.is_empty() || !are_used(&self.desired(), inventory) {
            return;
        }
        let addresses = addresses(&self.desired(), inventory);
        inventory.outside.reports = addresses.into_iter().map(report).collect();
        let (ports, checkers) = probes(&self.desired(), inventory);
        let probe = |port: String| {
            let endpoint = self.outside.get(&port.replace("2888", "2181").replace("3888", "2181"));
            let is_closed = self.has_closed_peer_ports && port.ends_with("888");
            let is_open = !is_closed && endpoint.is_some_and(|it| it.is_routed);
            (port, is_open.then_some(()).ok_or_else(|| ObserveError::Request("refused".into())))
        };
        if checkers.iter().any(|checker| self.ask(checker).is_ok()) {
            inventory.outside.probes = ports.into_iter().map(probe).collect();
        }
    }

    /// Returns the report that the operator gets at `address`. Its traffic to its own site bypasses
    /// the load balancer and the firewall.
    fn ask(&self, address: &str) -> Result<ServerReport, ObserveError> {
        let is_reached = |it: &&Endpoint| match it.site == self.site {
            true => !self.lacks_hairpin,
            false => it.is_routed,
        };
        let endpoint = self.outside.get(address).filter(is_reached).filter(|_| !self.is_cut_off);
        let endpoint = endpoint.ok_or_else(|| ObserveError::Request("no connection".into()))?;
        let trusted = self.pki.secrets.get("x-certificates").map(|it| digests(&it.authorities));
        match endpoint.issuer.as_ref().zip(trusted) {
            Some((issuer, trusted)) if !trusted.contains(issuer) => {
                Err(ObserveError::Request("unknown CA".into()))
            }
            _ => Ok(endpoint.report.clone()),
        }
    }

    pub(super) fn write_shared(&mut self, write: &SharedWrite) -> Result<(), String> {
        if self.servers.shared.as_ref().map(|(version, _)| *version) != write.version {
            return Err("the server returned BadVersion".to_owned());
        }
        let data = serde_json::to_string(&write.state).unwrap();
        self.servers.shared = Some((write.version.map_or(0, |version| version + 1), data));
        Ok(())
    }
}
