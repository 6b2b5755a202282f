//! Builds the test programs from the Go modules that `tests/peers/outside` pins.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use xtask::{cache, go, paths, tasks};

use super::Suite;

/// The flags of the peers, so that Go compiles the common libraries only once.
const FLAGS: [&str; 4] = [
    "-trimpath",
    "-gcflags=all=-dwarf=false",
    "-ldflags=-s -w",
    "-vet=off",
];

/// The built tests of a Go package.
pub struct Package {
    /// The last part of its import path.
    pub name: String,
    pub program: PathBuf,
    /// The tests find their certificates from here.
    pub sources: PathBuf,
    pub functions: Vec<String>,
}

fn import_paths(suite: Suite) -> &'static [&'static str] {
    match suite {
        Suite::Etcd => &["go.etcd.io/etcd/tests/v3/common"],
        // All packages below `storage` whose tests start etcd.
        Suite::Apiserver => &[
            "k8s.io/apiserver/pkg/storage/etcd3",
            "k8s.io/apiserver/pkg/storage/cacher",
            "k8s.io/apiserver/pkg/storage/cacher/delegator",
            "k8s.io/apiserver/pkg/storage/storagebackend/factory",
        ],
    }
}

/// Builds the packages of a suite, unless the cache contains them.
pub fn ensure(suite: Suite) -> Result<Vec<Package>> {
    let module = paths::checkout()?.join("tests/peers/outside");
    let module = module.join(suite.name());
    let hash = cache::hash(&contents(&module)?);
    let folder = paths::cache()?.join(format!("peers/outside-{}-{hash}", suite.name()));
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let _lock = cache::lock("outside")?;
    let packages = import_paths(suite).iter();
    packages
        .map(|path| ensure_package(path, &module, &folder))
        .collect()
}

fn ensure_package(import_path: &str, module: &Path, folder: &Path) -> Result<Package> {
    let go = |arguments: &[&str]| -> Result<Command> {
        let mut go = go::command_in(module)?;
        // With this tag, etcd's tests start programs. The tests of Kubernetes ignore the tag.
        go.env("CGO_ENABLED", "0").args(arguments).arg("-tags=e2e");
        Ok(go)
    };
    let name = import_path.rsplit('/').next().unwrap_or(import_path);
    let program = folder.join(format!("{name}.test"));
    if !program.exists() {
        let partial = program.with_extension("partial");
        let mut build = go(&["test", "-c"])?;
        build.args(FLAGS).arg("-o").arg(&partial).arg(import_path);
        tasks::run_build(import_path, &mut build, &program.with_extension("log"))?;
        fs::rename(&partial, &program).context("cannot move the program into place")?;
    }
    let sources = command::output(go(&["list", "-find", "-f={{.Dir}}"])?.arg(import_path))?;
    let listed = command::output(Command::new(&program).arg("-test.list=^Test"))?;
    Ok(Package {
        name: name.to_owned(),
        program,
        sources: sources.trim().into(),
        functions: listed.lines().map(str::to_owned).collect(),
    })
}

/// The bytes of a file, or of all files below a folder.
fn contents(path: &Path) -> Result<Vec<u8>> {
    if !path.is_dir() {
        return fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    }
    let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
    let mut entries = entries.collect::<Result<Vec<_>>>()?;
    entries.sort();
    let parts = entries.iter().map(|entry| contents(entry));
    Ok(parts.collect::<Result<Vec<_>>>()?.concat())
}
