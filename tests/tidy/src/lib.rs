//! Helpers for the tests that enforce repository rules: tracked files, `Cargo.toml` manifests, Markdown pages, and
//! the sizes of files and functions.
//!
//! The rules themselves are the tests in `tests/tidy/tests/tidy/`. Sizes are only reported (`src/main.rs`),
//! because a long file can be justified. Nothing here runs the store.

pub mod manifest;
pub mod markdown;
pub mod sizes;
pub mod tree;
