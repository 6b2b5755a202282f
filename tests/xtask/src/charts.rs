//! `cargo xtask charts render`: updates the generated files of the Helm chart, such as its copy of `crds/`.
//! It also generates the kustomize base from the chart.

use std::process::Command;

use anyhow::Result;
use xtask::{peers, server, tasks};

pub fn render() -> Result<()> {
    let mut command = Command::new(server::test_program("mainstay-charts")?);
    command.args(["generated-files", "--write"]);
    tasks::run_command(command.env("MAINSTAY_PEERS", peers::ensure(&["helm"])?))
}
