//! Compares the keys in the cluster with the desired keys, and writes the difference. A key is added to `status.managed`
//! before it is written, so that other key sets know its owner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use mainstay_client::Client;
use mainstay_operator_api::MainstayKeySet;
use mainstay_operator_api::keyset::KeySetReason;

use super::ready_state::ReadyState;
use super::{CONFLICT_RETRY, REFRESH_INTERVAL, RETRY_INTERVAL, Reconciler, user_required};
use crate::keysets::compare::{self, Comparison, Difference};
use crate::keysets::desired::DesiredKeys;
use crate::keysets::error::Error;
use crate::keysets::ownership::claims::{Claim, Claims};
use crate::keysets::set_state::{KIND, Memory, Triggers};
use crate::keysets::store::{self, Lengths, REFUSED_MAX, ReadResult, WriteResult};
use crate::keysets::triggers::key_watch::{ExpectedKeys, KeyWatch, digest};
use crate::reconciler::metrics::KindLabel;
use crate::reconciler::sessions::Session;

/// How often to check that authentication is still disabled in the cluster. If somebody enables it in the cluster's spec,
/// that change also triggers a reconcile.
const AUTH_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The retry interval of refused changes grows by one [`RETRY_INTERVAL`] for every hundred of them.
const REFUSED_PER_RETRY_INTERVAL: usize = 100;
/// The longest retry interval for refused changes.
const REFUSED_RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);

