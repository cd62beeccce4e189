//! One pass over one resource, in five steps: parse, collect, plan, execute, status.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::Status;
use kube::runtime::controller::Action;
use kube::{Api, Client, Resource, ResourceExt};
use planner::charge::{Charge, Contention, charge};
use planner::crd::{ZabCluster, ZabClusterStatus};
use planner::desired::{Desired, Settings};
use planner::events::{Notice, notices, other_operator};
use planner::inventory::{Inventory, Kind, ObjectKey};
use planner::memory::Memory;
use planner::names::{FIELD_MANAGER, super_secret};
use planner::observers;
use planner::outcome::Outcome;
use planner::plan::step::Step;
use planner::plan::{Clock, Plan, plan};
use planner::stalls::memory_after;
use planner::status::{own, status};
use planner::unreadable::{self, unreadable};
use serde_json::{Value, json};
use tracing::{info, warn};

use crate::api_server::{RequestError, WRITE_MAX, in_time, within};
use crate::collect::{api, ask, collect};
use crate::error::Error;
use crate::execute::{Writer, execute};
use crate::kept::{Kept, Key};
use crate::lease::Guard;
use crate::metrics::Metrics;
use crate::pacing::Pacing;
use crate::pools;
use crate::telling::Teller;

/// When to look again at pools of observers that something was done for.
const POOLS_AGAIN: Duration = Duration::from_secs(5);
/// A conflict is over as soon as the world is read again.
const NOT_NOW: Duration = Duration::from_secs(2);

/// The passes under way.
#[derive(Clone, Debug, Default)]
pub struct Passes(Arc<Mutex<HashMap<Key, Instant>>>);

impl Passes {
    /// Notes that a pass begins; it ends when the answer is dropped.
    pub fn begin(&self, key: &Key) -> impl Drop + use<> {
        struct Pass(Passes, Key);
        impl Drop for Pass {
            fn drop(&mut self) {
                self.0.0.lock().expect("no holder panics").remove(&self.1);
            }
        }
        self.0.lock().expect("no holder panics").insert(key.clone(), Instant::now());
        Pass(self.clone(), key.clone())
    }

    /// How long the oldest one has been under way, and of what it is.
    pub fn oldest(&self) -> Option<(Duration, Key)> {
        let passes = self.0.lock().expect("no holder panics");
        let (key, since) = passes.iter().min_by_key(|(_, since)| **since)?;
        Some((since.elapsed(), key.clone()))
    }
}

/// What passes need, and what they remember of each other.
pub struct Context {
    /// This operator, for `status.operator`: the same in every process that shares its Lease.
    pub operator: String,
    /// The API server.
    pub client: Client,
    /// Settings of the operator.
    pub settings: Settings,
    /// Metrics of the operator.
    pub metrics: Metrics,
    /// Whether this process may act.
    pub guard: Guard,
    /// Where events are recorded.
    pub teller: Teller,
    /// By namespace and name: what earlier samples said.
    pub memories: Mutex<HashMap<Key, Memory>>,
    /// By namespace and name: resources that another operator looks after.
    pub contentions: Mutex<HashMap<Key, Contention>>,
    /// What was read and has not changed since.
    pub kept: Kept,
    /// Passes under way, and since when.
    pub passes: Passes,
    /// Whose pass may begin.
    pub pacing: Pacing,
    /// When this process started.
    pub start: Instant,
    /// By namespace and name: passes that failed in a row.
    pub failures: Mutex<HashMap<Key, u32>>,
    /// By namespace and name: since when passes have failed without writing the status.
    pub failing_since: Mutex<HashMap<Key, Duration>>,
}

impl Context {
    fn memory(&self, key: &Key) -> Memory {
        self.memories.lock().expect("no holder panics").get(key).cloned().unwrap_or_default()
    }
}

/// What is to be known for a plan.
struct Look {
    cluster: ZabCluster,
    inventory: Inventory,
    at: Instant,
}

impl Look {
    /// Reads everything anew: the watch that caused a pass may lag behind what this process wrote
    /// last.
    async fn new(
        ctx: &Context,
        api: &Api<ZabCluster>,
        name: &str,
    ) -> Result<ControlFlow<Action, Self>, Error> {
        let at = Instant::now();
        let cluster = in_time(api.get_opt(name)).await.map_err(Error::Read)?;
        let lives = |cluster: &ZabCluster| cluster.metadata.deletion_timestamp.is_none();
        let Some(cluster) = cluster.filter(lives) else {
            return Ok(ControlFlow::Break(Action::await_change()));
        };
        let cluster = match take_charge(ctx, api, cluster).await? {
            ControlFlow::Continue(cluster) => cluster,
            ControlFlow::Break(wait) => return Ok(ControlFlow::Break(Action::requeue(wait))),
        };
        let recorded = own(cluster.status.clone().unwrap_or_default());
        let desired = Desired::read(&cluster, &ctx.settings);
        let inventory = collect(&ctx.client, &desired, recorded).await;
        Ok(ControlFlow::Continue(Self { cluster, inventory, at }))
    }

