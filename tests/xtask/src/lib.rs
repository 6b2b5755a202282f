//! Finds and builds the programs that the tests need. `cargo xtask` shares this code with the other test programs.
//!
//! This crate must not depend on a crate of `store/`. Read next: `paths.rs`.

pub mod builds;
pub mod cache;
pub mod clients;
pub mod conda;
pub mod go;
pub mod images;
pub mod paths;
pub mod peers;
mod progress;
pub mod release;
pub mod server;
pub mod setup;
pub mod tasks;
pub mod tools;
