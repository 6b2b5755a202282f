//! Checks that need only the request itself: keys, enums, counts, duplicates.
//!
//! The checks run before anything is proposed or read. In a txn, both branches are checked. The checks
//! have the same order as in etcd: a request with two errors must get the same error as in etcd.

mod delete;
mod elements;
mod overlap;
mod peer_urls;
mod put;
mod range;
mod txn;

pub use delete::delete_range;
pub use elements::CountMode;
pub use peer_urls::peer_urls;
pub use put::put;
pub use range::{range, range_stream};
pub use txn::txn;
