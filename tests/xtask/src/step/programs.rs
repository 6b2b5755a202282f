//! Builds the programs that the suites run, and links them into one folder. Cargo gives every build of a program the
//! same path, so without this folder a later build would replace a program while the suites use it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use xtask::{builds, paths};

use super::artifacts::{self, Target};

pub const SERVER: &str = "mainstay";
pub const PLANTED_SERVER: &str = "mainstay-planted";
const SIMULATION: &str = "mainstay-simulation";
const PLANTED_SIMULATION: &str = "mainstay-simulation-planted";
pub const EXAMPLES: &str = "examples";

/// The server, the program that puts load on it, and the simulation.
const CORE: &str =
    "build --workspace --bin mainstay --bin mainstay-chaos --bin mainstay-simulation";

/// A set of programs. Each has a folder of its own.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Programs {
    /// The server, `mainstay-chaos` and the simulation, from the quick build
    Core,
    /// All programs and examples, from the quick build
    Quick,
    /// The same, but those are optimised whose speed matters
    Optimised,
}

impl Programs {
    /// The suite that builds them.
    pub const fn suite(self) -> &'static str {
        match self {
            Programs::Core => "core-programs",
            Programs::Quick => "quick-programs",
            Programs::Optimised => "programs",
        }
    }

    pub fn folder(self) -> Result<PathBuf> {
        Ok(paths::target()?.join(self.suite()))
    }
}

pub fn build(programs: Programs) -> Result<()> {
    let folder = programs.folder()?;
    if folder.exists() {
        fs::remove_dir_all(&folder)
            .with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    fs::create_dir_all(folder.join(EXAMPLES))
        .with_context(|| format!("cannot create {}", folder.display()))?;
    let arguments = match programs {
        Programs::Core => CORE,
        Programs::Quick | Programs::Optimised => "build --workspace --bins --examples",
    };
    build_into(&folder, builds::quick(arguments)?)?;
    fs::hard_link(folder.join(SERVER), folder.join(PLANTED_SERVER))?;
    fs::hard_link(folder.join(SIMULATION), folder.join(PLANTED_SIMULATION))?;
    if programs == Programs::Optimised {
        build_into(
            &folder,
            builds::optimised(&format!("{CORE} --bin mainstay-bench"))?,
        )?;
    }
    Ok(())
}

fn build_into(folder: &Path, cargo: Command) -> Result<()> {
    for program in artifacts::parse(&artifacts::build(cargo)?)? {
        let link = match program.target {
            Target::Example => folder.join(EXAMPLES).join(&program.name),
            Target::Source | Target::Test => folder.join(&program.name),
        };
        if link.exists() {
            fs::remove_file(&link)?;
        }
        fs::hard_link(&program.path, &link)
            .with_context(|| format!("cannot create {}", link.display()))?;
    }
    Ok(())
}
