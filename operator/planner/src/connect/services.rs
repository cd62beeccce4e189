//! Plans the numbered Services of an ensemble or a pool, and decides which of them clients get. It
//! also plans the discovery Service, which is optional too.

use serde_json::Value;

use super::groups::{self, Group};
use crate::crd::spec::ClientTlsMode;
use crate::crd::status::ConnectionStatus;
use crate::error::Refusal;
use crate::model::connection::{ADDRESSES_MIN, numbered_services};
use crate::model::desired::Desired;
use crate::model::ensemble::{PodSlot, pod_slots};
use crate::model::pool::DesiredPool;
use crate::names;
use crate::objects::{self, Object, service};
use crate::observed::certificates::CertificateSource;
use crate::observed::inventory::{Inventory, Kind, ObjectKey};
use crate::observed::server::Server;
use crate::plan::Report;
use crate::plan::provision::correct_drift;
use crate::plan::step::Step;

/// The plan for the Services of an ensemble or a pool.
#[derive(Default)]
pub(super) struct ServicesPlan {
    pub steps: Vec<Step>,
    pub status: ConnectionStatus,
    /// The hosts in `status`, each with the group that it leads to now.
    pub handed_out: Vec<(String, Group)>,
}

/// What the plan needs to know about the owner of the Services.
struct Context<'a> {
    desired: &'a Desired,
    inventory: &'a Inventory,
    pool: Option<&'a DesiredPool>,
    /// The name of the Service for all pods.
    client_service: String,
    slots: Vec<PodSlot>,
    servers: Vec<&'a Server>,
    /// Whether clients use TLS, or are about to.
    has_tls_clients: bool,
}

/// Plans the Services of `pool`, or else those of the voters.
pub(super) fn plan(
    report: &Report,
    inventory: &Inventory,
    pool: Option<&DesiredPool>,
) -> ServicesPlan {
    let context = Context::new(report, inventory, pool);
    let services = numbered_services(context.desired, context.pool);
    let mut plan = ServicesPlan::default();
    plan.status.pool = context.pool.map(|pool| pool.name.clone());
    // One server needs only its client Service. Addresses that clients already have stay.
    if context.slots.len() <= 1 && services.iter().all(|name| context.owned(name).is_err()) {
        return plan;
    }
    let current = services.iter().map(|it| context.owned(it).map_or(Group::All, Group::of_service));
    let current: Vec<Group> = current.collect();
    let assigned = groups::assign(&context.slots, &current, pool.is_some());
    for ((name, current), assigned) in services.iter().zip(current).zip(assigned) {
        let is_up = context.servers.iter().any(|it| assigned.contains(&it.member) && it.is_up());
        plan.steps.extend(context.write(name, if is_up { &assigned } else { &current }));
        let host = names::service_host(name, &context.desired.namespace);
        match context.owned(name).and_then(|_| context.check_certificate(&host)) {
            Ok(()) => plan.handed_out.push((host, current)),
            Err(Refusal(problem)) => plan.status.message = plan.status.message.or(Some(problem)),
        }
    }
    if plan.handed_out.len() < ADDRESSES_MIN {
        plan.handed_out.clear();
        let effect = format!("The connect string names only Service {}.", context.client_service);
        plan.status.message = plan.status.message.map(|problem| format!("{effect} {problem}"));
    }
    plan.status.hosts = plan.handed_out.iter().map(|(host, _)| host.clone()).collect();
    plan
}

/// Returns the step that writes the discovery Service, if it needs one. The servers of a site have
/// no use for it, because they dial each other at outside addresses.
pub(super) fn plan_discovery(report: &Report, inventory: &Inventory) -> Option<Step> {
    let context = Context::new(report, inventory, None);
    context.owned(&context.client_service).ok()?;
    let is_needed = context.slots.len() > 1 && report.desired.sites.local().is_none();
    is_needed.then(|| context.apply(service::discovery(context.desired)))?
}

