//! One reconcile of one key set. It refreshes the desired keys if the spec or a source may have changed, applies them
//! (`apply_keys.rs`), and reports the result in the status.

mod apply_keys;
mod finalize;
mod ready_state;

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::{Api, Resource, ResourceExt};
use mainstay_operator_api::MainstayKeySet;
use mainstay_operator_api::keyset::{KeySetReason, MainstayKeySetStatus};

use super::desired::budget::BudgetExceeded;
use super::desired::{self, DesiredKeys, sources};
use super::error::Error;
use super::set_state::{KIND, Memory, SetState, SetStates, Triggers};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::sessions::{HIBERNATED, Identity, Session};
use crate::reconciler::{events, status};
use apply_keys::refused_retry_interval;
use ready_state::ReadyState;

/// The desired keys are refreshed at least this often, in case a watch missed a change.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The retry interval while the cluster cannot be used.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The retry interval while the set needs too much memory. A change of the set or of its sources starts a reconcile
/// immediately.
const OVER_BUDGET_RETRY: Duration = Duration::from_secs(60);
/// The retry delay after another client changed a key or an object at the same time.
pub const CONFLICT_RETRY: Duration = Duration::from_millis(100);

/// The data of one reconcile.
pub struct Reconciler<'a> {
    pub states: &'a SetStates,
    pub context: &'a Context,
    pub set_state: &'a Arc<SetState>,
    pub set: &'a MainstayKeySet,
    pub object_name: &'a ObjectName,
}

/// Returns the delay until the next reconcile. With `None`, only a trigger starts the next one.
pub async fn run(
    states: &SetStates,
    set: &MainstayKeySet,
    object_name: &ObjectName,
) -> Result<Option<Duration>, Error> {
    states.wait_until_synced().await;
    let set_state = states.get(object_name);
    let mut memory = set_state.memory.lock().await;
    let triggers = set_state.take_triggers();
    let reconciler = Reconciler {
        states,
        context: &states.context,
        set_state: &set_state,
        set,
        object_name,
    };
    let outcome = reconciler.reconcile(&mut memory, triggers).await;
    match &outcome {
        Ok(delay) => memory.next_at = delay.map(|delay| Instant::now() + delay),
        Err(_) => set_state.mark_changed(),
    }
    outcome
}