    fn plan(&self, ctx: &Context, memory: &Memory) -> Plan {
        let clock = Clock { now: Timestamp::now(), uptime: ctx.start.elapsed() };
        plan(&Desired::read(&self.cluster, &ctx.settings), &self.inventory, memory, clock)
    }
}

/// A pass over a resource of which nothing has changed but what its servers say. It ends with that,
/// unless there is something to write.
async fn stay_at_rest(ctx: &Context, cluster: &ZabCluster, key: &Key) -> Option<Action> {
    let at = Instant::now();
    let mut inventory = ctx.kept.get(key, &cluster.resource_version()?)?;
    if ctx.kept.is_secret_check_due(key, ctx.start.elapsed())
        && !is_secret_unchanged(ctx, key, &inventory).await
    {
        ctx.kept.changed(key);
        return None;
    }
    let observers = inventory.pools.seen.pods.as_ref().ok()?;
    let asked = futures::join!(ask(inventory.seen.pods.as_ref().ok()?), ask(observers));
    (inventory.seen.reports, inventory.pools.seen.reports) = asked;
    let look = Look { cluster: cluster.clone(), inventory, at };
    let memory = ctx.memory(key);
    let plan = look.plan(ctx, &memory);
    let status = status(&look.inventory, &plan, &Outcome::default(), Timestamp::now());
    let pools = observers::plan(&plan.report, &look.inventory);
    if !plan.steps.is_empty()
        || status != look.inventory.recorded
        || !pools::are_at_rest(&pools, &look.inventory, &key.1)
    {
        return None;
    }
    let memory = memory_after(&plan, &Outcome::default(), &look.inventory.recorded);
    ctx.memories.lock().expect("no holder panics").insert(key.clone(), memory);
    Some(Action::requeue(plan.wake))
}

/// Whether the Secret is still as `inventory` has it. The operator may not watch Secrets.
async fn is_secret_unchanged(
    ctx: &Context,
    (namespace, name): &Key,
    inventory: &Inventory,
) -> bool {
    let key = ObjectKey { kind: Kind::Secret, name: super_secret(name) };
    let kept = inventory.seen.objects.iter().find_map(|objects| objects.get(&key));
    let kept = kept.and_then(|kept| kept["metadata"]["resourceVersion"].as_str());
    let live = in_time(api(&ctx.client, namespace, key.kind).get_opt(&key.name)).await;
    live.is_ok_and(|live| live.and_then(|live| live.resource_version()).as_deref() == kept)
}

/// A pass over `seen`, a resource as the watch has it.
///
/// # Errors
/// When the resource cannot be read, a step was refused, or the status could not be written.
pub async fn reconcile(ctx: &Context, seen: &ZabCluster) -> Result<Action, Error> {
    let key = (seen.namespace().unwrap_or_default(), seen.name_any());
    if let Some(action) = stay_at_rest(ctx, seen, &key).await {
        return Ok(action);
    }
    let (namespace, name) = (key.0.as_str(), key.1.as_str());
    let api: Api<ZabCluster> = Api::namespaced(ctx.client.clone(), namespace);
    let mut mark = ctx.kept.mark(&key);
    let mut look = match Look::new(ctx, &api, name).await? {
        ControlFlow::Continue(look) => look,
        ControlFlow::Break(action) => return Ok(action),
    };
    let memory = ctx.memory(&key);
    let mut plan = look.plan(ctx, &memory);
    if plan.is_final() {
        mark = ctx.kept.mark(&key);
        look = match Look::new(ctx, &api, name).await? {
            ControlFlow::Continue(look) => look,
            ControlFlow::Break(action) => return Ok(action),
        };
        plan = look.plan(ctx, &memory).confirming(&plan);
    }
    let Look { cluster, inventory, at: looked } = look;
    for _ in inventory.seen.reports.values().filter(|report| report.is_err()) {
        ctx.metrics.scrape_failed(namespace, name);
    }
    let writer = Writer {
        client: &ctx.client,
        guard: &ctx.guard,
        metrics: &ctx.metrics,
        namespace,
        name,
        looked,
    };
    let outcome = execute(&writer, plan.steps.clone()).await;
    let status = status(&inventory, &plan, &outcome, Timestamp::now());
    let before = &inventory.recorded;
    publish(ctx, &api, &cluster, before, &status, &outcome).await?;
    ctx.failing_since.lock().expect("no holder panics").remove(&key);
    let mut memory = memory_after(&plan, &outcome, before);
    let mut wake = plan.wake;
    let mut is_at_rest = plan.steps.is_empty() && status == *before;
    // Volumes may be refused to grow for ever.
    if plan.steps.iter().all(Step::is_for_volume) {
        let pools = observers::plan(&plan.report, &inventory);
        if !pools::are_at_rest(&pools, &inventory, name) {
            let outcome = pools::look_after(&writer, &ctx.teller, &pools, &inventory).await;
            outcome.note_leader_refusal(&mut memory);
            (wake, is_at_rest) = (wake.min(POOLS_AGAIN), false);
        }
    }
    if is_at_rest {
        let version = cluster.resource_version().unwrap_or_default();
        ctx.kept.keep(&key, mark, version, inventory);
    }
    // Only now: what the status does not say yet is to be noticed again.
    ctx.memories.lock().expect("no holder panics").insert(key, memory);

    let worst = outcome.failed.into_iter().max_by_key(|failure| failure.kind.is_error());
    match worst {
        Some(failure) if failure.kind.is_error() => {
            Err(Error::Execute { step: failure.step.to_string(), message: failure.message })
        }
        Some(_) => Ok(Action::requeue(NOT_NOW)),
        None => Ok(Action::requeue(wake)),
    }
}

