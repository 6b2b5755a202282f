//! Earlier releases, from the history of this repository: their files and their servers, for the tests of upgrades.
//! Each server is built once and stays in the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::command;
use mainstay_harness::suite::Case;

use crate::{builds, paths, progress};

/// The commits of all releases, the oldest first.
pub const RELEASES: [&str; 7] = [
    "1f09a4c6", "2bc161a1", "6f1d977b", "97f8afc5", "e7019a42", "4f24a158", "0adbb6ff",
];
/// The oldest release.
pub const FIRST: &str = RELEASES[0];
/// The last release. It is the only one whose members work beside those of this build.
pub const PREVIOUS: &str = RELEASES[RELEASES.len() - 1];
/// The newest release that needs a full stop for its upgrade.
pub const BEFORE_PREVIOUS: &str = RELEASES[RELEASES.len() - 2];
/// What a test lacks if a release is not [available](is_available).
pub const NEED: &str = "git history";

/// Marks a case that runs the server of this commit.
pub fn with_server<P>(commit: &str, case: Case<P>) -> Case<P> {
    case.needs(NEED, is_available(commit))
}

/// The version that a release reports.
pub fn version(commit: &str) -> Result<String> {
    let manifest = command::output(git()?.args(["show", &format!("{commit}:Cargo.toml")]))?;
    let mut lines = manifest.lines();
    let version = lines.find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));
    Ok(version
        .with_context(|| format!("{commit} has no version"))?
        .to_owned())
}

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

/// Builds with the release's own versions of dependencies, in the workspace's target folder. The crates get
/// another version and the program another name, so that they replace none of the workspace's files.
fn build(commit: &str, program: &str, source: &Path) -> Result<PathBuf> {
    eprintln!("building {program} {commit}; this is needed only once");
    let name = format!("{program}-{commit}");
    let workspace = source.join("Cargo.toml");
    let line = format!("\nversion = \"{}", version(commit)?);
    let manifest = fs::read_to_string(&workspace)?;
    fs::write(
        &workspace,
        manifest.replacen(&line, &format!("{line}+{commit}"), 1),
    )?;
    if commit == FIRST {
        add_rocksdb_crate(source)?;
    }
    // The name of a compiled RocksDB depends on this script.
    let script = "store/member/rocksdb/build.rs";
    let of_release = match source.join(script).exists() {
        true => script,
        false => "store/rocksdb/build.rs",
    };
    fs::write(source.join(of_release), paths::read(script)?)?;
    // With other flags of the compiler, all dependencies would be compiled again.
    let configuration = ".cargo/config.toml";
    fs::write(source.join(configuration), paths::read(configuration)?)?;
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
    // With `--workspace`, the dependencies have the same features in all releases. The default feature is jemalloc.
    let arguments = format!("build --workspace --profile=test --no-default-features --bin {name}");
    let mut cargo = match commit {
        FIRST => paths::cargo(&["build", "--bin", &name])?,
        _ => builds::with_shared_features(&arguments)?,
    };
    let status = progress::run(cargo.current_dir(source), &paths::cache()?)?;
    ensure!(status.success(), "the build of {name} exited with {status}");
    paths::built("debug", &name)
}

/// The first release would compile its own RocksDB, and optimise all crates. This gives it our crate for RocksDB, which
/// finds the library in the cache, and removes its profiles.
fn add_rocksdb_crate(source: &Path) -> Result<()> {
    const DEPENDENCIES: &str = r#"[workspace.dependencies]
cc = { version = "1", features = ["parallel"] }
librocksdb-sys = { version = "*", default-features = false }
lz4-sys = "*"
rustflags = "*"
zstd-sys = { version = "*", default-features = false }"#;
    let folder = source.join("store/rocksdb");
    fs::create_dir_all(folder.join("src"))?;
    for file in ["Cargo.toml", "src/lib.rs"] {
        let ours = paths::read(&format!("store/member/rocksdb/{file}"))?;
        fs::write(folder.join(file), ours)?;
    }
    let mvcc = source.join("store/mvcc/Cargo.toml");
    let dependency = r#"rocksdb = { package = "mainstay-rocksdb", path = "../rocksdb" }"#;
    let manifest = fs::read_to_string(&mvcc)?.replace("rocksdb.workspace = true", dependency);
    fs::write(&mvcc, manifest)?;
    let workspace = source.join("Cargo.toml");
    let manifest =
        fs::read_to_string(&workspace)?.replace("[workspace.dependencies]", DEPENDENCIES);
    let (kept, _) = manifest.split_once("[profile.dev]").context("no profile")?;
    fs::write(&workspace, format!("{kept}[profile.dev]\ndebug = false\n"))?;
    Ok(())
}
