//! The locks that the state machine shares with its readers and waiters.
//!
//! In unit tests they come from `shuttle`, so that `interleavings.rs` can run the same code in many
//! orders. Unit tests that use them must run inside `shuttle`.

#[cfg(not(test))]
pub(crate) use parking_lot::{Mutex, RwLock};
#[cfg(test)]
pub(crate) use shuttle_parking_lot::{Mutex, RwLock};
