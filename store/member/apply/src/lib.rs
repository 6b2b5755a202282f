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
//! never skipped: it stops the member. Read `applier.rs` next, then `tenant.rs` and `txn.rs`.

mod alarm;
mod applied_state;
mod applier;
mod auth;
mod authorize;
mod changes;
mod command;
mod compact;
mod compare;
mod context;
mod delete;
pub mod describe;
mod entry;
mod error;
mod estimate;
mod former;
mod founding;
#[cfg(test)]
mod interleavings;
mod lease;
mod long_delete;
mod outcome;
mod position;
mod publish;
mod put;
mod quota;
mod raise;
mod read;
mod recovery;
mod refill;
mod rehearsal;
mod replay;
mod request_counts;
mod response_reads;
pub mod rows;
mod settings;
mod standby;
mod store_change;
mod sync;
mod tenant;
mod tenants;
mod txn;
mod value_reads;
mod waiters;
mod writers;

pub use applied_state::{AppliedState, Attributes};
pub use applier::{Applier, ApplyOptions};
pub use authorize::{LeaseKeys, PermissionCheck};
pub use entry::{
    CommittedEntry, DecodedEntries, EntryPayload, FORMAT, TXN_DEPTH_MAX, can_decode, encode,
    encode_for,
};
pub use error::{ApplyError, Error};
pub use estimate::{Shape, may_write_much};
pub use former::FormerStore;
pub use founding::founding_mark;
pub use lease::EndedLease;
pub use long_delete::LONG_DELETE_KEYS;
pub use outcome::{Outcome, Reply};
pub use position::{AppliedPosition, LogPosition};
pub use publish::RemovedBy;
pub use quota::{Quota, cost};
pub use read::{is_read_only, read_txn};
pub use recovery::Recovery;
pub use rehearsal::rehearse;
pub use request_counts::{Operation, RequestCount, RequestCounts};
pub use response_reads::Incomplete;
pub use settings::{DEFAULT_STORE_NAME, STORES_MAX, StoreRefusal, check_settings};
pub use tenant::{Tenant, TenantOptions};
pub use tenants::Tenants;
pub use waiters::Waiters;