/// Sees to it that no other operator looks after the resource: goes on with it, or leaves it alone
/// for a while.
async fn take_charge(
    ctx: &Context,
    api: &Api<ZabCluster>,
    cluster: ZabCluster,
) -> Result<ControlFlow<Duration, ZabCluster>, Error> {
    let key = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let recorded = own(cluster.status.clone().unwrap_or_default());
    let (operator, contender) = (recorded.operator.as_deref(), recorded.contender.as_deref());
    let own = ctx.operator.as_str();
    let charge = {
        let mut contentions = ctx.contentions.lock().expect("no holder panics");
        let mut memory = contentions.remove(&key);
        let charge = charge(own, operator, contender, &mut memory, ctx.start.elapsed());
        contentions.extend(memory.map(|memory| (key, memory)));
        charge
    };
    let named = |operator: Option<&str>, contender: Option<&str>| ZabClusterStatus {
        operator: operator.map(str::to_owned),
        contender: contender.map(str::to_owned),
        ..recorded.clone()
    };
    match charge {
        Charge::Ours => Ok(ControlFlow::Continue(cluster)),
        Charge::Take => {
            let ours = named(Some(own), None);
            write_status(ctx, api, &cluster, &recorded, &ours).await.map(ControlFlow::Continue)
        }
        Charge::Ask(wait) => {
            info!(operator, "asking whether that operator still looks after the resource");
            write_status(ctx, api, &cluster, &recorded, &named(operator, Some(own))).await?;
            Ok(ControlFlow::Break(wait))
        }
        Charge::Wait(wait) => Ok(ControlFlow::Break(wait)),
        Charge::Answered(wait) => {
            let notice = other_operator(own, operator.unwrap_or_default());
            ctx.teller.tell(&cluster.object_ref(&()), &notice).await;
            Ok(ControlFlow::Break(wait))
        }
    }
}

/// Tells what changed, then writes the status if it did. One that dies between the two tells it
/// again; the other way round nobody would ever hear of it.
async fn publish(
    ctx: &Context,
    api: &Api<ZabCluster>,
    cluster: &ZabCluster,
    before: &ZabClusterStatus,
    after: &ZabClusterStatus,
    outcome: &Outcome,
) -> Result<(), Error> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    if !ctx.guard.is_held() {
        return Err(Error::LeaseLost);
    }
    for notice in notices(before, after, outcome) {
        ctx.teller.tell(&cluster.object_ref(&()), &notice).await;
    }
    if before != after {
        write_status(ctx, api, cluster, before, after).await?;
    }
    ctx.metrics.show((&namespace, &name), cluster.spec.replicas, before, after);
    Ok(())
}

/// Replaces the status `before` by `after`, if it is still that of this resource and this process
/// may act.
async fn write_status(
    ctx: &Context,
    api: &Api<ZabCluster>,
    cluster: &ZabCluster,
    before: &ZabClusterStatus,
    after: &ZabClusterStatus,
) -> Result<ZabCluster, Error> {
    if !ctx.guard.is_held() {
        return Err(Error::LeaseLost);
    }
    replace_status(api, cluster, before, after).await.map_err(Error::Status)
}

