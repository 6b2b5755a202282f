//! Tests the hub with a real store: each watch must get exactly the history of the store.

mod budget;
mod concurrency;
mod fan_out;
mod model;
mod pause;
#[cfg(feature = "planted-faults")]
mod planted_fault;
mod prev_kv;
mod resume;
mod rules;
mod support;
mod suspended;
