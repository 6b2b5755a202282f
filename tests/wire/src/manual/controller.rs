//! Follows `docs/use/controller.md` in a crate outside of the checkout, which depends on the last commit by its git URL.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::manual::blocks;
use xtask::{paths, tasks};

use super::computer::{self, Computer};
use super::examples::{README_PROGRAMS, STORE, follow_texts, readme};
use crate::support::case::Case;
use crate::support::options::{Flags, Options};

pub(super) const PAGE: &str = "docs/use/controller.md";

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![Case::new(PAGE, follow).needs("network namespaces", computer::is_possible())]
}

fn follow(options: &Options) -> Result<()> {
    let page = paths::read(PAGE)?;
    let (making, _) = parts(&page)?;
    let steps = "\nmv ../main.rs src\ncargo rustc -- --deny warnings\ncargo test";
    let folder = tempfile::tempdir()?;
    let target = paths::cache()?.join("guide");
    fs::write(
        folder.path().join("main.rs"),
        blocks(&page, "rust").concat(),
    )?;
    let mut shell = Command::new("sh");
    paths::prepare_for_cargo(&mut shell)?;
    shell.arg("-ec").arg(blocks(making, "sh").concat() + steps);
    shell
        .env("MAINSTAY", paths::checkout()?)
        .env("MAINSTAY_TEST_PROGRAM", options.subject())
        .env("CARGO_TARGET_DIR", &target);
    tasks::run_command(shell.current_dir(folder.path()))?;
    run_replicas(options, &page, &target.join("debug/sites"))
}

/// The part of the page that makes the crate, and the part that runs it.
fn parts(page: &str) -> Result<(&str, &str)> {
    let parts = page.split_once("## Run two replicas");
    parts.context("a heading has changed")
}

/// Follows the second part of the page. `cargo run` starts `program`.
pub(super) fn run_replicas(options: &Options, page: &str, program: &Path) -> Result<()> {
    let (making, running) = parts(page)?;
    let computer = Computer::new(options, &[README_PROGRAMS, &["tail", "tr"]].concat())?;
    computer.set_crate(program)?;
    let with_line_numbers = "\n".repeat(making.lines().count()) + running;
    follow_texts(&computer, &[readme(STORE)?, (PAGE, with_line_numbers)])
}