impl Reconciler<'_> {
    pub fn api(&self) -> Api<MainstayKeySet> {
        self.context.api(Some(&self.object_name.namespace))
    }

    async fn reconcile(
        &self,
        memory: &mut Memory,
        triggers: Triggers,
    ) -> Result<Option<Duration>, Error> {
        if memory.uid != self.set.metadata.uid {
            // Read the status from the API server: the cache may be older than the last write.
            let found = self.api().get_opt(&self.object_name.name).await;
            let Some(found) = found.map_err(Error::api("the set cannot be read"))? else {
                return Ok(None);
            };
            *memory = Memory {
                uid: found.metadata.uid.clone(),
                status: found.status.unwrap_or_default(),
                ..Memory::default()
            };
        }
        if self.set.metadata.deletion_timestamp.is_some() {
            memory.key_watch = None;
            return finalize::run(self, memory).await;
        }
        self.set_finalizer(true).await?;
        let now = Instant::now();
        let spec_changed = memory.generation != self.set.metadata.generation;
        let is_refresh_due = memory.next_at.is_some_and(|due| due <= now)
            || memory
                .refreshed_at
                .is_some_and(|at| now.duration_since(at) >= REFRESH_INTERVAL);
        let needs_refresh = triggers.sources_changed
            || spec_changed
            || is_refresh_due
            || memory.refreshed_at.is_none();
        // The desired keys and values from the last refresh. `None` if they were dropped because other sets needed the RAM.
        let values = || {
            memory
                .rendered
                .as_ref()
                .and_then(|rendered| rendered.values())
        };
        if !needs_refresh && !triggers.claims_changed && triggers.drift_seen_at.is_none() {
            // The trigger was this operator's own change of the status.
            return Ok(memory.next_at.map(|due| due.saturating_duration_since(now)));
        }
        memory.generation = self.set.metadata.generation;
        if self.set.spec.suspend {
            return self.suspend(memory).await;
        }
        if !needs_refresh && let (Some(session), Some(desired)) = (memory.session.clone(), values())
        {
            return self.apply_keys(memory, &session, &desired, triggers).await;
        }
        memory.refreshed_at = None;
        // Retry refused keys when their retry interval has passed, or when the set or a source has changed.
        let is_retry_due =
            |tried_at: Instant| tried_at.elapsed() >= refused_retry_interval(memory.refused.len());
        memory.should_retry_refused_keys = triggers.sources_changed
            || spec_changed
            || memory.refused_keys_tried_at.is_none_or(is_retry_due);
        let (session, desired) = match self.refresh(memory).await {
            Ok(Ok(found)) => found,
            Ok(Err(ready_state)) => return self.report_blocked(memory, &ready_state).await,
            Err(Error::BudgetExceeded(excess)) => {
                return self.report_over_budget(memory, &excess).await;
            }
            // The set was deleted or replaced, and the cache does not show that yet.
            Err(Error::Outdated) => return Ok(Some(CONFLICT_RETRY)),
            Err(error) => return Err(error),
        };
        memory.refreshed_at = Some(now);
        self.apply_keys(memory, &session, &desired, triggers).await
    }

    async fn suspend(&self, memory: &mut Memory) -> Result<Option<Duration>, Error> {
        memory.key_watch = None;
        memory.session = None;
        memory.rendered = None;
        memory.refreshed_at = None;
        memory.applied_version = None;
        memory.refused.clear();
        // Changes during the suspension do not count as drift.
        let status = MainstayKeySetStatus {
            applied: None,
            ..memory.status.clone()
        };
        let ready_state = ReadyState {
            // Report the set as ready: the user has requested this state, so it must not block tools that wait for `Ready`.
            ready: true,
            reason: KeySetReason::Suspended.text(),
            message: "spec.suspend is set: the operator does not watch the keys".to_owned(),
        };
        self.report(memory, status, &ready_state).await?;
        Ok(None)
    }

    /// Reports why the keys cannot be applied now. The keys stay in the cluster, but the operator stops watching them.
    pub async fn report_blocked(
        &self,
        memory: &mut Memory,
        ready_state: &ReadyState,
    ) -> Result<Option<Duration>, Error> {
        memory.key_watch = None;
        memory.session = None;
        memory.refreshed_at = None;
        memory.refused.clear();
        let status = MainstayKeySetStatus {
            in_sync: 0,
            ..memory.status.clone()
        };
        self.report(memory, status, ready_state).await?;
        Ok(Some(RETRY_INTERVAL))
    }

    /// Reports that the set exceeds its own memory limit or that of its namespace. Other sets are not affected. If the
    /// limit for all sets is exceeded, this function reports nothing and only requests a retry.
    async fn report_over_budget(
        &self,
        memory: &mut Memory,
        excess: &BudgetExceeded,
    ) -> Result<Option<Duration>, Error> {
        if *excess == BudgetExceeded::All {
            tracing::debug!(set = self.object_name.name, "{excess}; retrying soon");
            return Ok(Some(RETRY_INTERVAL));
        }
        let ready_state = ReadyState::not_ready(KeySetReason::TooLarge, excess.to_string());
        self.report_blocked(memory, &ready_state).await?;
        // Count this as a refresh. Otherwise the change of the status would trigger another rendering.
        memory.refreshed_at = Some(Instant::now());
        Ok(Some(OVER_BUDGET_RETRY))
    }

    /// Connects to the cluster, then reads the sources and renders the values. With this order, a set without a cluster
    /// uses no RAM for its values.
    async fn refresh(
        &self,
        memory: &mut Memory,
    ) -> Result<Result<(Session, Arc<DesiredKeys>), ReadyState>, Error> {
        memory.rendered = None;
        let references = sources::references(self.set, self.object_name);
        self.states.set_references(self.object_name, &references);
        let session = match self.open_session().await {
            Ok(session) => session,
            Err(ready_state) => return Ok(Err(ready_state)),
        };
        memory.session = Some(session.clone());
        memory.auth_checked_at = Some(Instant::now());
        // Read the set from the API server, because the cached set has no values (see `CachedResource::drop_unused`).
        let found = self.api().get_opt(&self.object_name.name).await;
        let found = found.map_err(Error::api("the set cannot be read"))?;
        let is_same_set = |found: &MainstayKeySet| found.metadata.uid == self.set.metadata.uid;
        let set = found.filter(is_same_set).ok_or(Error::Outdated)?;
        let namespace = &self.object_name.namespace;
        let mut reservation = self.states.budget.reserve(namespace);
        let (source_data, version) =
            sources::read(self.context, &set, namespace, &mut reservation).await?;
        // Rendering can take long and must not block other async tasks.
        let rendering = tokio::task::spawn_blocking(move || {
            let desired = Arc::new(desired::render(&set.spec, &source_data, &mut reservation)?);
            Ok::<_, BudgetExceeded>((reservation.finish(desired.clone()), desired))
        });
        let (rendered, desired) = rendering.await??;
        memory.rendered = Some(rendered);
        memory.version = version;
        Ok(Ok((session, desired)))
    }

    pub async fn open_session(&self) -> Result<Session, ReadyState> {
        let spec = &self.set.spec;
        let identity = spec.user.clone().map_or(Identity::Operator, Identity::User);
        let sessions = &self.context.sessions;
        let opened = sessions
            .open(&self.object_name.namespace, &spec.cluster, &identity)
            .await;
        let session = opened.map_err(|error| ReadyState {
            ready: error.reason == HIBERNATED,
            reason: error.reason,
            message: error.message,
        })?;
        if session.auth.enabled && spec.user.is_none() {
            return Err(user_required(&session));
        }
        Ok(session)
    }

    /// Sets the condition `Ready` in `status` from `ready_state`, and writes the status if it has changed.
    pub async fn report(
        &self,
        memory: &mut Memory,
        mut status: MainstayKeySetStatus,
        ready_state: &ReadyState,
    ) -> Result<(), Error> {
        status.observed_generation = self.set.metadata.generation;
        status.conditions = vec![ready_state.condition(&memory.status, self.set)];
        self.update_metrics(memory, &status, ready_state);
        if status == memory.status {
            return Ok(());
        }
        let reason = |status: &MainstayKeySetStatus| {
            status
                .conditions
                .first()
                .map(|condition| condition.reason.clone())
        };
        let is_new_reason = reason(&memory.status) != reason(&status);
        self.write_status(memory, status).await?;
        if is_new_reason && !ready_state.ready && !is_suspended_or_deleting(ready_state) {
            self.publish_event(true, ready_state.reason, ready_state.message.clone())
                .await;
        }
        Ok(())
    }

    fn update_metrics(
        &self,
        memory: &Memory,
        status: &MainstayKeySetStatus,
        ready_state: &ReadyState,
    ) {
        let metrics = &self.context.metrics;
        let refused_count = memory.refused.len();
        let as_i64 = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        for (family, value) in [
            (&metrics.keyset_keys, status.keys),
            (&metrics.keyset_in_sync, status.in_sync),
            (&metrics.keyset_conflicts, as_i64(status.conflicts.len())),
            (&metrics.keyset_refused, as_i64(refused_count)),
        ] {
            family.get_or_create(self.object_name).set(value);
        }
        let ready = (!is_suspended_or_deleting(ready_state)).then_some(ready_state.ready);
        metrics.set_declared_ready(KIND, self.object_name, ready);
    }

    pub async fn write_status(
        &self,
        memory: &mut Memory,
        status: MainstayKeySetStatus,
    ) -> Result<(), Error> {
        let written = status::apply(&self.api(), self.set, &status).await;
        written.map_err(Error::api("the status cannot be written"))?;
        // Before this set writes a key, the other sets must know that it claims the key. The watch of the API server would
        // report the new status too late.
        self.states.record_written(self.set, &status);
        memory.status = status;
        Ok(())
    }

    pub async fn publish_event(&self, warning: bool, reason: &str, note: String) {
        let object_ref = self.set.object_ref(&());
        events::publish_one(&self.context.recorder, &object_ref, warning, reason, &note).await;
    }
}

/// Whether a person has requested this state, by suspending or deleting the set. Such a state causes no warning or alert.
fn is_suspended_or_deleting(ready_state: &ReadyState) -> bool {
    let requested = [KeySetReason::Suspended, KeySetReason::Deleting];
    requested
        .iter()
        .any(|reason| ready_state.reason == reason.text())
}

pub fn user_required(session: &Session) -> ReadyState {
    let name = session.cluster.name_any();
    let message = format!(
        "MainstayCluster {name} has authentication enabled: set spec.user to a MainstayUser"
    );
    ReadyState::not_ready(KeySetReason::UserRequired, message)
}

#[cfg(test)]
mod tests;
