//! The planner: decides on the next step for a cluster. It has the operator's safety rules;
//! `operator/act` only adds preconditions to its writes.
//!
//! `plan` is a pure function: it uses no client, clock, random number or global state. It takes an
//! [`Observed`] and returns at most one [`Step`], the new status, and the time of the next reconcile. Before a
//! change, the planner writes everything that it must remember into the [`Record`], as a step of its own. So the
//! operator can crash between any two steps and continue from there. Only the results of recent steps are kept in
//! memory ([`StepResults`]).
//!
//! Read `observed.rs` for the input from `operator/observe`, `step.rs` for the output to `operator/act`, and
//! `record.rs` for the state that is kept. `rules.rs` has the order of the rules. `view.rs` answers the questions that
//! several rules ask.

pub mod backup_check;
pub mod disruption;
pub mod observed;
pub mod record;
pub mod step;

mod adoption;
mod alarm;
pub mod auth;
mod bootstrap;
mod calendar;
mod catch_up;
mod certificate;
mod claim_owners;
mod colocation;
mod condition;
mod decision;
mod deletion;
mod effective_spec;
mod event;
mod external_certificates;
mod failure;
mod fault;
mod finding;
mod held_members;
mod hibernation;
mod intent_refresh;
mod inventory;
mod leader;
mod maintenance_window;
mod membership_change;
mod objects;
mod older_member;
mod own_backups;
mod plan;
mod progress;
mod quorum;
mod quota;
mod recovery;
mod restore;
mod restore_request;
mod restore_space;
mod restored_access;
mod retained_volumes;
mod rollout;
mod rotation;
mod rules;
mod scale;
#[cfg(test)]
mod simulated;
mod standby;
mod status;
mod step_results;
mod storage_class;
mod stranded;
mod version;
mod view;
mod volume;
mod volume_copies;
mod volume_growth;

pub use calendar::Calendar;
pub use effective_spec::effective_spec;
pub use finding::{Finding, findings};
pub use objects::{is_operator_upgrade, is_rolling_out};
pub use observed::Observed;
pub use plan::plan;
pub use progress::SCHEDULING_TIME;
pub use quota::limit_quota;
pub use record::Record;
pub use restore::needs_backup;
pub use rollout::pod_to_replace_after;
pub use step::{Plan, Step};
pub use step_results::StepResults;
pub use version::is_unsupported;