impl Reconciler<'_> {
    /// Writes and deletes keys until they match the desired ones.
    pub async fn apply_keys(
        &self,
        memory: &mut Memory,
        session: &Session,
        desired: &DesiredKeys,
        triggers: Triggers,
    ) -> Result<Option<Duration>, Error> {
        let spec = &self.set.spec;
        let client = session.client.namespaced(&spec.prefix);
        self.states.record_written(self.set, &memory.status);
        if let Err(ready_state) = self.update_watch(memory, session, desired) {
            return self.report_blocked(memory, &ready_state).await;
        }
        let managed: BTreeSet<String> = memory.status.managed.iter().cloned().collect();
        let length = |key: &String| desired.values.get(key).map_or(0, Bytes::len);
        let keys = desired.values.keys().chain(&managed);
        let keys = keys.map(|key| (Bytes::copy_from_slice(key.as_bytes()), length(key)));
        let read = match self.read(memory, session, &client, &keys.collect()).await {
            Ok(read) => read,
            Err(ready_state) => return self.report_blocked(memory, &ready_state).await,
        };
        if memory.key_watch.is_none() {
            let expected = expected_keys(self.set, desired, &self.claims());
            let set_state = Arc::downgrade(self.set_state);
            let (client, revision) = (client.clone(), read.revision);
            let key_watch =
                KeyWatch::start(set_state, client, session.generation, revision, expected);
            memory.key_watch = Some(key_watch);
        }
        let difference = self.decide(memory, desired, &managed, &read).await?;
        let written = self.write(&client, &difference).await;
        let drifts = self
            .count_drifts(memory, &difference, &written, triggers)
            .await;
        let next_delay = self.finish(memory, desired, &difference, (written, &managed), drifts);
        let next_delay = next_delay.await?;
        // The read returned only some of the keys to prune. Reconcile again soon to delete the rest.
        let has_more = read.partial && !difference.changes.is_empty();
        Ok(if has_more {
            Some(CONFLICT_RETRY)
        } else {
            next_delay
        })
    }

    /// Reads the keys from the cluster. A set without `spec.user` connects as root, so it must stop if authentication has
    /// been enabled in the meantime.
    async fn read(
        &self,
        memory: &mut Memory,
        session: &Session,
        client: &Client,
        keys: &Lengths,
    ) -> Result<ReadResult, ReadyState> {
        let skip_auth_check = session.auth.enabled
            || memory
                .auth_checked_at
                .is_some_and(|at| at.elapsed() < AUTH_CHECK_INTERVAL);
        let auth_status = async {
            match skip_auth_check {
                true => None,
                false => session.client.access().status().await.ok(),
            }
        };
        let prune = self.set.spec.prune;
        let (auth_status, read) = tokio::join!(auth_status, store::read(client, keys, prune));
        match auth_status {
            Some(status) if status.enabled => return Err(user_required(session)),
            Some(_) => memory.auth_checked_at = Some(Instant::now()),
            None => {}
        }
        read.map_err(|error| ReadyState::of_error(&error, self.set))
    }

    fn claims(&self) -> Claims {
        let others = self.states.sets_in_namespace(self.set);
        Claims::of(self.set, others.iter().map(|set| &**set))
    }

    /// Decides what to write, and announces new keys in the status. The claims of the other sets must be collected after the
    /// keys were read from the cluster. Otherwise the cluster could return a key whose owner is not in the claims yet. After an
    /// announcement, this function compares again with the new claims, because another set may have announced the same key.
    async fn decide(
        &self,
        memory: &mut Memory,
        desired: &DesiredKeys,
        managed: &BTreeSet<String>,
        read: &ReadResult,
    ) -> Result<Difference, Error> {
        let contested = memory.contested.active(Instant::now());
        let refused = match memory.should_retry_refused_keys {
            true => BTreeSet::new(),
            false => memory.refused.keys().cloned().collect(),
        };
        loop {
            let difference = compare::compare(&Comparison {
                prefix: &self.set.spec.prefix,
                desired: &desired.values,
                complete: desired.is_complete(),
                managed,
                unwritten: &memory.unwritten,
                prune: self.set.spec.prune,
                claims: &self.claims(),
                contested: &contested,
                refused: &refused,
                store: &read.store,
            });
            if !self.announce_keys(memory, &difference).await? {
                return Ok(difference);
            }
        }
    }

    /// Updates the keys that the watch expects. Fails if the cluster has refused the watch.
    fn update_watch(
        &self,
        memory: &mut Memory,
        session: &Session,
        desired: &DesiredKeys,
    ) -> Result<(), ReadyState> {
        let Some(key_watch) = &memory.key_watch else {
            return Ok(());
        };
        let error = key_watch.take_error();
        if key_watch.is_finished() || error.is_some() || key_watch.session != session.generation {
            memory.key_watch = None;
        } else {
            key_watch.set_expected(expected_keys(self.set, desired, &self.claims()));
        }
        match error {
            Some(error @ mainstay_client::Error::Refused { .. }) => {
                Err(ReadyState::of_error(&error, self.set))
            }
            // `apply_keys` starts a new watch.
            _ => Ok(()),
        }
    }

    /// Adds the keys that will be written to `status.managed`. Returns whether there were new ones.
    async fn announce_keys(
        &self,
        memory: &mut Memory,
        difference: &Difference,
    ) -> Result<bool, Error> {
        let known: BTreeSet<String> = memory.status.managed.iter().cloned().collect();
        if difference.managed.is_subset(&known) {
            return Ok(false);
        }
        let mut status = memory.status.clone();
        // Keep a key in the status until it is deleted from the cluster.
        status.managed = difference.managed.union(&known).cloned().collect();
        status.applied = None;
        let new_keys = difference.managed.difference(&known).cloned();
        memory.unwritten.extend(new_keys);
        self.write_status(memory, status).await?;
        Ok(true)
    }

    async fn write(&self, client: &Client, difference: &Difference) -> WriteResult {
        // The leadership may have been lost during this reconcile.
        match self.context.leadership.holds() {
            true => store::write(client, &difference.changes, REFUSED_MAX).await,
            false => WriteResult {
                outdated: difference.changes.len(),
                ..WriteResult::default()
            },
        }
    }

    /// Counts the corrected drifts and measures the time since the watch reported them.
    async fn count_drifts(
        &self,
        memory: &mut Memory,
        difference: &Difference,
        written: &WriteResult,
        triggers: Triggers,
    ) -> i64 {
        let previous_version = memory
            .applied_version
            .as_ref()
            .or(memory.status.applied.as_ref());
        if previous_version != Some(&memory.version) {
            // The desired keys have changed, so a difference is not a drift.
            return 0;
        }
        let now = Instant::now();
        let mut count = 0;
        for change in &difference.changes {
            let was_refused = memory.refused.contains_key(&change.key);
            if !change.is_drift || was_refused || !written.done.contains(&change.key) {
                continue;
            }
            count += 1;
            if memory.contested.record_correction(&change.key, now) {
                let key = String::from_utf8_lossy(&change.key);
                let note = format!(
                    "{}{key} was corrected more than ten times within a minute: the operator pauses its correction",
                    self.set.spec.prefix
                );
                self.publish_event(true, KeySetReason::Contested.text(), note)
                    .await;
            }
        }
        let metrics = &self.context.metrics;
        if count > 0 {
            let kind = KindLabel {
                kind: KIND.to_owned(),
            };
            metrics.drifts.get_or_create(&kind).inc_by(count);
            if let Some(seen) = triggers.drift_seen_at {
                let took = now.saturating_duration_since(seen).as_secs_f64();
                metrics.keyset_correction.observe(took);
            }
        }
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Reports the result of the writes in the status. Returns the delay until the next reconcile.
    async fn finish(
        &self,
        memory: &mut Memory,
        desired: &DesiredKeys,
        difference: &Difference,
        (written, managed_before): (WriteResult, &BTreeSet<String>),
        drifts: i64,
    ) -> Result<Option<Duration>, Error> {
        let puts = difference
            .changes
            .iter()
            .filter(|change| change.value.is_some());
        let put_count = puts
            .filter(|change| written.done.contains(&change.key))
            .count();
        let as_i64 = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let mut status = memory.status.clone();
        status.keys = as_i64(desired.values.len());
        status.in_sync = as_i64(difference.in_sync + put_count);
        let managed = compare::managed_after(difference, &written.done).into_iter();
        // Remove keys that were announced but never written: the set must not delete them.
        let managed =
            managed.filter(|key| managed_before.contains(key) || !written.is_unwritten(key));
        status.managed = managed.collect();
        memory
            .unwritten
            .retain(|key| status.managed.contains(key) && !written.done.contains(key.as_bytes()));
        status.conflicts = difference.conflicts.clone();
        if drifts > 0 {
            status.drifts = status.drifts.saturating_add(drifts);
            status.last_drift_at = Some(Time(Timestamp::now()));
        }
        memory
            .refused
            .retain(|key, _| difference.refused.contains(key));
        memory.refused.extend(written.refused);
        if std::mem::take(&mut memory.should_retry_refused_keys) {
            memory.refused_keys_tried_at = Some(Instant::now());
        }
        let ready_state = match &written.failed {
            Some(error) => ReadyState::of_error(error, self.set),
            None => ReadyState::of_refused(&memory.refused, self.set).unwrap_or_else(|| {
                ReadyState::of_difference(desired, difference, written.outdated)
            }),
        };
        let retry = written.outdated > 0 || !written.not_tried.is_empty();
        if written.failed.is_none() && !retry {
            memory.applied_version = Some(memory.version.clone());
            if memory.refused.is_empty() {
                status.applied = Some(memory.version.clone());
            }
        }
        self.report(memory, status, &ready_state).await?;
        if drifts > 0 {
            let note = "Keys were changed in the cluster and corrected: see status.drifts";
            self.publish_event(false, KeySetReason::Drifting.text(), note.to_owned())
                .await;
        }
        if written.failed.is_some() {
            memory.session = None;
            memory.refreshed_at = None;
            return Ok(Some(RETRY_INTERVAL));
        }
        if !memory.refused.is_empty() {
            // Check authentication again: the cluster may have refused the keys because somebody enabled authentication.
            memory.auth_checked_at = None;
        }
        Ok(Some(next_reconcile_delay(memory, retry)))
    }
}

