//! Checks that the GitHub workflows are valid, use `cargo xtask`, and do not contain the name of a
//! registry.

use std::process::Command;

use anyhow::{Context, Result, bail};
use mainstay_harness::command;
use xtask::paths;

/// Registries that a workflow must not name. The owner of each fork chooses the registry with the variable `REGISTRY`.
const REGISTRIES: &[&str] = &["ghcr.io", "docker.io", "quay.io", "gcr.io", "amazonaws.com"];

pub fn check() -> Result<()> {
    let folder = paths::checkout()?.join(".github/workflows");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&folder).context("there are no workflows")? {
        files.push(entry?.path());
    }
    // Disable shellcheck and pyflakes: the result must not depend on whether they are installed.
    let mut command = Command::new(paths::peer("actionlint")?);
    command.args(["-no-color", "-shellcheck=", "-pyflakes="]);
    let output = command::run(command.args(&files), "")?;
    if !output.success() {
        bail!("{}{}", output.stdout, output.stderr);
    }
    for path in files {
        let text = std::fs::read_to_string(&path)?;
        if let Some(registry) = REGISTRIES.iter().find(|name| text.contains(**name)) {
            bail!("{} names the registry {registry}", path.display());
        }
        if !text.contains("cargo xtask ") {
            bail!("{} does not use `cargo xtask`", path.display());
        }
    }
    Ok(())
}
