//! Sends the same requests to etcd and to the subject, and compares the results.
//!
//! The results of etcd are the expected ones, with two exceptions: the intended differences in `deviations`, and the
//! rules in `stream`, which every watch stream must follow. Read `request` and `outcome` first, then `results`.

pub mod coverage;
pub mod deviations;
pub mod generate;
pub mod known_state;
pub mod normalise;
pub mod outcome;
pub mod perform;
pub mod request;
pub mod required_coverage;
pub mod results;
pub mod script_runner;
pub mod sort_ties;
pub mod special_comparisons;
pub mod stream;
