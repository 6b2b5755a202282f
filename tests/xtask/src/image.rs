//! `cargo xtask image`: builds container images of our programs, as archives.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use xtask::{server, tasks};

/// The programs that have an image.
const PROGRAMS: &[&str] = &["mainstay", "mainstay-operator"];

pub fn run(names: &[String]) -> Result<()> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for archive in ensure(&names)? {
        println!("{}", archive.display());
    }
    Ok(())
}

/// Builds the named images, or all images if `names` is empty. Returns the paths of their archives.
pub fn ensure(names: &[&str]) -> Result<Vec<PathBuf>> {
    tasks::check_names("image", names, PROGRAMS)?;
    let wanted = if names.is_empty() { PROGRAMS } else { names };
    wanted.iter().map(|name| build(name)).collect()
}

/// Builds one image and returns the path of its archive.
fn build(name: &str) -> Result<PathBuf> {
    let program = match name {
        "mainstay" => server::dev_build()?,
        other => server::test_program(other)?,
    };
    let output = Command::new(server::test_program("mainstay-kubernetes")?)
        .args(["image", name])
        .arg(program)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run mainstay-kubernetes")?;
    if !output.status.success() {
        let status = output.status;
        bail!("mainstay-kubernetes image {name} exited with {status}");
    }
    Ok(PathBuf::from(String::from_utf8(output.stdout)?.trim()))
}
