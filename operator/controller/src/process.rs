//! The process of the operator: options, log, leader election, probes and `/metrics`, and the start of the controllers.

pub mod check;
mod lease;
pub mod log;
pub mod options;
mod probes;
pub mod run;
mod scope;
