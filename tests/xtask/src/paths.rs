//! Paths of the checkout, of the cache, and of built programs.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use mainstay_harness::manual;

/// The default build target, as in `.cargo/config.toml`.
pub const TARGET: &str = if cfg!(target_arch = "aarch64") {
    "aarch64-unknown-linux-gnu"
} else {
    "x86_64-unknown-linux-gnu"
};

/// The root of the checkout.
///
/// This function reads the environment at run time. A path from compile time could be wrong, because two
/// checkouts can share one target directory, and then they run the same binary.
pub fn checkout() -> Result<PathBuf> {
    let start = match env::var_os("CARGO_MANIFEST_DIR") {
        Some(package) => PathBuf::from(package),
        None => env::current_dir().context("cannot find the current directory")?,
    };
    start
        .ancestors()
        .find(|folder| folder.join("tests/peers").is_dir())
        .map(Path::to_path_buf)
        .with_context(|| format!("{} is not inside a checkout of Mainstay", start.display()))
}

/// The text of a file of the checkout. `path` is relative to its root.
pub fn read(path: &str) -> Result<String> {
    fs::read_to_string(checkout()?.join(path)).with_context(|| format!("cannot read {path}"))
}

/// Like [`read`], for a Markdown page. With an anchor, as in `README.md#run-the-store`, only that section.
pub fn read_page(link: &str) -> Result<String> {
    match link.split_once('#') {
        Some((path, anchor)) => manual::section(&read(path)?, anchor).context(path.to_owned()),
        None => read(link),
    }
}

/// The shell blocks of [`read_page`]. Fails if there is another number of them, so that no new block goes untested.
pub fn shell_blocks<const COUNT: usize>(link: &str) -> Result<[String; COUNT]> {
    let found = manual::blocks(&read_page(link)?, "sh").try_into();
    found.map_err(|found| anyhow::anyhow!("{link} must have {COUNT} shell blocks: {found:?}"))
}

/// The folder for RocksDB, built peers, tools, and the data of `cargo xtask up`: `$MAINSTAY_CACHE`, or
/// `$HOME/.cache/mainstay`. `store/member/rocksdb/build.rs` uses the same folder.
pub fn cache() -> Result<PathBuf> {
    if let Some(folder) = env::var_os("MAINSTAY_CACHE") {
        return Ok(PathBuf::from(folder));
    }
    match env::var_os("HOME") {
        Some(home) => Ok(PathBuf::from(home).join(".cache/mainstay")),
        None => bail!("cannot find the cache folder: set MAINSTAY_CACHE or HOME"),
    }
}

/// Cargo's target directory: `$CARGO_TARGET_DIR`, or a folder in the cache, so that a second
/// checkout does not compile the dependencies again.
pub fn target() -> Result<PathBuf> {
    match env::var_os("CARGO_TARGET_DIR") {
        Some(folder) => Ok(PathBuf::from(folder)),
        None => Ok(cache()?.join("target")),
    }
}

/// The path of a built program of this workspace. `profile` is `debug` or `release`.
pub fn built(profile: &str, program: &str) -> Result<PathBuf> {
    Ok(target()?.join(TARGET).join(profile).join(program))
}

/// The folder in `$MAINSTAY_PROGRAMS`. `cargo xtask test` sets it, so that its suites use the programs that it has built,
/// and build none themselves.
pub fn given_programs() -> Option<PathBuf> {
    env::var_os("MAINSTAY_PROGRAMS").map(PathBuf::from)
}

/// The path of a program of the development build. Returns an error if it has not been built.
pub fn debug_program(name: &str) -> Result<PathBuf> {
    let program = match given_programs() {
        Some(folder) => folder.join(name),
        None => built("debug", name)?,
    };
    check_exists(program, "cargo build --workspace --bins")
}

/// The path of a peer. Returns an error if it has not been built.
pub fn peer(name: &str) -> Result<PathBuf> {
    check_exists(peers()?.join(name), &format!("cargo xtask peers {name}"))
}

fn check_exists(program: PathBuf, build_command: &str) -> Result<PathBuf> {
    if !program.exists() {
        let program = program.display();
        bail!("{program} does not exist: run `{build_command}`");
    }
    Ok(program)
}

/// The folder of the built peers: `$MAINSTAY_PEERS`, or the folder that `cargo xtask peers` filled
/// last.
pub fn peers() -> Result<PathBuf> {
    match env::var_os("MAINSTAY_PEERS") {
        Some(folder) => Ok(PathBuf::from(folder)),
        None => Ok(cache()?.join("peers/current")),
    }
}

/// A cargo command that runs in the checkout and uses the shared target directory.
pub fn cargo(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(cargo_program());
    prepare_for_cargo(command.args(arguments))?;
    Ok(command)
}

pub fn cargo_program() -> PathBuf {
    env::var_os("CARGO").map_or_else(|| "cargo".into(), PathBuf::from)
}

/// Gives a command the folder and the environment of [`cargo`].
pub fn prepare_for_cargo(command: &mut Command) -> Result<()> {
    command
        .current_dir(checkout()?)
        .env("CARGO_TARGET_DIR", target()?);
    // Cargo describes the running package in these variables. A nested cargo would pass them to
    // build scripts, and some build scripts run again when these variables change. So remove them.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    Ok(())
}
