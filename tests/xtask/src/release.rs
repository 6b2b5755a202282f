//! Earlier releases, from the history of this repository: their files and their servers, for the tests of upgrades.
//! Each server is built once and stays in the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use crate::{paths, progress};

/// The commits of all releases, the oldest first. These three have the version 0.1.
pub const RELEASES: [&str; 3] = ["1f09a4c6", BEFORE_STORES, "6f1d977b"];
/// The last release that knows only format 1.
pub const BEFORE_STORES: &str = "2bc161a1";
/// The commit of the previous release.
pub const PREVIOUS: &str = RELEASES[RELEASES.len() - 1];
pub const PREVIOUS_VERSION: &str = "0.1.0";
/// What a test lacks if a release is not [available](is_available).
pub const NEED: &str = "git history";

/// Whether git can read this commit. A source archive or a shallow clone lacks it.
pub fn is_available(commit: &str) -> bool {
    let has_commit = |mut git: Command| {
        let status = git.args(["cat-file", "-e", commit]).status();
        status.is_ok_and(|status| status.success())
    };
    git().is_ok_and(has_commit)
}

/// A git command for the checkout's own repository. It never finds a repository in a folder above the checkout.
fn git() -> Result<Command> {
    let mut git = Command::new("git");
    git.arg("--git-dir=.git");
    git.current_dir(paths::checkout()?).stderr(Stdio::null());
    Ok(git)
}

/// Returns the path of a release's server, and builds it if necessary.
pub fn server(commit: &str) -> Result<PathBuf> {
    program(commit, "mainstay")
}

/// Like [`server`]. `name` is `mainstay` or `mainstay-operator`.
pub fn program(commit: &str, name: &str) -> Result<PathBuf> {
    let folder = paths::cache()?.join("releases").join(commit);
    let program = folder.join(name);
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // Another test program may be building it.
    let lock = fs::File::create(folder.join("lock"))?;
    lock.lock()?;
    if !program.exists() {
        let source = folder.join("source");
        extract(commit, &[], &source)?;
        let temporary = program.with_extension("new");
        fs::copy(build(commit, name, &source)?, &temporary)
            .with_context(|| format!("cannot copy {name} of {commit}"))?;
        fs::rename(&temporary, &program)?;
        fs::remove_dir_all(&source)?;
    }
    Ok(program)
}

/// Writes the files of a commit into the new folder `source`: those below `paths`, or all.
pub fn extract(commit: &str, paths: &[&str], source: &Path) -> Result<()> {
    let mut git = git()?;
    if source.exists() {
        fs::remove_dir_all(source)?;
    }
    fs::create_dir_all(source)?;
    let archive = source.join("source.tar");
    git.args(["archive", commit, "--output"])
        .arg(&archive)
        .args(paths);
    if !git.status().is_ok_and(|status| status.success()) {
        bail!(
            "git cannot read commit {commit}. If this is a shallow clone, run `git fetch --unshallow`"
        );
    }
    let mut tar = Command::new("tar");
    let status = tar.arg("-xf").arg(&archive).current_dir(source).status();
    ensure!(
        status.context("cannot run tar")?.success(),
        "tar cannot extract {}",
        archive.display()
    );
    Ok(())
}

/// Builds in the workspace's target folder, which has the compiled dependencies. The crates get
/// another version and the program another name, so that they replace none of the workspace's files.
fn build(commit: &str, program: &str, source: &Path) -> Result<PathBuf> {
    eprintln!("building {program} {commit}; this is needed only once");
    let name = format!("{program}-{commit}");
    edit(&source.join("Cargo.toml"), "version", |version| {
        format!("{version}+{commit}")
    })?;
    let folder = if program == "mainstay" {
        "store/server"
    } else {
        "operator/controller"
    };
    let path = source.join(folder).join("Cargo.toml");
    let manifest = fs::read_to_string(&path)?;
    let renamed = match manifest.contains("[[bin]]") {
        true => manifest.replace(
            &format!("[[bin]]\nname = \"{program}\""),
            &format!("[[bin]]\nname = \"{name}\""),
        ),
        false => format!("{manifest}\n[[bin]]\nname = \"{name}\"\npath = \"src/main.rs\"\n"),
    };
    fs::write(&path, renamed)?;
    // With `--workspace`, the dependencies have the same features as in our own builds.
    let mut cargo = paths::cargo(&["build", "--workspace", "--profile", "test", "--bin", &name])?;
    let status = progress::run(cargo.current_dir(source), &paths::cache()?)?;
    ensure!(status.success(), "the build of {name} exited with {status}");
    paths::built("debug", &name)
}

/// Changes the value in the first line of a manifest that sets `key`.
fn edit(manifest: &Path, key: &str, change: impl Fn(&str) -> String) -> Result<()> {
    let text = fs::read_to_string(manifest)?;
    let prefix = format!("\n{key} = \"");
    let parts = text
        .split_once(&prefix)
        .and_then(|(before, rest)| Some((before, rest.split_once('"')?)));
    let (before, (value, after)) =
        parts.with_context(|| format!("{} has no {key}", manifest.display()))?;
    Ok(fs::write(
        manifest,
        format!("{before}{prefix}{}\"{after}", change(value)),
    )?)
}
