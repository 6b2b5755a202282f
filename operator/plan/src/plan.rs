//! The entry point of the planner.

use std::time::Duration;

use mainstay_operator_api::status::Phase;

use crate::decision::Decision;
use crate::observed::Observed;
use crate::step::Plan;
use crate::view::ClusterView;
use crate::{event, rules, status};

// The times until the next reconcile, if the planner wants no step:

/// While the planner waits for something.
const WAITING: Duration = Duration::from_secs(3);
/// While members must load new TLS files. They check their files once a second, and no watch tells the operator when they have
/// loaded the files.
const ROTATING: Duration = Duration::from_secs(1);
/// While the cluster is a standby. No watch tells the operator that it has opened, and `spec.auth` waits for that.
const STANDBY: Duration = Duration::from_secs(5);
/// While a person must act first.
const STALLED: Duration = Duration::from_secs(15);
/// While there is nothing to do. No watch tells the operator about an expiring certificate, a failing member or a full store,
/// so the operator checks for them regularly.
const IDLE: Duration = Duration::from_secs(30);
/// While the cluster is hibernated.
const HIBERNATED: Duration = Duration::from_secs(600);

/// Decides what to do next for one cluster.
pub fn plan(observed: &Observed) -> Plan {
    let view = ClusterView::new(observed);
    let decision = rules::next(&view);
    let status = status::build(&view, decision.as_ref());
    let events = event::transitions(observed.status.as_ref(), &status);
    Plan {
        requeue: match &decision {
            None if status.is_standby() => STANDBY,
            _ => requeue(decision.as_ref()),
        },
        step: decision.and_then(|decision| decision.step),
        status,
        events,
    }
}

fn requeue(decision: Option<&Decision>) -> Duration {
    let Some(decision) = decision else {
        return IDLE;
    };
    match &decision.activity {
        Some(activity) if activity.phase == Phase::Hibernated => HIBERNATED,
        Some(activity) if activity.phase == Phase::Paused => IDLE,
        Some(activity) if activity.stalled => STALLED,
        Some(activity) if activity.phase == Phase::Rotating => ROTATING,
        _ => WAITING,
    }
}
