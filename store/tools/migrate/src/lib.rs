//! Live migration: a standby follows a running etcd or Mainstay, and then takes its place.
//!
//! This is an ordinary client of both clusters. Its only state is the phase of the standby and the fence of the source, so
//! each command can be killed and run again. Read `docs/reference/migration.md`, then `follower.rs` and `switch.rs`.

mod back;
pub mod calls;
mod cancel;
mod check;
mod compare;
mod copy;
mod etcd;
mod feed;
mod fence;
mod follower;
mod hashes;
mod leases;
mod members;
mod planted;
mod presence;
mod refill;
mod report;
mod run;
#[cfg(test)]
mod search;
mod signals;
mod source;
mod spool;
mod status;
mod store;
mod switch;
mod users;

use mainstay_client::Client;
use mainstay_client::stores::StoreSettings;

pub use back::{OpenOptions, back, delete, open};
pub use cancel::cancel;
pub use mainstay_connect::SourceFlags;
pub use refill::Refill;
pub use run::{check, run};
pub use spool::Scratch;
pub use status::status;
pub use switch::{SwitchOptions, switch};

/// The Mainstay cluster that a command changes.
pub struct Target {
    /// It needs the role root in the default store.
    pub client: Client,
    /// `None` is the whole cluster.
    pub store: Option<String>,
}

/// Adds the user's choices to the settings of a new store.
pub type Limits<'a> = &'a dyn Fn(StoreSettings) -> StoreSettings;
