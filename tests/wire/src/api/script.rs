pub mod alarm;
pub mod cluster;
pub mod compaction;
pub mod kv;
pub mod lease;
pub mod limit;
pub mod requests;
pub mod txn;
pub mod watch;

use anyhow::{Context, Result};

use crate::compare::script_runner::{Body, ScriptRunner};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, with_exit_reports};
use crate::support::options::{Flags, Options};
use crate::support::server_pair::ServerPair;

/// A fixed sequence of requests, with the cluster size and flags that it needs.
pub struct Script {
    pub name: &'static str,
    pub members: usize,
    pub flags: &'static [&'static str],
    pub body: Body,
}

/// Creates a table of scripts from functions. Each row names a function, and can add the cluster size
/// and flags: `name(3, "--flag=value")`. A script gets the name of its function.
macro_rules! scripts {
    ($($name:ident $(($members:literal $(, $flag:literal)*))?)*) => {
        pub const SCRIPTS: &[crate::api::script::Script] = &[$(
            crate::api::script::Script {
                name: concat!(module_path!(), "::", stringify!($name)),
                members: crate::api::script::scripts!(@members $($members)?),
                flags: &[$($($flag),*)?],
                body: |runner| Box::pin($name(runner)),
            },
        )*];
    };
    (@members) => { 1 };
    (@members $members:literal) => { $members };
}
pub(crate) use scripts;

fn all() -> impl Iterator<Item = &'static Script> {
    [
        kv::SCRIPTS,
        txn::SCRIPTS,
        compaction::SCRIPTS,
        watch::SCRIPTS,
        lease::SCRIPTS,
        limit::SCRIPTS,
        alarm::SCRIPTS,
        cluster::SCRIPTS,
    ]
    .into_iter()
    .flatten()
}

/// One case for each script, with its own clusters.
pub fn cases(_flags: &Flags) -> Vec<Case> {
    let cases = all().map(|script| {
        let name = script
            .name
            .trim_start_matches("mainstay_wire_tests::api::script::");
        case(name, async move |options| run_script(options, script).await)
    });
    cases.collect()
}

async fn run_script(options: &Options, script: &Script) -> Result<()> {
    let mut clusters = Cluster::start_both(options, script.members, script.flags).await?;
    let mut runner = ScriptRunner::new(ServerPair::open(&clusters).await?);
    let mut result = (script.body)(&mut runner).await;
    if result.is_ok() {
        result = runner.pair.finish().await;
    }
    let result = result.with_context(|| runner.position());
    with_exit_reports(result, &mut clusters)
}
