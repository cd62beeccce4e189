//! Leader election among operator processes, with a Lease. The process exits if it loses the Lease.
//!
//! A candidate considers the holder dead when the Lease has not changed for a duration measured on
//! its own monotonic clock. Timestamps from different hosts are never compared. Every write is
//! conditional on the version that was read, so only one of two candidates succeeds. A holder that
//! cannot renew stops acting before a candidate can take over, because its deadline is shorter than
//! the candidates' wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::core::Status;
use kube::{Api, Client};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::kubernetes::api_server::{RequestError, with_timeout};

/// How long candidates wait after the Lease last changed.
const DURATION: Duration = Duration::from_secs(15);
/// How long a holder may act after its last renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// How often a holder renews the Lease, and a candidate reads it.
const PERIOD: Duration = Duration::from_secs(2);
/// How often a write in flight checks the guard: a small part of the 5 s between
/// [`RENEW_DEADLINE`] and [`DURATION`].
const GUARD_POLL: Duration = Duration::from_millis(100);

/// Tracks whether the Lease was renewed recently enough for this process to act.
#[derive(Clone)]
pub struct Guard {
    start: Instant,
    renewed_ms: Arc<AtomicU64>,
    given_up: Arc<AtomicBool>,
}

impl Guard {
    fn new() -> Self {
        Self {
            start: Instant::now(),
            renewed_ms: Arc::new(AtomicU64::new(0)),
            given_up: Arc::new(AtomicBool::new(false)),
        }
    }

    /// Permanently forbids this process to act.
    pub fn give_up(&self) {
        self.given_up.store(true, Ordering::Release);
    }

    fn renewed(&self, at: Instant) {
        let ms = at.duration_since(self.start).as_millis();
        self.renewed_ms.store(u64::try_from(ms).unwrap_or(u64::MAX), Ordering::Release);
    }

    /// Whether this process may act now.
    pub fn has_lease(&self) -> bool {
        if self.given_up.load(Ordering::Acquire) {
            return false;
        }
        let renewed = Duration::from_millis(self.renewed_ms.load(Ordering::Acquire));
        self.start.elapsed().saturating_sub(renewed) < RENEW_DEADLINE
    }

    /// Returns when this process may no longer act, seconds before a candidate can take over.
    pub async fn lost(&self) {
        while self.has_lease() {
            sleep(GUARD_POLL).await;
        }
    }
}

/// The result of an attempt to renew the Lease.
enum Renewal {
    /// The Lease was renewed.
    Renewed(Box<Lease>),
    /// The process with this identity holds the Lease.
    TakenBy(String),
}

/// A candidate's latest observation of the Lease.
struct LeaseObservation {
    version: String,
    holder: Option<String>,
    /// When this version was first observed.
    since: Instant,
}

/// A candidate for the Lease.
pub struct Election {
    api: Api<Lease>,
    lease: String,
    identity: String,
}

impl Election {
    /// Creates a candidate for `lease`. `identity` must be unique to this process.
    pub fn new(client: Client, namespace: &str, lease: &str, identity: String) -> Self {
        Self { api: Api::namespaced(client, namespace), lease: lease.to_owned(), identity }
    }

    /// Waits until this process holds the Lease.
    pub async fn acquire(&self) -> (Guard, Lease) {
        let mut observed: Option<LeaseObservation> = None;
        loop {
            match self.try_acquire(&mut observed).await {
                Ok(Some(acquired)) => return acquired,
                Ok(None) => {}
                Err(error) => {
                    warn!(error = format!("{error:#}"), "failed to acquire the lease; retrying")
                }
            }
            sleep(PERIOD).await;
        }
    }

    async fn try_acquire(
        &self,
        observed: &mut Option<LeaseObservation>,
    ) -> anyhow::Result<Option<(Guard, Lease)>> {
        let guard = Guard::new();
        let before = Instant::now();
        let lease = with_timeout(self.api.get_opt(&self.lease))
            .await
            .context("failed to read the lease")?;
        let Some(lease) = lease else {
            let created = with_timeout(self.api.create(&PostParams::default(), &self.record(None)))
                .await
                .context("failed to create the lease")?;
            info!(identity = self.identity, "lease created");
            guard.renewed(before);
            return Ok(Some((guard, created)));
        };
        let spec = lease.spec.clone().unwrap_or_default();
        let holder = spec.holder_identity.filter(|holder| !holder.is_empty());
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        let unchanged_for = match observed {
            Some(observed) if observed.version == version => observed.since.elapsed(),
            _ => {
                if observed.as_ref().is_none_or(|observed| observed.holder != holder) {
                    info!(holder, "standing by");
                }
                *observed = Some(LeaseObservation {
                    version,
                    holder: holder.clone(),
                    since: Instant::now(),
                });
                Duration::ZERO
            }
        };
        let free = match &holder {
            None => true,
            Some(holder) => *holder == self.identity || unchanged_for > DURATION,
        };
        if !free {
            return Ok(None);
        }
        let record = self.record(Some(&lease));
        let taken =
            with_timeout(self.api.replace(&self.lease, &PostParams::default(), &record)).await;
        let taken = taken.context("failed to update the lease")?;
        info!(identity = self.identity, from = holder, "lease acquired");
        guard.renewed(before);
        Ok(Some((guard, taken)))
    }

