//! `cargo xtask server`: builds the server and prints its path. There are four builds: development, quick (not optimised),
//! release, and one with planted faults.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{paths, progress};

/// `--workspace` is set although only one program is built: dependencies then have the same features in
/// every build and are compiled only once.
const DEV_BUILD: &[&str] = &["--workspace", "--bin", "mainstay"];

/// Builds the server with the development profile and returns its path. If `MAINSTAY_BIN` is set,
/// returns that path and builds nothing.
pub fn dev_build() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("MAINSTAY_BIN") {
        return Ok(PathBuf::from(program));
    }
    eprintln!("building mainstay");
    build(DEV_BUILD)?;
    paths::built("debug", "mainstay")
}

/// Like [`dev_build`], but our own crates are not optimised, so they compile about five times faster. The server is still
/// fast enough for manual tests.
pub fn quick_build() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("MAINSTAY_BIN") {
        return Ok(PathBuf::from(program));
    }
    eprintln!("building mainstay (the first time, this takes about 12 minutes on two cores)");
    // The only default feature is jemalloc, which takes more than a minute to compile.
    let mut cargo = paths::cargo(&["build", "--profile", "test", "--no-default-features"])?;
    let mut cache = paths::cache()?;
    if !has_rocksdb(&cache) {
        // Optimising RocksDB takes minutes. Other builds must not get this library.
        cache.push("unoptimised");
        cargo.env("CXXFLAGS", "-O0").env("MAINSTAY_CACHE", &cache);
    }
    run(cargo.args(DEV_BUILD), &cache)?;
    paths::built("debug", "mainstay")
}

/// Whether `store/rocksdb/build.rs` has left a library in this cache.
fn has_rocksdb(cache: &Path) -> bool {
    let files = fs::read_dir(cache.join("rocksdb")).into_iter().flatten();
    let mut paths = files.flatten().map(|file| file.path());
    paths.any(|path| path.extension().is_some_and(|extension| extension == "a"))
}

/// Builds a test program of the workspace, unless [it is given](paths::given_programs), and returns its path.
pub fn test_program(name: &str) -> Result<PathBuf> {
    if paths::given_programs().is_none() {
        build(&["--workspace", "--bin", name])?;
    }
    paths::debug_program(name)
}

/// Builds the examples of `store/client` and returns their folder.
pub fn examples() -> Result<PathBuf> {
    build(&["--workspace", "--examples"])?;
    paths::built("debug", "examples")
}

/// Builds the server with planted faults, which `mainstay-chaos planted` must detect, and returns
/// its path.
///
/// Cargo writes this server to the same path as the development build. So this function copies the
/// server to another name, and then restores the development build. Only the crates of the
/// workspace are compiled twice.
pub fn planted_build() -> Result<PathBuf> {
    let cargo_output = paths::built("debug", "mainstay")?;
    let planted_path = paths::built("debug", "mainstay-planted")?;
    let temp_path = planted_path.with_extension("new");
    eprintln!("building mainstay with planted faults");
    build(&[DEV_BUILD, &["--features", "mainstay-server/planted-faults"]].concat())?;
    fs::copy(&cargo_output, &temp_path).context("cannot copy the server with planted faults")?;
    fs::rename(&temp_path, &planted_path).context("cannot move the server with planted faults")?;
    build(DEV_BUILD)?;
    Ok(planted_path)
}

/// Builds the server with the release profile and returns its path.
pub fn release_build() -> Result<PathBuf> {
    eprintln!("building mainstay --release");
    build(&["--release", "--package", "mainstay-server"])?;
    paths::built("release", "mainstay")
}

fn build(arguments: &[&str]) -> Result<()> {
    run(paths::cargo(&["build"])?.args(arguments), &paths::cache()?)
}

fn run(cargo: &mut Command, cache: &Path) -> Result<()> {
    let status = progress::run(cargo, cache)?;
    if !status.success() {
        let arguments = Vec::from_iter(cargo.get_args().map(|word| word.to_string_lossy()));
        bail!("cargo {} exited with {status}", arguments.join(" "));
    }
    Ok(())
}