impl<'a> Context<'a> {
    fn new(report: &'a Report, inventory: &'a Inventory, pool: Option<&'a DesiredPool>) -> Self {
        let desired = &report.desired;
        let of_ensemble = Self {
            desired,
            inventory,
            pool: None,
            client_service: names::client_service(&desired.name),
            slots: pod_slots(&desired.name, &desired.counts),
            servers: report.servers.iter().collect(),
            has_tls_clients: [report.tls.client(), desired.servers.tls.client]
                != [ClientTlsMode::Disabled; 2],
        };
        let Some(pool) = pool else { return of_ensemble };
        let is_in_pool =
            |it: &&Server| it.pod.as_ref().is_some_and(|pod| pod.pool.as_ref() == Some(&pool.name));
        Self {
            pool: Some(pool),
            client_service: pool.name.clone(),
            slots: pool.slots.clone(),
            servers: report.observers.iter().filter(is_in_pool).collect(),
            ..of_ensemble
        }
    }

    fn live(&self, name: &str) -> Option<&Value> {
        let observed = self.pool.map_or(&self.inventory.group, |_| &self.inventory.pools.observers);
        let key = ObjectKey { kind: Kind::Service, name: name.to_owned() };
        observed.objects.as_ref().ok()?.get(&key).map(AsRef::as_ref)
    }

    /// Returns the Service `name` if it exists and belongs to the owner.
    fn owned(&self, name: &str) -> Result<&Value, Refusal> {
        let is_own = |live| match self.pool {
            Some(pool) => objects::is_owned_by_pool(live, pool),
            None => objects::is_owned_by_cluster(live, self.desired),
        };
        match self.live(name) {
            Some(live) if is_own(live) => Ok(live),
            Some(live) => Err(Refusal(format!(
                "Service {name} ({}) has a name that the operator needs. Delete or rename it.",
                objects::describe_owner(live)
            ))),
            None => Err(Refusal(format!(
                "Service {name} does not exist yet. If that lasts, check the ZabCluster's events."
            ))),
        }
    }

    /// Returns the step that makes the Service `name` select `group`, if it needs one.
    fn write(&self, name: &str, group: &Group) -> Option<Step> {
        let whole = self.owned(&self.client_service).ok()?;
        let mut object = service::numbered(self.desired, name, whole, group.label())?;
        if let Some(pool) = self.pool {
            object = object.owned_by_pool(pool);
        }
        self.apply(object)
    }

    fn apply(&self, object: Object) -> Option<Step> {
        let name = object.key.name.clone();
        match self.live(&name) {
            None => Some(Step::Apply(object.if_absent())),
            Some(_) => correct_drift(object, self.owned(&name).ok()?),
        }
    }

    /// Checks that a TLS client can connect to `host`, also after the pending certificate change.
    fn check_certificate(&self, host: &str) -> Result<(), Refusal> {
        let mut certificates = self.inventory.certificates.iter().flatten();
        let Some(certificates) = certificates.next().filter(|_| self.has_tls_clients) else {
            return Ok(());
        };
        let next = certificates.source.as_ref().and_then(|secret| secret.leaf.as_ref());
        if next.is_some_and(|leaf| !leaf.covers(host)) {
            let (source, name) = CertificateSource::of(self.desired);
            let advice = match source {
                CertificateSource::Operator => "The operator is issuing a new one",
                CertificateSource::CertManager => "Check that cert-manager issues a new one",
                CertificateSource::Secret => "Add the names of all numbered Services to it",
            };
            return Err(Refusal(format!(
                "The certificate in Secret {name} lacks {host}. {advice}."
            )));
        }
        // During a renewal, the servers have an earlier certificate that covers the host too.
        let mut recorded = self.inventory.recorded.connections.iter().flat_map(|it| &it.hosts);
        let is_handed_out = recorded.any(|it| it == host);
        let mounted = certificates.mounted.as_ref().and_then(|secret| secret.leaf.as_ref());
        let mut served =
            self.servers.iter().filter_map(|it| it.report.as_ref()?.client_tls.as_ref());
        let is_served = mounted.map_or(is_handed_out, |leaf| {
            leaf.covers(host)
                && (is_handed_out || served.all(|it| it.certificate_sha256 == leaf.sha256))
        });
        let waiting = || Refusal(format!("The servers have yet to load a certificate for {host}."));
        is_served.then_some(()).ok_or_else(waiting)
    }
}
