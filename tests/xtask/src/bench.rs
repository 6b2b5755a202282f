//! `cargo xtask bench`: makes a release build and runs the benchmarks of `tests/bench`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use xtask::{paths, peers, server, setup, tasks};

/// Builds etcd and Mainstay and passes all arguments to `mainstay-bench`.
///
/// If `MAINSTAY_BIN` is set, that server is measured instead of a fresh release build.
pub fn run(arguments: &[String]) -> Result<()> {
    setup::check_tools()?;
    let folder = peers::ensure(peers::ETCD)?;
    let program = match std::env::var_os("MAINSTAY_BIN") {
        Some(program) => PathBuf::from(program),
        None => server::release_build()?,
    };
    let mut command = bench_command(arguments)?;
    command.env("MAINSTAY_PEERS", folder);
    tasks::run_command(command.env("MAINSTAY_BIN", program))
}

/// Only the benchmark `client` measures code that runs inside `mainstay-bench`. The other benchmarks
/// measure the servers, so they do not need a second release build of many crates.
fn bench_command(arguments: &[String]) -> Result<Command> {
    const NAME: &str = "mainstay-bench";
    let mut command = match arguments.iter().any(|argument| argument == "client") {
        true => paths::cargo(&["run", "--quiet", "--release", "--package", NAME, "--"])?,
        false => Command::new(server::test_program(NAME)?),
    };
    command.args(arguments);
    Ok(command)
}
