//! Real servers on the loopback interface, which start from the files that the operator renders.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use planner::crd::ZabCluster;
use planner::model::desired::{Desired, Settings};
use planner::model::ensemble::Ensemble;
use planner::model::quorum::ServerId;
use planner::names::{DYNAMIC_CFG_KEY, ZOO_CFG_KEY};
use planner::objects::{config_map, pods};
use planner::observed::server_report::ServerReport;
use planner::stored::members_json::MemberTable;
use serde_json::json;
use tempfile::TempDir;
use testkit::wait::{TIMEOUT, block_on, poll_for};
use zab_operator::servers::session::Credentials;
use zab_operator::servers::{password, scrape};

use crate::server_thread::ServerThread;

/// The password of `super`.
const PASSWORD: &str = "secret";
const LOGIN: &str = "super:secret";

/// An ensemble and the configuration files that the operator renders for it.
pub(crate) struct Rendered {
    pub(crate) desired: Desired,
    pub(crate) ensemble: Ensemble,
    pub(crate) zoo_cfg: String,
    pub(crate) dynamic: String,
}

pub(crate) fn rendered(voters: usize) -> Rendered {
    let cluster: ZabCluster = serde_json::from_value(json!({
        "apiVersion": "zab.dev/v1",
        "kind": "ZabCluster",
        "metadata": { "name": "x", "namespace": "ns", "uid": "u", "generation": 1 },
        "spec": { "replicas": voters, "config": { "tickTime": "200" } },
    }))
    .unwrap();
    let settings = Settings {
        server_image_repository: "zab-server".to_owned(),
        server_version: "1.0".to_owned(),
        site: String::new(),
        can_resize_pods: false,
        cluster_domain: None,
        is_domain_explicit: false,
    };
    let desired = Desired::read(&cluster, &settings);
    let placement = &desired.servers.placement;
    let ensemble = Ensemble::bootstrap("e", "x", &desired.counts, placement, &BTreeMap::new());
    let text = |object: planner::objects::Object, key: &str| {
        object.value["data"][key].as_str().unwrap().to_owned()
    };
    Rendered {
        zoo_cfg: text(config_map::revision(&desired, &pods::revision(&desired)), ZOO_CFG_KEY),
        dynamic: text(config_map::members(&desired, &MemberTable::new(&ensemble)), DYNAMIC_CFG_KEY),
        ensemble,
        desired,
    }
}

/// The directory and ports of one server on this machine.
pub(crate) struct LocalServer {
    id: ServerId,
    pod: String,
    pub(crate) directory: PathBuf,
    quorum: u16,
    election: u16,
    pub(crate) client: u16,
    pub(crate) metrics: u16,
}

/// Servers on the loopback interface, each with its own directory.
pub(crate) struct Servers {
    /// The IP address that all servers share.
    pub(crate) host: IpAddr,
    locals: Vec<LocalServer>,
    /// Whether newly started servers may start with an empty database.
    pub(crate) is_bootstrapping: bool,
    running: BTreeMap<ServerId, ServerThread>,
    _scratch: TempDir,
}

impl Servers {
    pub(crate) fn new(rendered: &Rendered, replacements: &[(&str, &str)]) -> Self {
        Self::at(Ipv4Addr::LOCALHOST.into(), rendered, replacements)
    }

