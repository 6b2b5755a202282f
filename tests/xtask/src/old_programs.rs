//! `cargo xtask old-programs`: compiles the examples and the demo of each release, unchanged, against
//! today's client library. It gives the compiler the libraries of the quick build, so no dependency is compiled again.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_harness::command;
use serde_json::Value;
use xtask::release::{self, RELEASES};
use xtask::{builds, paths, tasks};

use crate::step::artifacts;

const EXAMPLES: &str = "store/client/examples";
const DEMO: &str = "tests/demo/src";

/// The crates that the programs may use.
const DEPENDENCIES: [&str; 9] = [
    "mainstay_client",
    "anyhow",
    "clap",
    "futures",
    "jiff",
    "serde",
    "serde_json",
    "tokio",
    "tracing_subscriber",
];

pub fn run() -> Result<()> {
    let libraries = library_flags()?;
    let folder = paths::cache()?.join("old-programs");
    let mut programs: Vec<PathBuf> = Vec::new();
    for commit in RELEASES {
        let source = folder.join(commit);
        release::extract(commit, &[EXAMPLES, DEMO], &source)?;
        programs.push(source.join(DEMO).join("main.rs"));
        for entry in fs::read_dir(source.join(EXAMPLES))? {
            programs.push(entry?.path());
        }
    }
    for program in &programs {
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "--emit=metadata", "--error-format=short"]);
        rustc
            .arg(program)
            .arg("--out-dir")
            .arg(&folder)
            .args(&libraries);
        tasks::run_command(rustc.current_dir(paths::checkout()?))?;
    }
    let tree = [
        "tree",
        "--package=mainstay-client",
        "--edges=no-dev",
        "--format={f}",
    ];
    ensure!(
        !command::output(&mut paths::cargo(&tree)?)?.contains("test-util"),
        "a user of the library gets tokio's test-util"
    );
    println!(
        "{} programs of {} compile",
        programs.len(),
        RELEASES.join(", ")
    );
    Ok(())
}

/// Builds today's demo, and returns the flags with which the compiler finds its libraries.
fn library_flags() -> Result<BTreeSet<String>> {
    let messages = artifacts::build(builds::quick("build --workspace --bin mainstay-fleet")?)?;
    let libraries = paths::built("debug", "deps")?;
    let macros = paths::target()?.join("debug/deps");
    let mut flags = BTreeSet::from(
        [&libraries, &macros].map(|folder| format!("-Ldependency={}", folder.display())),
    );
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        if let Some(name) = message["target"]["name"].as_str()
            && let Some(file) = message["filenames"][0].as_str()
            && DEPENDENCIES.contains(&name)
            // Build scripts have their own copies of some crates.
            && Path::new(file).iter().any(|part| part == paths::TARGET)
        {
            flags.insert(format!("--extern={name}={file}"));
        }
    }
    Ok(flags)
}
