//! Finds a Go that can build the peers. Debian 12's Go is too old for that, but it can download and verify a newer one,
//! because each toolchain is also a module.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::Value;

use crate::tools::Tool;
use crate::{cache, paths, peers, setup};

/// Since this version, Go downloads a newer toolchain by itself if a module requires it.
const OLDEST_GO: (u32, u32) = (1, 21);
const TOOLCHAIN: &str = "go1.26.8";
/// For the modules that [`TOOLCHAIN`] cannot build. Only `cargo xtask test --all` has such modules.
const NEWER_TOOLCHAIN: &str = "go1.27.3";

pub fn command() -> Result<Command> {
    setup::install_missing(&[Tool::Go])?;
    if is_new_enough(&setting("GOVERSION")?) {
        return Ok(Command::new("go"));
    }
    let root = ensure_toolchain()?;
    let mut go = Command::new(root.join("bin/go"));
    go.env("GOROOT", root);
    Ok(go)
}

/// Like [`command`], in the folder of a module, and with a toolchain that is new enough for this module.
pub fn command_in(module: &Path) -> Result<Command> {
    let path = module.join("go.mod");
    let pins =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut go = command()?;
    go.current_dir(module);
    if needs_newer_toolchain(&pins) {
        go.env("GOTOOLCHAIN", NEWER_TOOLCHAIN);
    }
    Ok(go)
}

fn needs_newer_toolchain(pins: &str) -> bool {
    let required = pins.lines().find_map(|line| line.strip_prefix("go "));
    required.is_some_and(|required| series(required) > series(TOOLCHAIN.trim_start_matches("go")))
}

/// Lets a script find the Go of [`command`].
pub fn add_to_path(script: &mut Command) -> Result<()> {
    let root = command::output(command()?.args(["env", "GOROOT"]))?;
    let path = std::env::var("PATH").unwrap_or_default();
    script.env("PATH", format!("{}/bin:{path}", root.trim()));
    Ok(())
}

/// Downloads a module in the version of `tests/peers/definitions`, and returns its folder.
pub fn definitions(module: &str) -> Result<PathBuf> {
    let pins = paths::checkout()?.join("tests/peers/definitions");
    download(command()?.current_dir(pins), module)
}

/// The same for a module of the newest supported Kubernetes.
pub fn of_newest_kubernetes(module: &str) -> Result<PathBuf> {
    let pins = format!("tests/peers/kubernetes-{}", peers::NEWEST_KUBERNETES);
    download(&mut command_in(&paths::checkout()?.join(pins))?, module)
}

fn download(go: &mut Command, module: &str) -> Result<PathBuf> {
    let output = command::run(go.args(["mod", "download", "-json", module]), "")?;
    let failure = || {
        format!(
            "cannot download {module}: {}{}",
            output.stdout, output.stderr
        )
    };
    let report: Value = serde_json::from_str(&output.stdout).with_context(failure)?;
    let folder = report["Dir"].as_str().filter(|_| output.success());
    Ok(folder.with_context(failure)?.into())
}

fn setting(name: &str) -> Result<String> {
    let value = command::output(Command::new("go").args(["env", name]))?;
    Ok(value.trim().to_owned())
}

fn ensure_toolchain() -> Result<PathBuf> {
    let _lock = cache::lock("go")?;
    let root = paths::cache()?.join("tools").join(TOOLCHAIN);
    if !root.exists() {
        eprintln!("setup: downloading {TOOLCHAIN}");
        let architecture = setting("GOHOSTARCH")?;
        let module = format!("golang.org/toolchain@v0.0.1-{TOOLCHAIN}.linux-{architecture}");
        let files = download(Command::new("go").current_dir("/"), &module)?;
        // The files of a module are neither writable nor executable.
        let copy = root.with_added_extension("partial");
        fs::create_dir_all(&copy).with_context(|| format!("cannot create {}", copy.display()))?;
        command::output(
            Command::new("cp")
                .args(["-RT", "--no-preserve=mode"])
                .args([&files, &copy]),
        )?;
        command::output(
            Command::new("chmod")
                .args(["-R", "+x", "bin", "pkg/tool"])
                .current_dir(&copy),
        )?;
        fs::rename(&copy, &root).context("cannot move Go into place")?;
    }
    Ok(root)
}

/// Whether a version such as `go1.26.8` is at least `OLDEST_GO`. A development version has no number and is accepted.
fn is_new_enough(version: &str) -> bool {
    let Some(numbers) = version.trim().strip_prefix("go") else {
        return true;
    };
    series(numbers) >= OLDEST_GO
}

/// The first two numbers of a version such as `1.26.8`.
fn series(version: &str) -> (u32, u32) {
    let mut numbers = version
        .split('.')
        .map(|number| number.parse::<u32>().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_go_versions_are_rejected() {
        assert!(!is_new_enough("go1.19.8\n"));
        assert!(is_new_enough("go1.21.0"));
        assert!(is_new_enough("devel +abc"));
    }

    #[test]
    fn only_the_newest_kubernetes_needs_the_newer_toolchain() {
        let needs = |module: &str| {
            needs_newer_toolchain(&paths::read(&format!("tests/peers/{module}/go.mod")).unwrap())
        };
        assert!(needs(&format!("kubernetes-{}", peers::NEWEST_KUBERNETES)));
        assert!(!needs("kubernetes") && !needs("etcd") && !needs("prometheus"));
    }
}
