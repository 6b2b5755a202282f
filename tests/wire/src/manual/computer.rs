//! The computer of a new user: an empty home, only the programs that a page names, and a network of its own.
//!
//! In that network, the commands use etcd's default ports as the pages write them, and reach no other server.

use std::env;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use tempfile::TempDir;
use xtask::server;

use crate::support::command::ETCDCTL_TIMEOUTS;
use crate::support::options::Options;

const CARGO: &str = include_str!("cargo.sh");
/// Keeps the network until its input is closed.
const HOLD_NETWORK: &str = "PATH=$PATH:/usr/sbin:/sbin ip link set lo up && echo ready && exec cat";

pub struct Computer {
    dir: TempDir,
    network: Child,
}

/// Whether this user may create a network.
pub fn is_possible() -> bool {
    command::output(&mut new_network()).is_ok()
}

fn new_network() -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--net", "sh", "-c", HOLD_NETWORK]);
    unshare
}

impl Computer {
    /// The computer has bash, cargo and these programs.
    pub fn new(options: &Options, programs: &[&str]) -> Result<Computer> {
        let dir = tempfile::tempdir()?;
        fs::create_dir(dir.path().join("home"))?;
        install(options, programs, dir.path())?;
        let mut unshare = new_network();
        let network = unshare.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut computer = Computer {
            dir,
            network: network.spawn().context("cannot run unshare")?,
        };
        let output = computer.network.stdout.take();
        let mut line = String::new();
        BufReader::new(output.context("unshare has no output")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "cannot create a network namespace");
        Ok(computer)
    }

    /// Sets the program of `cargo run`.
    pub fn set_crate(&self, program: &Path) -> Result<()> {
        Ok(symlink(program, self.dir.path().join("built/crate"))?)
    }

    /// A shell whose environment has only `PATH` and `HOME`.
    pub fn bash(&self) -> Command {
        let home = self.dir.path().join("home");
        let mut command = Command::new("nsenter");
        command
            .args(["--user", "--net", "--preserve-credentials"])
            .arg(format!("--target={}", self.network.id()))
            .args(["env", "--ignore-environment"])
            .arg(format!("PATH={}", self.dir.path().join("bin").display()))
            .arg(format!("HOME={}", home.display()))
            .args(["bash", "--norc", "-u", "-o", "pipefail"])
            .current_dir(home);
        command
    }
}

impl Drop for Computer {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.network.kill();
        let _ = self.network.wait();
    }
}

/// Fills `bin`, which is the `PATH`, and `built`, which has the programs that the scripts in `bin` run.
fn install(options: &Options, programs: &[&str], dir: &Path) -> Result<()> {
    let bin = dir.join("bin");
    let built = dir.join("built");
    fs::create_dir(&bin)?;
    fs::create_dir(&built)?;
    for (name, program) in [
        ("xtask", server::test_program("xtask")?),
        ("mainstay-fleet", server::test_program("mainstay-fleet")?),
        ("mainstay", options.subject().to_owned()),
        ("etcdctl", options.program("etcdctl")?),
    ] {
        symlink(path::absolute(program)?, built.join(name))?;
    }
    write_script(&bin.join("cargo"), CARGO)?;
    for name in programs.iter().copied().chain(["bash"]) {
        if name == "etcdctl" {
            let flags = ETCDCTL_TIMEOUTS.join(" ");
            let script = format!("#!/bin/sh\nexec \"$HOME/../built/etcdctl\" {flags} \"$@\"\n");
            write_script(&bin.join(name), &script)?;
        } else {
            symlink(find_on_path(name)?, bin.join(name))?;
        }
    }
    Ok(())
}

fn write_script(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text)?;
    Ok(fs::set_permissions(path, Permissions::from_mode(0o755))?)
}

fn find_on_path(name: &str) -> Result<PathBuf> {
    let folders = env::var_os("PATH").context("PATH is not set")?;
    let mut candidates = env::split_paths(&folders).map(|folder| folder.join(name));
    let found = candidates.find(|path| path.is_file());
    found.with_context(|| format!("{name} is not installed"))
}
