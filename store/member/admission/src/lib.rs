//! Decides whether work may run now. [`memory`] is the one budget of a member, [`Turns`] applies the limits of a store, and a
//! [`FairPool`] divides threads or memory between the stores.

mod bucket;
mod fair_pool;
mod gauge;
pub mod limits;
pub mod memory;
mod refusals;
mod share;
mod store_limit;
mod turns;

pub use fair_pool::{FairPool, Owner, Permit, Rank};
pub use gauge::{Gauge, Held};
pub use limits::limit;
pub use refusals::RefusalCounters;
pub use share::Share;
pub use store_limit::StoreLimit;
pub use turns::{Payer, Refusal, StoreState, Turns};
