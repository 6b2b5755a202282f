//! Leases. Their TTLs and attached keys are replicated; their deadlines are local to each member.
//!
//! The [`Lessor`] has the replicated part. It changes only when an entry is applied, and every
//! member must get the same result. So it uses no clock, no random number and nothing outside the
//! store. [`Timers`] has the deadlines, and only the leader uses them. [`Leases`] is the handle to
//! both.
//!
//! When a lease expires, the leader proposes to revoke it. Each member removes the lease when it
//! applies that entry. Read `lessor.rs` next, then `timers.rs`.

mod error;
mod leases;
mod lessor;
pub mod row;
mod timers;
mod totals;

pub use error::Error;
pub use leases::{LeaseUpdate, Leases, Options};
pub use lessor::{Lessor, TTL_MAX_SECONDS};
pub use timers::{Renewal, Timers};
pub use totals::{TTL_BUCKETS, Totals};
