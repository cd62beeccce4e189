//! Limits the writes that follow from one observation, for code that runs outside a plan.

use std::fmt::Display;
use std::time::{Duration, Instant};

use kube::{Resource, ResourceExt};
use planner::events::Event;
use serde_json::Value;

use crate::events::EventRecorder;
use crate::kubernetes::api_server::{RequestError, WRITE_TIMEOUT, apply_status, untyped, within};
use crate::lease::Guard;

/// The maximum age of the observation when a write starts. Another operator takes a resource over
/// only after twice this time.
const START_AGE_MAX: Duration = Duration::from_secs(15);
/// The maximum age of the observation while a write is in flight.
const IN_FLIGHT_AGE_MAX: Duration = Duration::from_secs(20);

/// The time in which an observation may lead to writes.
#[derive(Clone, Copy)]
pub struct WriteWindow<'a> {
    /// The guard that says whether this process holds the lease.
    pub guard: &'a Guard,
    /// When the observation began.
    pub observed_at: Instant,
}

impl WriteWindow<'_> {
    /// Whether a write may start.
    pub fn is_open(&self) -> bool {
        self.guard.has_lease() && self.observed_at.elapsed() <= START_AGE_MAX
    }

    /// Sends a write to the API server. Returns `None` if the write may not start, or was cancelled
    /// because the lease was lost.
    pub async fn write<T>(
        &self,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Option<Result<T, RequestError>> {
        if !self.is_open() {
            return None;
        }
        let limit = IN_FLIGHT_AGE_MAX.saturating_sub(self.observed_at.elapsed()).min(WRITE_TIMEOUT);
        tokio::select! {
            biased;
            result = within(limit, request) => Some(result),
            () = self.guard.lost() => None,
        }
    }

    /// Records the events, then applies the status of `resource`. See [`apply_status`] for
    /// `manager` and `version`, and [`Self::write`] for the result.
    pub(crate) async fn report<K: Resource<DynamicType = ()>>(
        &self,
        recorder: &EventRecorder,
        resource: &K,
        (manager, version): (&str, Option<String>),
        events: &[Event<impl Display>],
        status: Value,
    ) -> Option<Result<(), RequestError>> {
        if !self.is_open() {
            return None;
        }
        recorder.record_all(resource, events).await;
        let api = untyped::<K>(&recorder.client, &resource.namespace().unwrap_or_default());
        Some(self.write(apply_status(&api, resource, manager, version, status)).await?.map(drop))
    }
}
