//! Generates files from other files: copies for the chart, and the kustomize base from the chart.
//!
//! helm cannot read files outside of a chart, and kustomize cannot read files outside of its base, so both
//! need copies.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use mainstay_harness::command;
use serde_yaml::Value;
use xtask::paths;

use crate::helm::{Helm, NAMESPACE};

const HEADER: &str = "# Written by `cargo xtask charts render` from charts/mainstay-operator.\n";
const CHART_FILES: &str = "charts/mainstay-operator/files";
const CHART_CRDS: &str = "charts/mainstay-operator/files/crds";
const RULES: &str = "charts/mainstay-operator/templates/_rules.tpl";
const BASE: &str = "deploy/kustomize/base";
/// Placeholder names for the images in the kustomize base. No image can have such a name: the domain `invalid` is
/// reserved (RFC 2606).
const BASE_IMAGES: &[&str] = &[
    "image.repository=registry.invalid/mainstay-operator",
    "server.repository=registry.invalid/mainstay",
];
/// The content of `kustomization.yaml`, which lists the files of the base.
const KUSTOMIZATION: &str = "\
# Mainstay publishes no images, so these names do not exist. Set yours in an overlay, as in ../example.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - definitions.yaml
  - operator.yaml
configurations:
  - images.yaml
";
/// Where kustomize finds images, in addition to the field `image` of containers.
const IMAGE_FIELDS: &str = "\
# With this, `images` in an overlay also changes the images that the operator uses for members and jobs.
images:
  - kind: Deployment
    path: spec/template/spec/containers[]/env[]/value
";

/// Maps the path of a file to its content. The paths are relative to the root of the checkout.
type Files = BTreeMap<PathBuf, String>;

/// Writes all generated files and deletes obsolete ones.
pub fn write() -> Result<()> {
    let root = paths::checkout()?;
    // Write the copies first: they are part of the chart, and `kustomize_base` renders the chart.
    let mut files = copies(&root)?;
    write_changed(&root, &files)?;
    files.extend(kustomize_base()?);
    write_changed(&root, &files)?;
    for path in obsolete(&root, &files)? {
        fs::remove_file(root.join(&path))?;
        println!("removed {}", path.display());
    }
    Ok(())
}

/// Fails if a generated file is out of date, and lists all such files.
pub fn check() -> Result<()> {
    let root = paths::checkout()?;
    let mut files = copies(&root)?;
    files.extend(kustomize_base()?);
    let mut outdated = obsolete(&root, &files)?;
    files.retain(|path, text| fs::read_to_string(root.join(path)).ok().as_ref() != Some(&*text));
    outdated.extend(files.into_keys());
    if !outdated.is_empty() {
        bail!("out of date: {outdated:?}; run `cargo xtask charts render`");
    }
    Ok(())
}

/// Writes files whose content has changed.
fn write_changed(root: &Path, files: &Files) -> Result<()> {
    for (path, text) in files {
        let full_path = root.join(path);
        if fs::read_to_string(&full_path).ok().as_ref() == Some(text) {
            continue;
        }
        let folder = full_path.parent().context("a file without a folder")?;
        fs::create_dir_all(folder)?;
        fs::write(&full_path, text)
            .with_context(|| format!("cannot write {}", full_path.display()))?;
        println!("{}", path.display());
    }
    Ok(())
}

/// The files that are not generated any more: they are in a folder for generated files, but not in `files`.
fn obsolete(root: &Path, files: &Files) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for folder in [CHART_FILES, CHART_CRDS, BASE] {
        for entry in fs::read_dir(root.join(folder)).context(folder)? {
            let path = Path::new(folder).join(entry?.file_name());
            if !files.contains_key(&path) && !root.join(&path).is_dir() {
                found.push(path);
            }
        }
    }
    Ok(found)
}

/// The files of the chart that are copied or generated from other folders.
fn copies(root: &Path) -> Result<Files> {
    let mut files = Files::new();
    files.insert(RULES.into(), crate::permissions::templates()?);
    for name in ["alerts.yaml", "dashboard.json"] {
        let text = paths::read(&format!("deploy/monitoring/{name}"))?;
        files.insert(Path::new(CHART_FILES).join(name), text);
    }
    let alerts = paths::read("deploy/monitoring/alerts.yaml")?;
    files.insert("charts/mainstay/files/alerts.yaml".into(), alerts);
    for entry in fs::read_dir(root.join("crds")).context("cannot read crds/")? {
        let entry = entry?;
        let copy = Path::new(CHART_CRDS).join(entry.file_name());
        files.insert(copy, fs::read_to_string(entry.path())?);
    }
    Ok(files)
}

/// The chart with its default values, without labels and annotations that only helm uses.
fn kustomize_base() -> Result<Files> {
    let helm = Helm::locate()?;
    let mut command = helm.template_command(&[], BASE_IMAGES);
    let text = command::output(command.arg("--skip-tests"))?;
    let (mut definitions, mut others) = (String::new(), String::new());
    for document in serde_yaml::Deserializer::from_str(&text) {
        let mut object = <Value as serde::Deserialize>::deserialize(document)?;
        if object.is_null() {
            continue;
        }
        remove_helm_metadata(&mut object);
        let text = serde_yaml::to_string(&object)?;
        let file = match object["kind"] == "CustomResourceDefinition" {
            true => &mut definitions,
            false => &mut others,
        };
        file.push_str("---\n");
        file.push_str(&text);
    }
    let namespace = format!(
        "{HEADER}apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n  labels:\n    \
         pod-security.kubernetes.io/enforce: restricted\n"
    );
    let files = [
        ("namespace.yaml", namespace),
        ("kustomization.yaml", format!("{HEADER}{KUSTOMIZATION}")),
        ("images.yaml", format!("{HEADER}{IMAGE_FIELDS}")),
        ("definitions.yaml", format!("{HEADER}{definitions}")),
        ("operator.yaml", format!("{HEADER}{others}")),
    ];
    let path = |(name, text)| (Path::new(BASE).join(name), text);
    Ok(files.into_iter().map(path).collect())
}

/// Removes helm's labels and annotations.
fn remove_helm_metadata(value: &mut Value) {
    match value {
        Value::Mapping(fields) => {
            for name in ["labels", "annotations"] {
                let Some(Value::Mapping(pairs)) = fields.get_mut(name) else {
                    continue;
                };
                pairs.remove("helm.sh/chart");
                pairs.remove("helm.sh/resource-policy");
                pairs.remove("app.kubernetes.io/managed-by");
                if pairs.is_empty() {
                    fields.remove(name);
                }
            }
            // Only descend into these fields: CRD schemas may also have fields named `labels`, and selectors
            // must not change.
            for (name, field) in fields.iter_mut() {
                if matches!(name.as_str(), Some("metadata" | "spec" | "template")) {
                    remove_helm_metadata(field);
                }
            }
        }
        Value::Sequence(items) => items.iter_mut().for_each(remove_helm_metadata),
        _ => {}
    }
}
