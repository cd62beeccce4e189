//! The parts of the model that the sites of one ensemble share: the members' lines, the znode, and
//! the network between the sites.

use std::collections::BTreeMap;

use planner::model::address::MemberList;
use planner::names::{self, DYNAMIC_CFG_KEY};
use planner::observed::inventory::{Inventory, Kind};
use planner::observed::server_report::ServerReport;
use planner::observed::sites::{addresses, are_used, unverified};
use planner::plan::step::SharedWrite;
use serde_json::json;

use super::{World, key};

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

    /// Returns the report of each server that has a Service with a client port, by its address.
    pub(crate) fn outside_reports(&self) -> BTreeMap<String, ServerReport> {
        let table = self.table().transpose().unwrap();
        let members = table.into_iter().flat_map(|stored| stored.table.members);
        let reachable = members.filter_map(|member| {
            let service = self.objects.get(&key(Kind::Service, &member.pod))?;
            let report =
                self.servers.report(&member.pod, self.now).filter(|it| it.hold.is_none())?;
            let report =
                self.with_members(&member.pod, self.with_certificates(&member.pod, report));
            (service["spec"]["ports"][0]["name"] == "client")
                .then_some((member.address?.client(), report))
        });
        reachable.collect()
    }

    /// Adds the member list and the znode to the report of the server in `pod`.
    pub(super) fn with_members(&self, pod: &str, report: ServerReport) -> ServerReport {
        let (version, voters) = self.servers.known.get(pod).cloned().unwrap_or_default();
        let lines = match version {
            0 => self.servers.first_lines.get(pod).cloned().unwrap_or_default(),
            _ => self.servers.lines.clone(),
        };
        let voters = lines.into_iter().filter(|(id, _)| voters.contains(id)).collect();
        let members = Some(MemberList { version, voters });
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
        let report = |address: String| {
            let report = self.outside.get(&address).filter(|_| !self.is_cut_off).cloned();
            (address, report.ok_or_else(|| "no connection".to_owned()))
        };
        let connect = |address: String| match address.ends_with("888") {
            true if self.has_closed_peer_ports => (address, Err("refused".to_owned())),
            true if !self.is_cut_off => (address, Ok(())),
            _ => (address.clone(), report(address).1.map(drop)),
        };
        inventory.outside.connections = unverified(inventory).into_iter().map(connect).collect();
        if !self.site.is_empty() && are_used(&self.desired(), inventory) {
            let addresses = addresses(&self.desired(), inventory);
            inventory.outside.reports = addresses.into_iter().map(report).collect();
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
