//! Tests of the log through its public API: restarts, crashes, damage and disk failures.

mod crash;
mod damage;
mod failure;
#[cfg(feature = "planted-faults")]
mod faults;
mod log;
mod mark;
mod model;
mod power_cut;
mod readers;
mod support;
