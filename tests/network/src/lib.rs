//! Parts of a network that tests control. They need tokio, so they cannot be in `tests/harness`.
//!
//! Unit tests in `store/` use this crate, so it must not depend on another crate of the workspace.

pub mod distances;
pub mod name_server;
pub mod relay;
