//! The state machine: applies each committed entry exactly once and in log order. One commit writes
//! both the effects of an entry and the index of that entry.
//!
//! [`Applier`] takes committed entries from raft and turns their commands into writes of one mvcc
//! batch. It commits the batch together with the applied position. Then it informs, in this order,
//! the watchers, the readers of [`AppliedState`], and the [`Waiters`] of requests that this member
//! received.
//!
//! All code here must be deterministic, so that every member gets the same result: it uses no
//! clock, random number, environment or file. `store/member/api` validates requests before they are
//! proposed, but an invalid entry must still not cause a panic. An entry that cannot be decoded is
//! never skipped: it stops the member. Read `applier.rs` next, then `state/tenant.rs` and `command/txn.rs`.

mod applier;
mod attributes;
mod command;
pub mod describe;
mod entry;
mod error;
mod founding;
#[cfg(test)]
mod interleavings;
mod position;
mod proposal;
mod quota;
mod reply;
pub mod rows;
mod settings;
mod state;
mod sync;

pub use applier::long_delete::LONG_DELETE_KEYS;
pub use applier::{Applier, ApplyOptions};
pub use attributes::Attributes;
pub use command::authorize::{LeaseKeys, PermissionCheck};
pub use command::lease::EndedLease;
pub use command::read::{is_read_only, read_txn};
pub use entry::{
    CommittedEntry, DecodedEntries, EntryPayload, FORMAT, TXN_DEPTH_MAX, can_decode, encode,
    encode_for,
};
pub use error::{ApplyError, Error};
pub use founding::founding_mark;
pub use position::{AppliedPosition, LogPosition};
pub use proposal::estimate::{Shape, may_write_much};
pub use proposal::rehearsal::rehearse;
pub use quota::{Quota, cost};
pub use reply::outcome::{Incomplete, Outcome, Reply};
pub use reply::request_counts::{Operation, RequestCount, RequestCounts};
pub use reply::waiters::Waiters;
pub use settings::{DEFAULT_STORE_NAME, STORES_MAX, StoreRefusal, check_settings};
pub use state::applied_state::{AppliedState, RemovedBy};
pub use state::former::FormerStore;
pub use state::recovery::Recovery;
pub use state::tenant::{Tenant, TenantOptions};
pub use state::tenants::Tenants;
