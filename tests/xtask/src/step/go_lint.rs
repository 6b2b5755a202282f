//! Checks the Go client of the benchmarks with `gofmt` and `go vet`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_harness::command;
use xtask::{paths, tasks};

pub fn run() -> Result<()> {
    let tests = paths::checkout()?.join("tests");
    let files: Vec<PathBuf> = fs::read_dir(tests.join("bench/go"))?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    let go = || {
        let mut go = Command::new("go");
        go.current_dir(tests.join("peers/etcd"))
            .env("CGO_ENABLED", "0");
        go
    };
    let root = command::output(go().args(["env", "GOROOT"]))?;
    let gofmt = Path::new(root.trim()).join("bin/gofmt");
    let unformatted = command::output(Command::new(gofmt).arg("-l").args(&files))?;
    ensure!(unformatted.is_empty(), "run `gofmt -w` on {unformatted}");
    // With the options of the peers, Go takes the libraries from its cache.
    tasks::run_command(
        go().args(["vet", "-trimpath", "-gcflags=all=-dwarf=false"])
            .args(&files),
    )
}
