//! `cargo xtask crds`: generates the CRDs in `crds/` from the Rust types of the operator.

use std::process::Command;

use anyhow::Result;
use xtask::{paths, server, tasks};

pub fn run() -> Result<()> {
    let mut command = Command::new(server::test_program("crdgen")?);
    tasks::run_command(command.arg("crds").current_dir(paths::checkout()?))?;
    // The chart and the kustomize base contain copies of the CRDs.
    crate::charts::render()
}