/// The delay until the next reconcile, if the cluster has answered.
fn next_reconcile_delay(memory: &Memory, retry: bool) -> Duration {
    if retry {
        return CONFLICT_RETRY;
    }
    let until_correction_resumes = memory
        .contested
        .next_pause_ends_in(Instant::now())
        .unwrap_or(REFRESH_INTERVAL);
    let until_retry = match memory.refused.len() {
        0 => REFRESH_INTERVAL,
        count => {
            let elapsed = memory
                .refused_keys_tried_at
                .map_or(RETRY_INTERVAL, |tried| tried.elapsed());
            refused_retry_interval(count).saturating_sub(elapsed)
        }
    };
    until_correction_resumes
        .min(until_retry)
        .min(REFRESH_INTERVAL)
}

/// The retry interval for this number of refused changes.
pub fn refused_retry_interval(refused: usize) -> Duration {
    let times = u32::try_from(refused / REFUSED_PER_RETRY_INTERVAL).unwrap_or(u32::MAX);
    RETRY_INTERVAL
        .saturating_mul(times.saturating_add(1))
        .min(REFUSED_RETRY_INTERVAL_MAX)
}

fn expected_keys(set: &MainstayKeySet, desired: &DesiredKeys, claims: &Claims) -> ExpectedKeys {
    let claim_on = |key: &str| claims.of_key(format!("{}{key}", set.spec.prefix).as_bytes());
    let owned_keys = desired
        .values
        .iter()
        .filter(|(key, _)| !matches!(claim_on(key), Claim::Older(_)));
    let owned_keys =
        owned_keys.map(|(key, value)| (Bytes::copy_from_slice(key.as_bytes()), digest(value)));
    ExpectedKeys {
        desired: owned_keys.collect(),
        prune: set.spec.prune,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retry_interval_grows_with_the_number_of_refused_changes() {
        assert_eq!(refused_retry_interval(1), RETRY_INTERVAL);
        assert_eq!(refused_retry_interval(250), RETRY_INTERVAL * 3);
        assert_eq!(
            refused_retry_interval(usize::MAX),
            REFUSED_RETRY_INTERVAL_MAX
        );
    }
}
