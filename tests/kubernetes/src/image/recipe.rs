//! Reads the recipe of an image in `deploy/image`: its files from `files.sh`, and its settings from a stage of a Dockerfile.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use mainstay_harness::command;
use serde_json::{Value, json};
use xtask::{go, paths};

use super::Entry;

pub(super) fn files(stage: &str, program: &Path) -> Result<Vec<(String, Entry)>> {
    let root = tempfile::tempdir()?;
    let script = paths::checkout()?.join("deploy/image/files.sh");
    let mut shell = Command::new("sh");
    if stage == "kubeadm" {
        go::add_to_path(&mut shell)?;
    }
    command::output(shell.arg(script).arg(stage).arg(program).arg(root.path()))?;
    let mut entries = read_folder(root.path(), "")?;
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(entries)
}

fn read_folder(root: &Path, folder: &str) -> Result<Vec<(String, Entry)>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let name = format!("{folder}{}", entry.file_name().display());
        let metadata = entry.metadata()?;
        let mode = metadata.permissions().mode() & 0o7777;
        if metadata.is_dir() {
            entries.extend(read_folder(root, &format!("{name}/"))?);
            entries.push((format!("{name}/"), Entry::Folder(mode)));
        } else if metadata.is_symlink() {
            entries.push((
                name,
                Entry::Link(fs::read_link(entry.path())?.display().to_string()),
            ));
        } else {
            entries.push((name, Entry::File(mode, fs::read(entry.path())?)));
        }
    }
    Ok(entries)
}

/// Fails for an instruction that only Docker would follow, so the two ways cannot give different images.
pub(super) fn settings(dockerfile: &str, stage: &str) -> Result<Value> {
    let text = dockerfile.replace("\\\n", " ");
    let builder = if stage == "kubeadm" {
        "build-with-go"
    } else {
        "build"
    };
    let start = format!("FROM scratch AS {stage}\nCOPY --from={builder} /out/{stage}/ /\n");
    let (_, rest) = text
        .split_once(&start)
        .with_context(|| format!("the Dockerfile lacks {start:?}"))?;
    let mut settings = json!({});
    let mut variables = Vec::new();
    for line in rest.lines().take_while(|line| !line.starts_with("FROM ")) {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("" | "#", _) => {}
            ("USER", user) => settings["User"] = json!(user),
            ("WORKDIR", folder) => settings["WorkingDir"] = json!(folder),
            ("ENTRYPOINT", list) => settings["Entrypoint"] = serde_json::from_str(list)?,
            ("ENV", variable) if !variable.contains([' ', '"', '$']) => variables.push(variable),
            ("EXPOSE", ports) => {
                for port in ports.split(' ') {
                    settings["ExposedPorts"][format!("{port}/tcp")] = json!({});
                }
            }
            ("LABEL", labels) => {
                for label in labels.trim_end_matches('"').split("\" ") {
                    let (name, value) = label
                        .trim()
                        .split_once("=\"")
                        .context("a label needs quotes")?;
                    settings["Labels"][name] = json!(value);
                }
            }
            _ => bail!("`cargo xtask image` cannot follow {line:?}"),
        }
    }
    settings["Env"] = json!(variables);
    Ok(settings)
}

#[test]
fn each_image_has_the_program_and_the_folder_that_its_dockerfile_names() {
    let binary = tempfile::NamedTempFile::new().unwrap();
    for name in ["mainstay", "mainstay-operator", "mainstay-kubeadm"] {
        let image = super::program(name, "1", binary.path()).unwrap();
        let find = |path: &str| {
            image
                .entries
                .iter()
                .find(|entry| Path::new("/").join(&entry.0) == Path::new(path))
                .map(|entry| &entry.1)
        };
        let settings = &image.settings;
        assert_eq!(settings["Labels"]["org.opencontainers.image.title"], name);
        assert!(matches!(
            find(settings["Entrypoint"][0].as_str().unwrap()),
            Some(Entry::File(0o755, _))
        ));
        assert!(matches!(find("/tmp"), Some(Entry::Folder(0o1777))));
        let folder = find(settings["WorkingDir"].as_str().unwrap());
        assert!(folder.is_some());
        let licences = "/usr/share/licenses/go.etcd.io/etcd/etcdctl";
        for path in ["/usr/local/bin/etcdctl", "/usr/local/bin/etcdutl", licences] {
            assert_eq!(find(path).is_some(), name == "mainstay-kubeadm", "{path}");
        }
        assert!(settings["User"] == "0:0" || matches!(folder, Some(Entry::Folder(0o1777))));
    }
    assert!(
        settings(
            "FROM scratch AS a\nCOPY --from=build /out/a/ /\nCOPY b /\n",
            "a"
        )
        .is_err()
    );
}
