//! The files of the repository.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

/// A tracked text file.
#[derive(Clone, Debug)]
pub struct Source {
    /// Relative to the root of the checkout.
    pub path: String,
    pub text: String,
}

/// The root of the checkout.
///
/// # Errors
/// If cargo did not start this process, or if the package is not inside a checkout.
pub fn root() -> Result<PathBuf> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").context("not run by cargo")?;
    let root = Path::new(&package)
        .ancestors()
        .nth(2)
        .context("the package is not inside a checkout")?;
    Ok(root.to_path_buf())
}

/// A rule about a file or folder that has moved would check nothing.
///
/// # Errors
/// If `path`, which is relative to the root of the checkout, does not exist.
pub fn ensure_exists(path: &str) -> Result<()> {
    ensure!(
        root()?.join(path).exists(),
        "{path} does not exist: update the rule that names it"
    );
    Ok(())
}

/// Every tracked file whose path ends in `ending`, except those deleted from the work tree. In a source archive,
/// all files count as tracked.
///
/// # Errors
/// When the files cannot be listed, or a file is not UTF-8.
pub fn sources(ending: &str) -> Result<Vec<Source>> {
    let root = root()?;
    let files = files()?.into_iter().filter(|path| path.ends_with(ending));
    let read = |path: String| -> Result<Source> {
        let text = fs::read_to_string(root.join(&path));
        let text = text.with_context(|| format!("{path} is not text"))?;
        Ok(Source { path, text })
    };
    files.map(read).collect()
}

/// The paths of all files that [`sources`] can read, and of binary files.
///
/// # Errors
/// When the files cannot be listed.
pub fn files() -> Result<Vec<String>> {
    let root = root()?;
    let list = list_files(&root)?;
    let paths = list.split('\0').filter(|path| root.join(path).is_file());
    Ok(paths.map(str::to_owned).collect())
}

/// The paths of the files, relative to `root`. Each ends with a zero byte.
fn list_files(root: &Path) -> Result<String> {
    let (program, arguments) = match root.join(".git").exists() {
        true => ("git", "ls-files -z"),
        false => (
            "find",
            r". ( -path ./target -o -path ./dist ) -prune -o -type f -printf %P\0",
        ),
    };
    let output = Command::new(program)
        .args(arguments.split(' '))
        .current_dir(root)
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        bail!(
            "{program} {arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    String::from_utf8(output.stdout).context("a file name is not UTF-8")
}
