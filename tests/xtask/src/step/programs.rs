//! Builds the programs that the suites run, and links them into one folder. Cargo gives every build of a program the
//! same path, so without this folder a later build would replace a program while the suites use it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use xtask::paths;

use super::artifacts::{self, Target, UNOPTIMISED};

pub const SERVER: &str = "mainstay";
pub const PLANTED_SERVER: &str = "mainstay-planted";
const SIMULATION: &str = "mainstay-simulation";
const PLANTED_SIMULATION: &str = "mainstay-simulation-planted";
pub const EXAMPLES: &str = "examples";

/// The server, the programs that put load on it, and the simulation. Only their speed matters.
const OPTIMISED: &str =
    "--bin mainstay --bin mainstay-chaos --bin mainstay-bench --bin mainstay-simulation";

pub fn folder() -> Result<PathBuf> {
    Ok(paths::target()?.join("programs"))
}

pub fn build() -> Result<()> {
    let folder = folder()?;
    if folder.exists() {
        fs::remove_dir_all(&folder)
            .with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    fs::create_dir_all(folder.join(EXAMPLES))
        .with_context(|| format!("cannot create {}", folder.display()))?;
    build_into(&folder, &format!("--bins --examples {UNOPTIMISED}"))?;
    fs::rename(folder.join(SERVER), folder.join(PLANTED_SERVER))?;
    fs::rename(folder.join(SIMULATION), folder.join(PLANTED_SIMULATION))?;
    build_into(&folder, OPTIMISED)
}

fn build_into(folder: &Path, options: &str) -> Result<()> {
    for program in artifacts::parse(&artifacts::build(&format!("build {options}"))?)? {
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
