//! Compares the subject's traces, log files and connection limits with those of etcd.

pub mod frames;
mod limits;
mod log_file;
mod traces;

use std::fmt::Debug;
use std::path::Path;

use anyhow::{Context, Result};

use crate::compare::results::compare_servers;
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case("traces", traces::check),
        case("log rotation", log_file::check),
        case("last line of the log", log_file::check_last_line),
        case("pings", limits::pings),
        case("concurrent streams", limits::streams),
    ]
}

/// Starts one member of each server with these flags. Runs the same check on both at the same time
/// and fails if the results differ.
pub async fn compare_members<T: Debug + PartialEq>(
    options: &Options,
    flags: &[&str],
    check: impl AsyncFn(&Cluster) -> Result<T>,
) -> Result<T> {
    compare_servers(options, async |binary: &Path, label| {
        let plan = Plan::new(binary, label, 1);
        let plan = flags.iter().fold(plan, |plan, flag| plan.flag(*flag));
        let cluster = Cluster::start(&plan).await?;
        check(&cluster).await.context(label)
    })
    .await
}
