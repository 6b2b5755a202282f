//! Builds container images without a base image, and writes them as archives in the OCI image layout.
//! This module needs no container runtime.
//!
//! Each image has one layer, owned by root and without timestamps, so the same files always give
//! the same image. The layer is built in memory, so an image should be at most a few hundred MB.
//! <https://github.com/opencontainers/image-spec/blob/main/image-layout.md>

mod archive;
mod recipe;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::{Value, json};
use tar::{Builder, EntryType};
use tempfile::{NamedTempFile, TempPath};
use xtask::{images, paths};

use crate::node_programs;
pub use archive::digest;
use archive::{Archive, add_file, header};

/// The unprivileged user and group that our images run as; distroless images use the same ids.
const USER: &str = "65532:65532";
const ROOT: &str = "0:0";

/// The architecture of this machine, as the OCI specification names it.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") {
    "arm64"
} else {
    "amd64"
};

/// A file, folder or link in an image.
#[derive(Debug)]
enum Entry {
    /// A folder with this file mode.
    Folder(u32),
    /// A file with this mode and content.
    File(u32, Vec<u8>),
    /// The target of a symbolic link.
    Link(String),
}

/// The content of an image and the program that it starts.
#[derive(Debug)]
pub struct Image {
    /// Registry, repository and tag.
    name: String,
    entries: Vec<(String, Entry)>,
    /// The `config` of the OCI specification.
    settings: Value,
}

/// One of the images of `deploy/image`.
pub fn program(name: &str, version: &str, binary: &Path) -> Result<Image> {
    let dockerfile = paths::read(&format!(
        "deploy/image/{}.Dockerfile",
        images::program(name)
    ))?;
    let stage = if name == images::KUBEADM {
        "kubeadm"
    } else {
        name
    };
    Ok(Image {
        name: images::local_name(name, version),
        entries: recipe::files(stage, binary)?,
        settings: recipe::settings(&dockerfile, stage)?,
    })
}

/// An image with any other static program.
pub fn other(name: &str, version: &str, binary: &Path) -> Result<Image> {
    let path = format!("/usr/local/bin/{name}");
    Ok(Image::new(
        images::local_name(name, version),
        recipe::files(name, binary)?,
        &path,
    ))
}

/// An image like that of etcd, with this full name. `peers` is the folder with its programs.
pub fn etcd(name: &str, peers: &Path) -> Result<Image> {
    let mut entries = recipe::files("etcd", &peers.join("etcd"))?;
    entries.push((
        "usr/local/bin/etcdctl".into(),
        read_program(&peers.join("etcdctl"))?,
    ));
    Ok(Image {
        name: name.into(),
        entries,
        settings: json!({"User": ROOT, "Env": ["PATH=/usr/local/bin"], "Cmd": ["/usr/local/bin/etcd"], "WorkingDir": "/var/lib/etcd"}),
    })
}

/// Like [`program`], for a program that was built for arm64. The image runs it in QEMU.
pub fn emulated_arm64_program(name: &str, version: &str, binary: &Path) -> Result<Image> {
    let mut image = program(name, version, binary)?;
    let emulator = read_program(Path::new("/usr/bin/qemu-aarch64-static"))?;
    image.entries.push(("qemu".into(), emulator));
    image.settings["Entrypoint"] = json!(["/qemu", image.settings["Entrypoint"][0]]);
    Ok(image)
}

/// The image of the process that keeps a pod's namespaces open.
pub fn pause(binary: &Path) -> Result<Image> {
    let entries = vec![("pause".into(), read_program(binary)?)];
    Ok(Image::new(node_programs::PAUSE.into(), entries, "/pause"))
}

/// An image with Debian's static busybox and a link for each of its commands.
pub fn busybox() -> Result<Image> {
    let binary = Path::new("/usr/bin/busybox");
    let commands = command::output(std::process::Command::new(binary).arg("--list"))?;
    let commands = commands.lines().filter(|name| *name != "busybox");
    let mut entries = recipe::files("busybox", binary)?;
    entries.push(("bin/".into(), Entry::Folder(0o755)));
    entries.push((
        "bin/busybox".into(),
        Entry::Link("/usr/local/bin/busybox".into()),
    ));
    entries.extend(commands.map(|name| (format!("bin/{name}"), Entry::Link("busybox".into()))));
    let name = "mainstay.invalid/busybox:1".into();
    Ok(Image::new(name, entries, "/bin/sh"))
}

fn read_program(path: &Path) -> Result<Entry> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(Entry::File(0o755, bytes))
}

/// Writes an archive of a multi-architecture image. `programs` has the name of each architecture
/// and the program that was built for it.
pub fn write_release(
    name: &str,
    version: &str,
    programs: &[(&str, &Path)],
    path: &Path,
) -> Result<()> {
    let (mut archive, mut manifests) = (Archive::default(), Vec::new());
    for (architecture, binary) in programs {
        let mut image = program(name, version, binary)?;
        // In Docker's format a name means one architecture. The first one gets the plain name.
        if !manifests.is_empty() {
            image.name = format!("{}-{architecture}", image.name);
        }
        manifests.push(image.add_to(&mut archive, architecture)?);
    }
    let index = archive.add_index(&manifests);
    archive.name(index, &images::local_name(name, version));
    archive.write(path)
}

/// Writes one archive with all these images.
pub fn write_all(images: &[&Image], path: &Path) -> Result<()> {
    let mut archive = Archive::default();
    for image in images {
        let manifest = image.add_to(&mut archive, ARCHITECTURE)?;
        archive.name(manifest, &image.name);
    }
    archive.write(path)
}

