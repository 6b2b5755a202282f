//! Decides whether work may run now.

mod bucket;
mod gauge;
pub mod limits;
mod refusals;
mod share;
mod store_limit;
mod turns;

pub use gauge::{Gauge, Held};
pub use mainstay_apply::limit;
pub use refusals::RefusalCounters;
pub use share::Share;
pub use store_limit::StoreLimit;
pub use turns::{Payer, Refusal, StoreState, Turns};
