//! Runs the subcommands of `mainstay replica`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::{
    command::{CommandOutput, remove_etcd_variables},
    member::Member,
};
use tokio::{
    process::Command,
    time::{Instant, sleep, timeout},
};

use crate::cluster::HEAL_TIMEOUT;

/// A command must end within this time, also if its member has no quorum.
const COMMAND_LIMIT: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Runs `mainstay replica ARGUMENTS` at the member `contact`. The future does not borrow the member, so the
/// caller can kill that member meanwhile.
///
/// # Errors
/// If the command fails, or does not end. The error contains what the command has printed.
pub fn run(contact: &Member, arguments: &[&str]) -> impl Future<Output = Result<String>> + use<> {
    let mut command = Command::new(&contact.program);
    remove_etcd_variables(command.as_std_mut());
    command.arg("replica").args(arguments).kill_on_drop(true);
    command.arg(format!("--endpoints={}", contact.client_url()));
    async move {
        let output = timeout(COMMAND_LIMIT, command.output()).await;
        let output = output.with_context(|| format!("{:?} does not end", command.as_std()))??;
        CommandOutput::from(output).into_stdout(command.as_std())
    }
}

/// Adds a replica. Returns the flags for the variables that the command prints.
///
/// # Errors
/// If the command fails.
pub async fn add(contact: &Member, replica: &Member) -> Result<Vec<String>> {
    let arguments = ["add", &replica.name, "--peer-urls", &replica.peer_url()];
    let deadline = Instant::now() + HEAL_TIMEOUT;
    // Members accept changes only after they have been connected for five seconds.
    let is_early = |error: &anyhow::Error| error.to_string().contains("unhealthy cluster");
    let printed = loop {
        match run(contact, &arguments).await {
            Err(error) if is_early(&error) && Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            outcome => break outcome?,
        }
    };
    let flags = Vec::from_iter(printed.lines().filter_map(flag_of_variable));
    ensure!(!flags.is_empty(), "no variables in {printed:?}");
    Ok(flags)
}

/// `ETCD_INITIAL_CLUSTER_STATE="existing"` becomes `--initial-cluster-state=existing`.
fn flag_of_variable(line: &str) -> Option<String> {
    let (name, value) = line.strip_prefix("ETCD_")?.split_once('=')?;
    let name = name.to_lowercase().replace('_', "-");
    Some(format!("--{name}={}", value.trim_matches('"')))
}
