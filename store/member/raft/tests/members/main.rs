//! Tests that run complete members in one process. Each member runs on its own thread, as in the server.
//! So a test can freeze a member at any moment, as if its machine had vanished.

mod backlog;
mod disks;
mod failed_transfer;
mod majority;
mod member_list;
mod restored_disks;
#[allow(dead_code, reason = "the unit tests of the crate use the rest")]
mod support;
