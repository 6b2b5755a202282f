//! `cargo xtask image`: builds container images of our programs, as archives.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use xtask::{images, paths, server, tasks};

/// The images that the operator needs.
const USUAL: &[&str] = &["mainstay", "mainstay-operator"];
pub const ALL: &[&str] = &["mainstay", "mainstay-operator", images::KUBEADM];

#[derive(clap::Args)]
pub struct Options {
    /// mainstay, mainstay-operator or mainstay-kubeadm; the first two by default
    names: Vec<String>,
    /// Write all images into this archive, instead of one archive for each in the cache
    #[arg(long, value_name = "FILE")]
    archive: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let names: Vec<&str> = options.names.iter().map(String::as_str).collect();
    let archives = match &options.archive {
        Some(archive) => vec![write(archive, &names)?],
        None => ensure(&names)?,
    };
    for archive in archives {
        println!("{}", archive.display());
    }
    Ok(())
}

/// Builds the named images, or the usual ones if `names` is empty. Returns the paths of their archives.
pub fn ensure(names: &[&str]) -> Result<Vec<PathBuf>> {
    let write_one = |name: &&str| write(&path_in_cache(name)?, &[name]);
    select(names)?.iter().map(write_one).collect()
}

pub fn path_in_cache(name: &str) -> Result<PathBuf> {
    let file = format!("images/{name}-{}.tar", env!("CARGO_PKG_VERSION"));
    Ok(paths::cache()?.join(file))
}

/// Like [`ensure`], with all images in one archive. Returns its absolute path.
pub fn write(archive: &Path, names: &[&str]) -> Result<PathBuf> {
    let names = select(names)?;
    let archive = std::path::absolute(archive)?;
    if let Some(folder) = archive.parent() {
        fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let mut command = Command::new(server::test_program("mainstay-kubernetes")?);
    command.arg("image").arg(&archive);
    for name in names {
        let program = match images::program(name) {
            "mainstay" => server::dev_build()?,
            other => server::test_program(other)?,
        };
        command.arg(format!("{name}={}", program.display()));
    }
    tasks::run_command(&mut command)?;
    Ok(archive)
}

fn select<'a>(names: &'a [&'a str]) -> Result<&'a [&'a str]> {
    tasks::check_names("image", names, ALL)?;
    Ok(if names.is_empty() { USUAL } else { names })
}
