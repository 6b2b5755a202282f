//! Checks the Go clients of the tests and benchmarks, and the adapter of the outside tests, with `gofmt` and `go vet`.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_harness::command;
use xtask::{go, paths, peers, tasks};

const FOLDERS: [&str; 6] = [
    "bench/go",
    "chaos/go",
    "kubernetes/go",
    "peers/outside/apiserver/server/embed",
    "wire/memory_mix",
    "wire/within_limits",
];

pub fn run() -> Result<()> {
    FOLDERS.into_iter().try_for_each(check)
}

fn check(folder: &str) -> Result<()> {
    let tests = paths::checkout()?.join("tests");
    let root = command::output(
        go::command()?
            .current_dir(tests.join("peers/etcd"))
            .args(["env", "GOROOT"]),
    )?;
    let gofmt = Path::new(root.trim()).join("bin/gofmt");
    let unformatted = command::output(Command::new(gofmt).arg("-l").arg(tests.join(folder)))?;
    ensure!(unformatted.is_empty(), "run `gofmt -w` on {unformatted}");
    tasks::run_command(&mut peers::go_on_client(folder, &["vet".as_ref()])?)
}
