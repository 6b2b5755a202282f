//! Builds the tests of all crates, and runs them without cargo. `cargo test` would wait while another suite compiles.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use xtask::paths;

use super::artifacts::{self, Executable, Target, UNOPTIMISED};

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// The tests in `src`, and the rules of the repository
    Unit,
    /// The other tests in the folders `tests`
    Integration,
}

impl Kind {
    fn of(program: &Executable) -> Kind {
        if program.target == Target::Test && program.name != "tidy" {
            Kind::Integration
        } else {
            Kind::Unit
        }
    }
}

/// The file with cargo's messages of the last [`build`].
fn messages_file() -> Result<PathBuf> {
    Ok(paths::target()?.join("test-programs.json"))
}

pub fn build() -> Result<()> {
    let messages = artifacts::build(&format!("test --no-run {UNOPTIMISED}"))?;
    let file = messages_file()?;
    fs::write(&file, messages).with_context(|| format!("cannot write {}", file.display()))
}

/// Runs all test programs of this kind, also after one has failed.
pub fn run(kind: Kind) -> Result<()> {
    let file = messages_file()?;
    let messages =
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let mut programs = artifacts::parse(&messages)?;
    programs.retain(|program| program.is_test && Kind::of(program) == kind);
    programs.sort_by(|one, other| one.package.cmp(&other.package));
    ensure!(!programs.is_empty(), "{} lists no tests", file.display());
    let mut failed = Vec::new();
    for program in programs {
        let name = format!("{} in {}", program.name, program.package.display());
        println!("Running {name}");
        let status = Command::new(&program.path)
            .current_dir(&program.package)
            .env("CARGO_MANIFEST_DIR", &program.package)
            .status()
            .with_context(|| format!("cannot run {}", program.path.display()))?;
        if !status.success() {
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "tests failed: {}", failed.join(", "));
    Ok(())
}
