//! Compares the events of all members, and passes them to the checkers of `mainstay-model`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use mainstay_model::real_time::SeenRevisions;
use mainstay_model::{
    Body, Event, EventKind, History, MemberLog, Operation, Request, Rule, Timeline, guided, lease,
    ownership,
};
use mainstay_mvcc::Change;

use crate::call::key_value;
use crate::climate::HOSTS;
use crate::cluster::Cluster;
use crate::load::nanoseconds;
use crate::trace::now;

const FIRST_REVISION: i64 = 2;

#[derive(Default)]
pub struct Events {
    /// The load writes one key in each revision, and a lease has one key.
    events: Vec<Event>,
    /// The last revision of each member that was compared.
    compared: [i64; HOSTS],
}

impl Events {
    /// Call this after each tick, before a compaction can remove the new events.
    pub fn collect(&mut self, cluster: &Cluster) -> Result<()> {
        for machine in &cluster.machines {
            let Some(store) = machine.member().map(|member| member.state.store()) else {
                continue;
            };
            let last = store.revision();
            let first = std::mem::replace(&mut self.compared[machine.host], last) + 1;
            let first = first.max(store.compact_revision()).max(FIRST_REVISION);
            if first <= last {
                for change in store.history(first, last, usize::MAX, false)? {
                    self.add(change)
                        .with_context(|| format!("m{}", machine.host))?;
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, change: Change) -> Result<()> {
        let position = usize::try_from(change.revision - FIRST_REVISION)?;
        let event = Event {
            kind: if change.delete {
                EventKind::Delete
            } else {
                EventKind::Put
            },
            kv: key_value(change.kv),
            prev_kv: None,
        };
        match self.events.get(position) {
            Some(known) => ensure!(
                *known == event,
                "the members differ: {event:?} instead of {known:?}"
            ),
            None if position == self.events.len() => self.events.push(event),
            None => bail!("no member has had the revisions before {event:?}"),
        }
        Ok(())
    }

    pub fn last_revision(&self) -> i64 {
        FIRST_REVISION - 1 + self.events.len() as i64
    }

    /// Checks linearizability, and that no lease ends early.
    pub fn check(&self, operations: Vec<Operation>) -> Result<()> {
        let mut puts = BTreeSet::new();
        for Event { kv, .. } in self
            .events
            .iter()
            .filter(|event| event.kind == EventKind::Put)
        {
            ensure!(
                puts.insert((&kv.key, &kv.value)),
                "a write was applied twice: {kv:?}"
            );
        }
        check_revoked_leases(&operations)?;
        let log = MemberLog {
            member: 0,
            label: "all members".to_owned(),
            from: FIRST_REVISION,
            through: self.last_revision(),
            events: self.events.clone(),
        };
        let history = History {
            operations,
            members: vec![log],
            end: nanoseconds(now()),
            ..History::default()
        };
        let mut violations = guided::check(&history);
        if let Ok(timeline) = Timeline::build(&history.members) {
            let seen = SeenRevisions::new(&history);
            let ownership = ownership::assign(&history, &timeline, &seen);
            violations.extend(lease::check(&history, &timeline, &ownership, &seen));
        }
        // The limit of this rule is for the default timeouts. The end of the run checks that leases expire.
        match violations
            .iter()
            .find(|violation| violation.rule != Rule::LeaseLate)
        {
            Some(violation) => bail!("{violation}"),
            None => Ok(()),
        }
    }
}

/// The operations are in the order of their ends. No id is granted twice.
fn check_revoked_leases(operations: &[Operation]) -> Result<()> {
    let mut revoked_at = BTreeMap::new();
    for operation in operations {
        match (
            &operation.request,
            operation.response().map(|response| &response.body),
        ) {
            (Request::LeaseRevoke { id }, Some(_)) => {
                revoked_at.insert(id, operation.ret);
            }
            (Request::LeaseKeepAlive { id }, Some(Body::LeaseKeepAlive { ttl: 1.. })) => {
                ensure!(
                    revoked_at.get(id).is_none_or(|at| *at > operation.call),
                    "a revoked lease was renewed: {operation}"
                );
            }
            _ => {}
        }
    }
    Ok(())
}