    /// Renews the Lease until renewals have failed for too long or another process holds it.
    /// Returns the error that describes the loss.
    pub async fn keep_renewing(&self, guard: &Guard, mut lease: Lease) -> anyhow::Error {
        loop {
            sleep(PERIOD).await;
            let before = Instant::now();
            match timeout(RENEW_DEADLINE / 2, self.renew(&lease)).await {
                Ok(Ok(Renewal::Renewed(renewed))) => {
                    guard.renewed(before);
                    lease = *renewed;
                }
                Ok(Ok(Renewal::TakenBy(holder))) => {
                    guard.give_up();
                    return anyhow::anyhow!("the lease was lost; current holder: {holder}");
                }
                Ok(Err(error)) => warn!(error = format!("{error:#}"), "failed to renew the lease"),
                Err(_) => warn!("timed out renewing the lease"),
            }
            if !guard.has_lease() {
                return anyhow::anyhow!(
                    "the lease was not renewed in time, so another operator may take over"
                );
            }
        }
    }

    async fn renew(&self, lease: &Lease) -> anyhow::Result<Renewal> {
        let record = self.record(Some(lease));
        match with_timeout(self.api.replace(&self.lease, &PostParams::default(), &record)).await {
            Ok(lease) => Ok(Renewal::Renewed(Box::new(lease))),
            Err(error) if error.status().is_some_and(Status::is_conflict) => {
                // Either an earlier renewal succeeded without a response, or another process holds
                // the Lease.
                let current = with_timeout(self.api.get(&self.lease))
                    .await
                    .context("failed to read the lease")?;
                let holder = current.spec.as_ref().and_then(|spec| spec.holder_identity.as_ref());
                if holder != Some(&self.identity) {
                    return Ok(Renewal::TakenBy(holder.cloned().unwrap_or("none".to_owned())));
                }
                let record = self.record(Some(&current));
                let replaced =
                    with_timeout(self.api.replace(&self.lease, &PostParams::default(), &record))
                        .await;
                replaced
                    .context("failed to update the lease")
                    .map(|lease| Renewal::Renewed(Box::new(lease)))
            }
            Err(error) => Err(error).context("failed to update the lease"),
        }
    }

    /// Releases the Lease, so that another process can take over without waiting.
    pub async fn release(&self) {
        let release = async {
            let mut lease = with_timeout(self.api.get(&self.lease)).await?;
            let spec = lease.spec.get_or_insert_default();
            if spec.holder_identity.as_ref() == Some(&self.identity) {
                spec.holder_identity = None;
                with_timeout(self.api.replace(&self.lease, &PostParams::default(), &lease)).await?;
                info!("lease released");
            }
            Ok::<(), RequestError>(())
        };
        match timeout(RENEW_DEADLINE / 2, release).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "failed to release the lease"),
            Err(_) => warn!("timed out releasing the lease"),
        }
    }

    /// Builds a Lease that names this process as the holder, as an update of `current`.
    fn record(&self, current: Option<&Lease>) -> Lease {
        let old = current.and_then(|lease| lease.spec.clone()).unwrap_or_default();
        let now = Some(MicroTime(Timestamp::now()));
        let same = old.holder_identity.as_ref() == Some(&self.identity);
        let transitions = old.lease_transitions.unwrap_or(0);
        Lease {
            metadata: current.map_or_else(
                || ObjectMeta { name: Some(self.lease.clone()), ..ObjectMeta::default() },
                |lease| lease.metadata.clone(),
            ),
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(DURATION.as_secs()).ok(),
                acquire_time: if same { old.acquire_time } else { now.clone() },
                renew_time: now,
                lease_transitions: Some(transitions + i32::from(!same && current.is_some())),
                ..LeaseSpec::default()
            }),
        }
    }
}
