//! The lists of dependencies (SBOMs) of a release, in the CycloneDX format.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::{Value, json};
use xtask::{go, images, paths, setup, tasks};

/// The packages that `deploy/image/etcd-tools.sh` builds.
const ETCD_TOOLS: [&str; 2] = ["go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"];

pub fn write_all(release: &Path) -> Result<()> {
    write_of_crates(release)?;
    let mut sbom: Value = serde_json::from_slice(&fs::read(release.join("mainstay.cdx.json"))?)?;
    let components = sbom["components"]
        .as_array_mut()
        .context("the SBOM has no components")?;
    components.extend(modules_of_etcd_tools()?);
    // That number names the other document.
    sbom.as_object_mut()
        .map(|fields| fields.remove("serialNumber"));
    let path = release.join(format!("{}.cdx.json", images::KUBEADM));
    fs::write(&path, format!("{sbom:#}\n"))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn modules_of_etcd_tools() -> Result<Vec<Value>> {
    let mut list = go::command()?;
    list.current_dir(paths::checkout()?.join("tests/peers/etcd"))
        .env("CGO_ENABLED", "0");
    list.args([
        "list",
        "-deps",
        "-f",
        "{{with .Module}}{{.Path}}@{{.Version}}{{end}}",
    ]);
    let version = command::output(go::command()?.args(["env", "GOVERSION"]))?;
    let modules = format!(
        "stdlib@{version}{}",
        command::output(list.args(ETCD_TOOLS))?
    );
    let component = |(name, version): (&str, &str)| {
        let kind = if ETCD_TOOLS.contains(&name) {
            "application"
        } else {
            "library"
        };
        let url = format!("pkg:golang/{name}@{version}");
        json!({"type": kind, "bom-ref": url, "name": name, "version": version, "purl": url})
    };
    let unique = BTreeSet::from_iter(modules.lines().filter_map(|module| module.split_once('@')));
    Ok(unique.into_iter().map(component).collect())
}

/// For the server and the operator.
fn write_of_crates(release: &Path) -> Result<()> {
    // cargo-cyclonedx writes a file next to the Cargo.toml of every package in the workspace.
    const FILE: &str = "sbom.cdx";
    let checkout = paths::checkout()?;
    let mut command = Command::new(setup::ensure_cargo_cyclonedx()?);
    command.args(["cyclonedx", "--quiet", "--format", "json"]);
    command.args(["--target", "all", "--spec-version", "1.5"]);
    command.args(["--override-filename", FILE]);
    let result = tasks::run_command(command.current_dir(&checkout));
    let groups = ["store/member", "store/tools", "store/common"];
    for folder in groups.into_iter().chain(["store", "operator", "tests"]) {
        for package in fs::read_dir(checkout.join(folder))? {
            let sbom = package?.path().join(format!("{FILE}.json"));
            if !sbom.exists() {
                continue;
            }
            for (name, folder) in [
                ("mainstay", "store/server"),
                ("mainstay-operator", "operator/controller"),
            ] {
                if sbom.parent() == Some(&checkout.join(folder)) {
                    fs::copy(&sbom, release.join(format!("{name}.cdx.json")))?;
                }
            }
            fs::remove_file(&sbom)?;
        }
    }
    result
}

#[test]
fn the_sbom_has_both_tools_of_etcd_and_their_libraries() {
    let modules = modules_of_etcd_tools().unwrap();
    let script = paths::read("deploy/image/etcd-tools.sh").unwrap();
    assert!(script.contains(&format!("tools=\"{}\"", ETCD_TOOLS.join(" "))));
    for name in ETCD_TOOLS.into_iter().chain(["go.etcd.io/bbolt", "stdlib"]) {
        assert!(
            modules.iter().any(|module| module["name"] == name),
            "{name}"
        );
    }
}
