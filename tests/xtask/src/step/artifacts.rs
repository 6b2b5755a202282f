//! Runs a build, and finds the executables that cargo reports.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use mainstay_harness::command::describe;
use serde_json::Value;

/// A program, an example or a test program.
pub struct Executable {
    /// The name of its target.
    pub name: String,
    pub path: PathBuf,
    /// The folder of its package.
    pub package: PathBuf,
    pub target: Target,
    /// Whether it runs the tests of the target, instead of the target's `main`.
    pub is_test: bool,
}

/// The kind of target that an executable is built from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// A library or a program.
    Source,
    Example,
    /// A program in the folder `tests`.
    Test,
}

/// Runs cargo and returns its messages.
pub fn build(mut cargo: Command) -> Result<String> {
    cargo.args(["--locked", "--message-format=json-render-diagnostics"]);
    let output = cargo.stderr(Stdio::inherit()).output();
    let output = output.context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "{} exited with {}",
        describe(&cargo),
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Finds the executables in cargo's messages.
pub fn parse(messages: &str) -> Result<Vec<Executable>> {
    let mut executables = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        if !message["executable"].is_null() {
            let executable = read_executable(&message);
            executables.push(executable.with_context(|| format!("unexpected message: {line}"))?);
        }
    }
    Ok(executables)
}

fn read_executable(message: &Value) -> Option<Executable> {
    let manifest = Path::new(message["manifest_path"].as_str()?);
    Some(Executable {
        name: message["target"]["name"].as_str()?.to_owned(),
        path: message["executable"].as_str()?.into(),
        package: manifest.parent()?.to_owned(),
        target: match message["target"]["kind"][0].as_str()? {
            "example" => Target::Example,
            "test" => Target::Test,
            _ => Target::Source,
        },
        is_test: message["profile"]["test"].as_bool()?,
    })
}
