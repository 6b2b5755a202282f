//! Says what is wrong with a cluster of Mainstay or etcd. It changes no key.
//!
//! `collect.rs` gathers [`Facts`], the pure functions of `rules.rs` turn them into findings, and `show.rs` prints these. Without
//! a quorum nobody can log in with a password, so the rules work from the metrics alone.

mod collect;
mod facts;
mod metrics;
mod rules;
mod show;

pub use collect::{Search, with_advertised};
pub use facts::{Facts, Member};
pub use metrics::{Metrics, Samples};
pub use rules::{Finding, Kind, findings};
pub use show::{Diagnosis, Verdict, diagnose};
