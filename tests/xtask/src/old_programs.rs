//! `cargo xtask old-programs`: compiles the examples and the demo of each release, unchanged, against
//! today's client library. They are in a crate outside of the workspace, like a user's program.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use xtask::release::{self, RELEASES};
use xtask::{paths, tasks};

const EXAMPLES: &str = "store/client/examples";
const DEMO: &str = "tests/demo/src";

const DEPENDENCIES: &str = r#"
anyhow = "1"
clap = { version = "4", default-features = false, features = ["std", "derive", "help", "usage"] }
futures = "0.3"
jiff = { version = "0.2", default-features = false, features = ["std", "serde", "tz-system"] }
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["full"] }
tracing-subscriber = { version = "0.3", features = ["env-filter"] }
"#;

pub fn run() -> Result<()> {
    let (checkout, folder) = (paths::checkout()?, paths::cache()?.join("old-programs"));
    let library = checkout.join("store/client");
    let mut manifest = format!(
        "[workspace]\n[package]\nname = \"old-programs\"\nedition = \"2024\"\n\
         [dependencies]\nmainstay-client = {{ path = {library:?} }}{DEPENDENCIES}"
    );
    for commit in RELEASES {
        let source = folder.join(commit);
        release::extract(commit, &[EXAMPLES, DEMO], &source)?;
        manifest += &program(commit, "demo", &source.join(DEMO).join("main.rs"));
        for entry in fs::read_dir(source.join(EXAMPLES))? {
            let path = entry?.path();
            let name = path.file_stem().context("an example has no name")?;
            manifest += &program(commit, &name.to_string_lossy(), &path);
        }
    }
    fs::write(folder.join("Cargo.toml"), &manifest)?;
    // New versions of other crates must not make this test fail.
    for file in ["Cargo.lock", "rust-toolchain.toml"] {
        fs::copy(checkout.join(file), folder.join(file))?;
    }
    let cargo = |arguments: &[&str]| -> Result<Command> {
        let mut cargo = paths::cargo(arguments)?;
        cargo
            .current_dir(&folder)
            .env("CARGO_TARGET_DIR", folder.join("target"));
        Ok(cargo)
    };
    tasks::run_command(&mut cargo(&[
        "check",
        "--bins",
        "--message-format",
        "short",
    ])?)?;
    let features = command::output(&mut cargo(&["tree", "--format", "{p} {f}"])?)?;
    ensure!(
        !features.contains("test-util"),
        "a user of the library gets tokio's test-util"
    );
    let count = manifest.matches("[[bin]]").count();
    println!("{count} programs of {} compile", RELEASES.join(", "));
    Ok(())
}

fn program(commit: &str, name: &str, path: &Path) -> String {
    format!("[[bin]]\nname = \"{name}-{commit}\"\npath = {path:?}\n")
}
