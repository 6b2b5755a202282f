//! `cargo xtask last-release`: compiles the examples, the demo and the guides of the last release against today's client
//! library, and lets `mainstay-wire last-release` run them. The compiler gets the libraries of the quick build, so no dependency
//! is compiled again.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use mainstay_harness::manual::blocks;
use serde_json::Value;
use xtask::release::{self, PREVIOUS};
use xtask::{builds, paths, tasks};

use crate::step::artifacts;
use crate::step::programs::{self, Programs};

const EXAMPLES: &str = "store/client/examples";
const DEMO: &str = "tests/demo/src";
const README: &str = "README.md";
const GUIDES: &str = "docs/use";
/// A guide tells its reader to replace these endpoints.
const SAMPLE_ENDPOINTS: &str = r#"["10.0.0.1:2379", "10.0.0.2:2379"]"#;
const OWN_ENDPOINTS: &str = r#"["127.0.0.1:2379"]"#;

/// The crates that the programs may use.
const DEPENDENCIES: [&str; 8] = [
    "mainstay_client",
    "anyhow",
    "clap",
    "futures",
    "serde",
    "serde_json",
    "tokio",
    "tracing_subscriber",
];

pub fn run() -> Result<()> {
    let folder = paths::cache()?.join("last-release");
    release::extract(PREVIOUS, &[EXAMPLES, DEMO, README, GUIDES], &folder)?;
    let libraries = library_flags()?;
    for (source, program) in sources(&folder)? {
        fs::create_dir_all(program.parent().context("a program has no folder")?)?;
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "--error-format=short", "-Cstrip=symbols"]);
        rustc.arg(source).arg("-o").arg(program).args(&libraries);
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
    let built = match paths::given_programs() {
        Some(given) => given,
        None => programs::build(Programs::Quick).and_then(|()| Programs::Quick.folder())?,
    };
    let mut wire = Command::new(built.join("mainstay-wire"));
    paths::prepare_for_cargo(wire.arg("last-release"))?;
    wire.env("MAINSTAY_BIN", built.join(programs::SERVER));
    wire.env("MAINSTAY_PROGRAMS", built);
    tasks::run_command(wire.env("MAINSTAY_LAST_RELEASE", folder))
}

/// Each source file in the extracted release, with the path of its program. The program of a page is beside that page.
fn sources(folder: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut sources = vec![(
        folder.join(DEMO).join("main.rs"),
        folder.join("mainstay-fleet"),
    )];
    let mut examples = String::new();
    for source in files(&folder.join(EXAMPLES))? {
        examples += &fs::read_to_string(&source)?;
        let name = source.file_stem().context("an example has no name")?;
        let program = folder.join(programs::EXAMPLES).join(name);
        sources.push((source, program));
    }
    for page in [files(&folder.join(GUIDES))?, vec![folder.join(README)]].concat() {
        let code = blocks(&fs::read_to_string(&page)?, "rust").concat();
        // A page may have no program, or only quote an example.
        if !examples.contains(&code) {
            let source = page.with_extension("rs");
            fs::write(&source, code.replace(SAMPLE_ENDPOINTS, OWN_ENDPOINTS))?;
            sources.push((source, page.with_extension("")));
        }
    }
    Ok(sources)
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    fs::read_dir(folder)?
        .map(|entry| Ok(entry?.path()))
        .collect()
}

/// Builds today's demo and server, and returns the flags with which the compiler finds their libraries.
fn library_flags() -> Result<BTreeSet<String>> {
    let messages = artifacts::build(builds::quick(
        "build --workspace --bin mainstay-fleet --bin mainstay",
    )?)?;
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