async fn replace_status(
    api: &Api<ZabCluster>,
    cluster: &ZabCluster,
    before: &ZabClusterStatus,
    after: &ZabClusterStatus,
) -> Result<ZabCluster, RequestError> {
    let name = cluster.name_any();
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let patch = |version: Option<String>| {
        json!({
            "apiVersion": ZabCluster::api_version(&()),
            "kind": ZabCluster::kind(&()),
            "metadata": { "uid": cluster.uid(), "resourceVersion": version },
            "status": after,
        })
    };
    let read = Patch::Apply(patch(cluster.resource_version()));
    match within(WRITE_MAX, api.patch_status(&name, &params, &read)).await {
        Err(error) if error.answer().is_some_and(Status::is_conflict) => {
            // That the spec was edited meanwhile does not matter: the status says which generation
            // it answers. That somebody else wrote the status does.
            let current = in_time(api.get(&name)).await?;
            if own(current.status.clone().unwrap_or_default()) != *before {
                return Err(error);
            }
            let again = Patch::Apply(patch(current.resource_version()));
            within(WRITE_MAX, api.patch_status(&name, &params, &again)).await
        }
        written => written,
    }
}

/// Says of a resource that cannot be read that it cannot.
///
/// # Errors
/// When that could not be written.
pub async fn report_unreadable(ctx: &Context, key: &Key, error: &str) -> Result<(), Error> {
    let kind = ApiResource::erase::<ZabCluster>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(ctx.client.clone(), &key.0, &kind);
    let resource = in_time(api.get_opt(&key.1)).await.map_err(Error::Read)?;
    let Some(resource) = resource else { return Ok(()) };
    let value = serde_json::to_value(&resource).expect("what was read is plain data");
    let change = unreadable(&value, &ctx.operator, error, Timestamp::now());
    report(ctx, key, &resource.object_ref(&kind), change).await
}

/// Takes note of how a pass over `seen` has ended. When passes have failed past their deadline
/// without writing the status, it sets `Stalled` from the watch's copy, which needs no read.
pub async fn note_result(ctx: &Context, seen: &ZabCluster, result: &Result<Action, Error>) {
    let key = (seen.namespace().unwrap_or_default(), seen.name_any());
    let error = match result {
        Err(error @ (Error::Read(_) | Error::Status(_) | Error::Late(_))) => error,
        Err(Error::LeaseLost) => return,
        // The status tells of these.
        Ok(_) | Err(Error::Execute { .. } | Error::Malformed(_)) => {
            ctx.failing_since.lock().expect("no holder panics").remove(&key);
            return;
        }
    };
    let uptime = ctx.start.elapsed();
    let since =
        *ctx.failing_since.lock().expect("no holder panics").entry(key.clone()).or_insert(uptime);
    if !unreadable::is_overdue(uptime.saturating_sub(since)) || !ctx.guard.is_held() {
        return;
    }
    // The metric shows it even when the API server takes no write.
    ctx.metrics.stalled(&key.0, &key.1);
    let value = serde_json::to_value(seen).expect("what was read is plain data");
    let change = unreadable::failing(&value, &ctx.operator, &error.to_string(), Timestamp::now());
    if let Err(error) = report(ctx, &key, &seen.object_ref(&()), change).await {
        warn!(%error, "the condition Stalled could not be set");
    }
}

/// Records the event and merges the patch into the status, if there is a change.
async fn report(
    ctx: &Context,
    (namespace, name): &Key,
    about: &ObjectReference,
    change: Option<(Notice, Value)>,
) -> Result<(), Error> {
    let Some((notice, patch)) = change else { return Ok(()) };
    ctx.metrics.stalled(namespace, name);
    ctx.teller.tell(about, &notice).await;
    let kind = ApiResource::erase::<ZabCluster>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(ctx.client.clone(), namespace, &kind);
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..Default::default() };
    let patched = within(WRITE_MAX, api.patch_status(name, &params, &Patch::Merge(patch))).await;
    patched.map(drop).map_err(Error::Status)
}

/// Forgets what was remembered of a resource that is gone.
pub fn forget(ctx: &Context, key: &Key) {
    ctx.memories.lock().expect("no holder panics").remove(key);
    ctx.contentions.lock().expect("no holder panics").remove(key);
    ctx.kept.forget(key);
    ctx.failures.lock().expect("no holder panics").remove(key);
    ctx.failing_since.lock().expect("no holder panics").remove(key);
    ctx.metrics.forget(&key.0, &key.1);
}