impl Image {
    fn new(name: String, entries: Vec<(String, Entry)>, program: &str) -> Image {
        Image {
            name,
            entries,
            settings: json!({"User": USER, "Env": ["PATH=/usr/local/bin:/bin"], "Entrypoint": [program], "WorkingDir": "/"}),
        }
    }

    /// Writes an archive with this image to `path`.
    pub fn write(&self, path: &Path) -> Result<()> {
        write_all(&[self], path)
    }

    /// Writes an archive that is deleted when the returned path is dropped.
    pub fn write_temporary(&self) -> Result<TempPath> {
        let path = NamedTempFile::new()?.into_temp_path();
        self.write(&path)?;
        Ok(path)
    }

    /// Returns the descriptor of the image's manifest.
    fn add_to(&self, archive: &mut Archive, architecture: &str) -> Result<Value> {
        Ok(archive.add_image(&self.name, architecture, &self.settings, self.layer()?))
    }

    fn layer(&self) -> Result<Vec<u8>> {
        let mut layer = Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            match entry {
                Entry::Folder(mode) => {
                    let mut header = header(EntryType::Directory, 0, *mode);
                    layer.append_data(&mut header, path, std::io::empty())?;
                }
                Entry::File(mode, bytes) => add_file(&mut layer, path, bytes, *mode)?,
                Entry::Link(target) => {
                    layer.append_link(&mut header(EntryType::Symlink, 0, 0o777), path, target)?;
                }
            }
        }
        Ok(layer.into_inner()?)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Read;

    use super::*;

    type Files = BTreeMap<String, Vec<u8>>;

    fn unpack(archive: &[u8]) -> Files {
        let mut archive = tar::Archive::new(archive);
        let read = |entry: std::io::Result<tar::Entry<'_, &[u8]>>| {
            let mut entry = entry.unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            (entry.path().unwrap().display().to_string(), bytes)
        };
        archive.entries().unwrap().map(read).collect()
    }

    fn parse(bytes: &[u8]) -> Value {
        serde_json::from_slice(bytes).unwrap()
    }

    /// Returns the blob of a descriptor after checking its size and digest.
    fn blob<'a>(files: &'a Files, descriptor: &Value) -> &'a [u8] {
        let digest = descriptor["digest"].as_str().unwrap();
        let bytes = &files[&digest.replace("sha256:", "blobs/sha256/")];
        assert_eq!(descriptor["size"], bytes.len());
        assert_eq!(format!("sha256:{}", super::digest(bytes)), digest);
        bytes
    }

    /// Checks the image with this descriptor. `text` is the content of its program.
    fn check_image(files: &Files, descriptor: &Value, architecture: &str, text: &str) {
        let manifest = parse(blob(files, descriptor));
        let config = parse(blob(files, &manifest["config"]));
        let layer = &manifest["layers"][0];
        assert_eq!(config["architecture"], architecture);
        assert_eq!(config["config"]["User"], USER);
        assert_eq!(config["rootfs"]["diff_ids"][0], layer["digest"]);
        let layer = unpack(blob(files, layer));
        assert_eq!(layer["usr/local/bin/mainstay"], text.as_bytes());
    }

    #[test]
    fn an_archive_contains_a_blob_for_every_digest() {
        let binary = NamedTempFile::new().unwrap();
        fs::write(&binary, "program").unwrap();
        let image = program("mainstay", "1.2.3", binary.path()).unwrap();
        let files = unpack(&fs::read(image.write_temporary().unwrap()).unwrap());
        let index = parse(&files["index.json"]);
        let entry = &index["manifests"][0];
        let name = &entry["annotations"]["io.containerd.image.name"];
        assert_eq!(name, "docker.io/library/mainstay:1.2.3");
        check_image(&files, entry, ARCHITECTURE, "program");
    }

    #[test]
    fn a_release_image_has_a_program_for_each_architecture() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let (x86, arm, archive) = (path("x86"), path("arm"), path("all.tar"));
        fs::write(&x86, "for x86").unwrap();
        fs::write(&arm, "for arm").unwrap();
        let programs = [("amd64", &*x86), ("arm64", &*arm)];
        write_release("mainstay", "1.2.3", &programs, &archive).unwrap();
        let files = unpack(&fs::read(&archive).unwrap());
        let top = parse(&files["index.json"]);
        let name = &top["manifests"][0]["annotations"]["io.containerd.image.name"];
        assert_eq!(name, "docker.io/library/mainstay:1.2.3");
        let for_docker = parse(&files["manifest.json"]);
        assert_eq!(for_docker[0]["RepoTags"], json!([name]));
        assert_eq!(
            for_docker[1]["RepoTags"][0],
            "docker.io/library/mainstay:1.2.3-arm64"
        );
        for file in [&for_docker[1]["Config"], &for_docker[1]["Layers"][0]] {
            assert!(files.contains_key(file.as_str().unwrap()), "{file}");
        }
        let image_index = parse(blob(&files, &top["manifests"][0]));
        for (index, (architecture, text)) in [("amd64", "for x86"), ("arm64", "for arm")]
            .into_iter()
            .enumerate()
        {
            let entry = &image_index["manifests"][index];
            assert_eq!(entry["platform"]["architecture"], architecture);
            check_image(&files, entry, architecture, text);
        }
    }
}
