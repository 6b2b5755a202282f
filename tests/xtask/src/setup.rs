//! Installs the tools of `tools.rs`, and those that cargo builds.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::tools::{Source, Tool};
use crate::{cache, conda, paths, tasks};

/// The version of cargo-deny that is built where conda-forge's is not available.
const CARGO_DENY: &str = "0.20.2";
const CARGO_CYCLONEDX: &str = "0.5.10";
const MDBOOK: &str = "0.5.2";
const MDBOOK_MERMAID: &str = "0.17.0";

/// Installs missing tools if the user is root on Debian. Otherwise the error has one command that installs all of them.
pub fn install_missing(tools: &[Tool]) -> Result<()> {
    let mut missing = BTreeSet::from_iter(tools.iter().copied());
    missing.retain(|tool| !tool.is_installed());
    let packages = packages_of(&missing);
    if !packages.is_empty() && is_root() && Path::new("/usr/bin/apt-get").exists() {
        eprintln!("setup: installing {}", packages.join(" "));
        // Suites run side by side, and apt-get fails while another one runs.
        let _lock = cache::lock("apt")?;
        for arguments in [vec!["update"], [vec!["install", "-y"], packages].concat()] {
            let mut command = Command::new("apt-get");
            command.args(arguments).stdout(Stdio::null());
            tasks::run_command(command.env("DEBIAN_FRONTEND", "noninteractive"))?;
        }
        missing.retain(|tool| !tool.is_installed());
    }
    ensure!(missing.is_empty(), "{}", advice(&missing));
    Ok(())
}

fn packages_of(tools: &BTreeSet<Tool>) -> Vec<&'static str> {
    let package = |tool: &Tool| match tool.source() {
        Source::Debian { package } => Some(package),
        Source::Other { .. } => None,
    };
    tools.iter().filter_map(package).collect()
}

fn advice(missing: &BTreeSet<Tool>) -> String {
    let mut lines = vec!["tools are missing".to_owned()];
    for tool in missing {
        if let Source::Other { advice } = tool.source() {
            lines.push(advice.to_owned());
        }
    }
    let packages = packages_of(missing).join(" ");
    if !packages.is_empty() {
        lines.push(format!(
            "on Debian, run:\n  sudo apt-get update && sudo apt-get install -y {packages}"
        ));
    }
    lines.join("; ")
}

/// The path of the pinned cargo-deny.
pub fn ensure_cargo_deny() -> Result<PathBuf> {
    match conda::ensure("cargo-deny")? {
        Some(program) => Ok(program),
        None => ensure_cargo_tool("cargo-deny", CARGO_DENY),
    }
}

/// The path of the pinned cargo-cyclonedx, which lists the dependencies of a program.
pub fn ensure_cargo_cyclonedx() -> Result<PathBuf> {
    ensure_cargo_tool("cargo-cyclonedx", CARGO_CYCLONEDX)
}

/// The paths of the pinned mdBook, and of the program that contains the script for diagrams.
pub fn ensure_mdbook() -> Result<[PathBuf; 2]> {
    let ensure =
        |name: &str, version: &str| match conda::install(&format!("{name}={version}"), name)? {
            Some(program) => Ok(program),
            None => ensure_cargo_tool(name, version),
        };
    Ok([
        ensure("mdbook", MDBOOK)?,
        ensure("mdbook-mermaid", MDBOOK_MERMAID)?,
    ])
}

/// The path of a cargo tool. The first call compiles it into the cache.
///
/// The tool is built without optimisation, which halves the build time. The build has its own target
/// directory, so it does not wait for the build of the workspace.
fn ensure_cargo_tool(name: &str, version: &str) -> Result<PathBuf> {
    let tools = paths::cache()?.join("tools");
    let root = tools.join(format!("{name}-{version}"));
    let program = root.join("bin").join(name);
    if program.exists() {
        return Ok(program);
    }
    println!("setup: building {name} {version}; this takes some minutes the first time");
    let build = tools.join(format!("build-{name}"));
    let log = tools.join(format!("{name}.log"));
    fs::create_dir_all(&tools).with_context(|| format!("cannot create {}", tools.display()))?;
    let package = format!("{name}@{version}");
    let mut command = paths::cargo(&["install", "--locked", "--debug", &package, "--root"])?;
    command
        .arg(&root)
        .env("CARGO_TARGET_DIR", &build)
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .env("CARGO_PROFILE_DEV_OPT_LEVEL", "0");
    tasks::run_build(name, &mut command, &log)?;
    fs::remove_dir_all(&build).with_context(|| format!("cannot remove {}", build.display()))?;
    Ok(program)
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_installs_all_missing_packages() {
        let text = advice(&[Tool::Systemd, Tool::Micromamba, Tool::Go, Tool::Jq].into());
        assert!(text.ends_with("install -y golang-go jq systemd"), "{text}");
        assert!(text.contains("install micromamba"), "{text}");
        assert!(!advice(&[Tool::Micromamba].into()).contains("apt-get"));
    }
}
