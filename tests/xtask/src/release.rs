//! Builds the server of the previous release from the history of this repository, for the test of
//! a rolling upgrade. The program is built once and stays in the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use crate::{paths, progress};

/// The commits of all releases.
pub const RELEASES: [&str; 2] = ["1f09a4c6", "2bc161a1"];
/// The commit of the previous release.
pub const PREVIOUS: &str = RELEASES[RELEASES.len() - 1];
/// If this variable is set, it names the program, and nothing is built.
const VARIABLE: &str = "MAINSTAY_PREVIOUS_BIN";

/// Returns the path of the previous release's server, and builds it if necessary.
pub fn previous_server() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os(VARIABLE) {
        return Ok(program.into());
    }
    let folder = paths::cache()?.join("releases").join(PREVIOUS);
    let program = folder.join("mainstay");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // Another test program may be building it.
    let lock = fs::File::create(folder.join("lock"))?;
    lock.lock()?;
    if !program.exists() {
        let source = folder.join("source");
        let advice = format!("{VARIABLE} can name the server of the previous release instead");
        extract(PREVIOUS, &[], &source).context(advice)?;
        let temporary = program.with_extension("new");
        fs::copy(build(&source)?, &temporary).context("cannot copy the previous release")?;
        fs::rename(&temporary, &program)?;
        fs::remove_dir_all(&source)?;
    }
    Ok(program)
}

/// Writes the files of a commit into the new folder `source`: those below `paths`, or all.
pub fn extract(commit: &str, paths: &[&str], source: &Path) -> Result<()> {
    let mut git = Command::new("git");
    git.current_dir(paths::checkout()?).stderr(Stdio::null());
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
fn build(source: &Path) -> Result<PathBuf> {
    eprintln!("building mainstay {PREVIOUS}; this is needed only once");
    let name = format!("mainstay-{PREVIOUS}");
    edit(&source.join("Cargo.toml"), "version", |version| {
        format!("{version}+{PREVIOUS}")
    })?;
    let server = source.join("store/server/Cargo.toml");
    let manifest = fs::read_to_string(&server)?;
    fs::write(
        &server,
        manifest.replace("name = \"mainstay\"", &format!("name = \"{name}\"")),
    )?;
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
