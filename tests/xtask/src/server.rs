//! `cargo xtask server`: builds the server and prints its path. `builds.rs` has the options.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{builds, paths, progress};

/// `--workspace` is set although only one program is built: dependencies then have the same features in
/// every build and are compiled only once.
const SERVER: &str = "build --workspace --bin mainstay";

/// Builds the server with the development profile and returns its path. If `MAINSTAY_BIN` is set,
/// returns that path and builds nothing.
pub fn dev_build() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("MAINSTAY_BIN") {
        return Ok(PathBuf::from(program));
    }
    eprintln!("building mainstay");
    run(builds::optimised(SERVER)?)?;
    paths::built("debug", "mainstay")
}

/// Like [`dev_build`], with the [quick build](builds::quick).
pub fn quick_build() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("MAINSTAY_BIN") {
        return Ok(PathBuf::from(program));
    }
    eprintln!("building mainstay (the first time, this takes about 12 minutes on two cores)");
    run(builds::quick(SERVER)?)?;
    paths::built("debug", "mainstay")
}

/// Builds a test program of the workspace, unless [it is given](paths::given_programs), and returns its path.
pub fn test_program(name: &str) -> Result<PathBuf> {
    program(name, builds::optimised)
}

/// Like [`test_program`], with the [quick build](builds::quick).
pub fn quick_program(name: &str) -> Result<PathBuf> {
    program(name, builds::quick)
}

fn program(name: &str, build: fn(&str) -> Result<Command>) -> Result<PathBuf> {
    if paths::given_programs().is_none() {
        run(build(&format!("build --workspace --bin {name}"))?)?;
    }
    paths::debug_program(name)
}

/// Builds the examples of `store/client` and returns their folder.
pub fn examples() -> Result<PathBuf> {
    run(builds::optimised("build --workspace --examples")?)?;
    paths::built("debug", "examples")
}

/// Builds the server with planted faults, which `mainstay-chaos planted` must detect, and returns
/// its path.
///
/// Cargo writes this server to the same path as the development build. So this function copies the
/// server to another name, and then restores the development build.
pub fn planted_build() -> Result<PathBuf> {
    let cargo_output = paths::built("debug", "mainstay")?;
    let planted_path = paths::built("debug", "mainstay-planted")?;
    let temp_path = planted_path.with_extension("new");
    eprintln!("building mainstay with planted faults");
    run(builds::quick(SERVER)?)?;
    fs::copy(&cargo_output, &temp_path).context("cannot copy the server with planted faults")?;
    fs::rename(&temp_path, &planted_path).context("cannot move the server with planted faults")?;
    run(builds::optimised(SERVER)?)?;
    Ok(planted_path)
}

/// Builds the server with the release profile and returns its path.
pub fn release_build() -> Result<PathBuf> {
    eprintln!("building mainstay --release");
    run(paths::cargo(&[
        "build",
        "--release",
        "--package",
        "mainstay-server",
    ])?)?;
    paths::built("release", "mainstay")
}

/// The two builds of profile-guided optimisation, which `dist/pgo.rs` makes.
#[derive(Clone, Copy)]
pub enum PgoStep {
    Instrumented,
    Optimised,
}

impl PgoStep {
    /// Cargo's target directory for this build.
    pub fn folder(self) -> Result<PathBuf> {
        Ok(paths::target()?.join(match self {
            PgoStep::Instrumented => "pgo/instrumented",
            PgoStep::Optimised => "pgo/optimised",
        }))
    }

    pub fn program(self) -> Result<PathBuf> {
        Ok(self.folder()?.join(paths::TARGET).join("release/mainstay"))
    }
}

fn run(mut cargo: Command) -> Result<()> {
    let status = progress::run(&mut cargo, &paths::cache()?)?;
    if !status.success() {
        let arguments = Vec::from_iter(cargo.get_args().map(|word| word.to_string_lossy()));
        bail!("cargo {} exited with {status}", arguments.join(" "));
    }
    Ok(())
}