    /// Writes the rendered files to each server's directory, with local addresses in place of the
    /// pod addresses. `replacements` are applied to the member list first.
    pub(crate) fn at(host: IpAddr, rendered: &Rendered, replacements: &[(&str, &str)]) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let locals = rendered.ensemble.members.iter().map(|member| {
            let [quorum, election, client, metrics] = [(); 4].map(|()| testkit::free_port(host));
            let directory = scratch.path().join(member.id.to_string());
            let (id, pod) = (member.id, member.pod.clone());
            LocalServer { id, pod, directory, quorum, election, client, metrics }
        });
        let locals: Vec<LocalServer> = locals.collect();
        for local in &locals {
            std::fs::create_dir_all(local.directory.join("data")).unwrap();
            let file = local.directory.join(DYNAMIC_CFG_KEY);
            let zoo_cfg = rendered
                .zoo_cfg
                .replace("/conf/zoo.cfg.dynamic", file.to_str().unwrap())
                .replace("dataDir=/data", &format!("dataDir={}/data", local.directory.display()));
            std::fs::write(local.directory.join(ZOO_CFG_KEY), zoo_cfg).unwrap();
        }
        let running = BTreeMap::new();
        let servers = Self { host, locals, is_bootstrapping: true, running, _scratch: scratch };
        let mut dynamic = rendered.dynamic.clone();
        for (from, to) in replacements {
            dynamic = dynamic.replace(from, to);
        }
        servers.write_dynamic_config(&dynamic);
        servers
    }

    /// Replaces the pod addresses in member lines with local addresses.
    pub(crate) fn localized(&self, lines: &str) -> String {
        let line = |line: &str| {
            let matches_line =
                |local: &&LocalServer| line.starts_with(&format!("server.{}=", local.id));
            let Some(local) = self.locals.iter().find(matches_line) else {
                return format!("{line}\n");
            };
            let pod = format!("{}.x-peers.ns.svc:2888:3888", local.pod);
            assert!(line.contains(&pod), "{line}");
            let peer_ports =
                format!("{}:{}", SocketAddr::new(self.host, local.quorum), local.election);
            let client = format!(";{}", SocketAddr::new(self.host, local.client));
            format!("{}\n", line.replace(&pod, &peer_ports).replace(";2181", &client))
        };
        lines.lines().map(line).collect()
    }

    /// Writes the dynamic configuration file that servers read at startup.
    pub(crate) fn write_dynamic_config(&self, dynamic: &str) {
        let dynamic = self.localized(dynamic);
        for local in &self.locals {
            std::fs::write(local.directory.join(DYNAMIC_CFG_KEY), &dynamic).unwrap();
        }
    }

    pub(crate) fn local(&self, id: u8) -> &LocalServer {
        self.locals.iter().find(|local| local.id == ServerId(id)).unwrap()
    }

    /// Starts a server in a thread of this process, with the environment of its container.
    pub(crate) fn start(&mut self, id: u8) {
        let local = self.local(id);
        let environment: BTreeMap<String, String> = [
            ("ZAB_MYID", local.id.to_string()),
            ("ZAB_DB_AUTOCREATE", self.is_bootstrapping.to_string()),
            ("ZAB_DIGEST_AUTHENTICATION_PROVIDER_SUPER_DIGEST", password::digest(PASSWORD)),
            ("ZAB_CLIENT_PORT", local.client.to_string()),
            ("ZAB_CLIENT_PORT_ADDRESS", self.host.to_string()),
            ("ZAB_METRICS_PROVIDER_HTTP_HOST", self.host.to_string()),
            ("ZAB_METRICS_PROVIDER_HTTP_PORT", local.metrics.to_string()),
            ("ZAB_QUORUM_LISTEN_ON_ALL_IPS", "false".to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .into();
        let server = ServerThread::start(&local.directory.join(ZOO_CFG_KEY), environment);
        self.running.insert(ServerId(id), server);
    }

    /// Stops a server without a graceful shutdown, as a node failure does.
    pub(crate) fn kill(&mut self, id: u8) {
        self.running.remove(&ServerId(id)).unwrap().kill();
    }

    /// Scrapes a server as the operator does.
    pub(crate) fn report(&self, id: u8) -> anyhow::Result<ServerReport> {
        let address = SocketAddr::new(self.host, self.local(id).metrics);
        let metrics = block_on(scrape::get(address, "/metrics"))?;
        let status = block_on(scrape::get(address, "/status"))?;
        // The operator must be able to parse the metrics of a real server in any state.
        let report =
            ServerReport::parse(&metrics).unwrap_or_else(|error| panic!("{error}:\n{metrics}"));
        Ok(report.with_status(api::status::Status::parse(&status).expect("a valid /status")))
    }

    /// Waits until the reports of the servers `ids` satisfy `awaited`, and returns them.
    pub(crate) fn reports(
        &self,
        ids: &[u8],
        awaited: impl Fn(&[ServerReport]) -> bool,
    ) -> Vec<ServerReport> {
        let check = || {
            let reports = ids.iter().map(|id| self.report(*id)).collect::<Result<Vec<_>, _>>()?;
            anyhow::ensure!(awaited(&reports), "{reports:#?}");
            Ok(Some(reports))
        };
        poll_for(TIMEOUT, "the expected reports", check).unwrap()
    }
}

pub(crate) fn ids(ids: &[u8]) -> BTreeSet<ServerId> {
    ids.iter().copied().map(ServerId).collect()
}

/// Bootstraps an ensemble of three servers, and returns its ensemble id.
pub(crate) fn formed(servers: &mut Servers) -> String {
    for id in [1, 2, 3] {
        servers.start(id);
    }
    let named = |reports: &[ServerReport]| reports.iter().all(|it| it.ensemble_id.is_some());
    let reports = servers.reports(&[1, 2, 3], named);
    let id = reports[0].ensemble_id.clone().unwrap();
    assert!(reports.iter().all(|it| it.ensemble_id.as_ref() == Some(&id)), "{reports:?}");
    id
}

/// Copies a directory. A moved directory would still be in use, because threads of a killed server
/// keep running in this process.
pub(crate) fn copy_all(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        match path.is_dir() {
            true => copy_all(&path, &target),
            false => drop(std::fs::copy(&path, &target).unwrap()),
        }
    }
}

pub(crate) fn credentials() -> Credentials {
    Credentials::new(LOGIN)
}
