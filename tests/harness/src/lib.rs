//! Code that the test programs share: server processes, clusters and ports, and a runner for slow tests.
//!
//! Every `cargo xtask` command needs this crate, so it must compile quickly. It must not depend on a crate of
//! `store/` or on tokio. Read next: `member.rs` and `suite.rs`.

pub mod api_server;
pub mod background;
pub mod cluster;
pub mod command;
pub mod generated;
pub mod interrupt;
pub mod manual;
pub mod member;
pub mod memory_limit;
pub mod ports;
pub mod process;
pub mod shared;
pub mod stage;
pub mod suite;
