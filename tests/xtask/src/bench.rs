//! `cargo xtask bench`: makes a release build and runs the benchmarks of `tests/bench`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail};
use xtask::tools::{self, Tool};
use xtask::{paths, peers, server, setup, tasks};

use crate::dist;

/// Builds etcd and Mainstay and passes all arguments to `mainstay-bench`.
///
/// If `MAINSTAY_BIN` is set, that server is measured instead of a fresh release build. `--pgo` selects the build of the
/// packages.
pub fn run(arguments: &[String]) -> Result<()> {
    setup::install_missing(
        &[
            tools::SERVER,
            &[Tool::Go, Tool::Openssl, Tool::Protoc, Tool::Strace],
        ]
        .concat(),
    )?;
    let folder = peers::ensure(peers::ETCD)?;
    let wants_pgo = arguments.iter().any(|argument| argument == "--pgo");
    let program = match (std::env::var_os("MAINSTAY_BIN"), wants_pgo) {
        (Some(_), true) => bail!("MAINSTAY_BIN and --pgo both choose the server; omit one of them"),
        (Some(program), false) => PathBuf::from(program),
        (None, true) => dist::pgo_server()?,
        (None, false) => server::release_build()?,
    };
    let mut command = bench_command(arguments)?;
    command.env("MAINSTAY_PEERS", folder);
    tasks::run_command(command.env("MAINSTAY_BIN", program))
}

/// Uses a release build of `mainstay-bench` only for the benchmark `client`, which measures code inside that program.
/// The other benchmarks measure the servers, so a development build of `mainstay-bench` is enough for them. This avoids
/// compiling many crates again.
fn bench_command(arguments: &[String]) -> Result<Command> {
    const NAME: &str = "mainstay-bench";
    let mut command = match arguments.iter().any(|argument| argument == "client") {
        true => paths::cargo(&["run", "--quiet", "--release", "--package", NAME, "--"])?,
        false => Command::new(server::test_program(NAME)?),
    };
    command.args(arguments);
    Ok(command)
}
