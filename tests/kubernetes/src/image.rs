//! Builds container images without a base image, and writes them as archives in the OCI image layout.
//! This module needs no container runtime.
//!
//! Each image has one layer, owned by root and without timestamps, so the same files always give
//! the same image. The layer is built in memory, so an image should be at most a few hundred MB.
//! <https://github.com/opencontainers/image-spec/blob/main/image-layout.md>

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};
use tempfile::{NamedTempFile, TempPath};

use crate::worker;

/// The unprivileged user and group that our images run as; distroless images use the same ids.
const USER: &str = "65532:65532";
const ACCOUNTS: &str = "root:x:0:0:root:/:/sbin/nologin\n\
                        nonroot:x:65532:65532:nonroot:/:/sbin/nologin\n";
const GROUPS: &str = "root:x:0:\nnonroot:x:65532:\n";

/// The architecture of this machine, as the OCI specification names it.
const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") {
    "arm64"
} else {
    "amd64"
};
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// The file with the certificates of the public CAs. Programs need it to connect to public S3 endpoints.
const CA_CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";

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
    /// The program and its first arguments.
    entrypoint: Vec<String>,
}

/// An image with one of our programs in `/usr/local/bin`, like the images of `deploy/`.
pub fn program(name: &str, version: &str, binary: &Path) -> Result<Image> {
    let path = format!("usr/local/bin/{name}");
    let mut entries = base_entries();
    entries.push((path.clone(), read_program(binary)?));
    Ok(Image {
        // The kubelet adds this prefix to image names without a registry.
        name: format!("docker.io/library/{name}:{version}"),
        entries,
        entrypoint: vec![format!("/{path}")],
    })
}

/// Like [`program`], for a program that was built for arm64. The image runs it in QEMU.
pub fn emulated_arm64_program(name: &str, version: &str, binary: &Path) -> Result<Image> {
    let mut image = program(name, version, binary)?;
    let emulator = read_program(Path::new("/usr/bin/qemu-aarch64-static"))?;
    image.entries.push(("qemu".into(), emulator));
    image.entrypoint.insert(0, "/qemu".into());
    Ok(image)
}

/// The image of the process that keeps a pod's namespaces open.
pub fn pause(binary: &Path) -> Result<Image> {
    Ok(Image {
        name: worker::PAUSE.into(),
        entries: vec![("pause".into(), read_program(binary)?)],
        entrypoint: vec!["/pause".into()],
    })
}

/// An image with Debian's static busybox and a link for each of its commands.
pub fn busybox() -> Result<Image> {
    let binary = Path::new("/usr/bin/busybox");
    let commands = command::output(std::process::Command::new(binary).arg("--list"))?;
    let commands = commands.lines().filter(|name| *name != "busybox");
    let mut entries = base_entries();
    entries.push(("bin/".into(), Entry::Folder(0o755)));
    entries.push(("bin/busybox".into(), read_program(binary)?));
    entries.extend(commands.map(|name| (format!("bin/{name}"), Entry::Link("busybox".into()))));
    Ok(Image {
        name: "mainstay.invalid/busybox:1".into(),
        entries,
        entrypoint: vec!["/bin/sh".into()],
    })
}

/// The files and folders that most programs expect.
fn base_entries() -> Vec<(String, Entry)> {
    vec![
        ("etc/".into(), Entry::Folder(0o755)),
        ("etc/group".into(), Entry::File(0o644, GROUPS.into())),
        ("etc/passwd".into(), Entry::File(0o644, ACCOUNTS.into())),
        ("tmp/".into(), Entry::Folder(0o1777)),
    ]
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
    let (mut blobs, mut manifests) = (Vec::new(), Vec::new());
    for (architecture, binary) in programs {
        let mut image = program(name, version, binary)?;
        let certificates = fs::read(CA_CERTIFICATES).context("cannot read the public CAs")?;
        let path = CA_CERTIFICATES.trim_start_matches('/').to_owned();
        image.entries.push((path, Entry::File(0o644, certificates)));
        let mut manifest = image.add_blobs(architecture, &mut blobs)?;
        manifest["platform"] = json!({"architecture": architecture, "os": "linux"});
        manifests.push(manifest);
    }
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests});
    let index = index.to_string().into_bytes();
    let mut entry = descriptor(INDEX, &index);
    entry["annotations"] = json!({"org.opencontainers.image.ref.name": version});
    blobs.push(index);
    write_archive(path, &entry, blobs)
}

/// Writes the archive to a temporary file and renames it, so `path` never holds a partial archive.
fn write_archive(path: &Path, entry: &Value, blobs: Vec<Vec<u8>>) -> Result<()> {
    let index = json!({"schemaVersion": 2, "manifests": [entry]}).to_string();
    let temporary_path = path.with_extension("new");
    let file = File::create(&temporary_path)
        .with_context(|| format!("cannot write {}", temporary_path.display()))?;
    let mut archive = Builder::new(file);
    let layout = br#"{"imageLayoutVersion":"1.0.0"}"#;
    add_file(&mut archive, "oci-layout", layout, 0o644)?;
    add_file(&mut archive, "index.json", index.as_bytes(), 0o644)?;
    for blob in blobs {
        let name = format!("blobs/sha256/{}", digest(&blob));
        add_file(&mut archive, &name, &blob, 0o644)?;
    }
    archive.into_inner()?.sync_all()?;
    fs::rename(&temporary_path, path).with_context(|| format!("cannot write {}", path.display()))
}

impl Image {
    /// Writes an archive with this image to `path`.
    pub fn write(&self, path: &Path) -> Result<()> {
        let mut blobs = Vec::new();
        let mut entry = self.add_blobs(ARCHITECTURE, &mut blobs)?;
        let tag = self.name.rsplit(':').next().unwrap_or_default();
        entry["annotations"] = json!({
            "io.containerd.image.name": self.name,
            "org.opencontainers.image.ref.name": tag,
        });
        write_archive(path, &entry, blobs)
    }

    /// Writes an archive that is deleted when the returned path is dropped.
    pub fn write_temporary(&self) -> Result<TempPath> {
        let path = NamedTempFile::new()?.into_temp_path();
        self.write(&path)?;
        Ok(path)
    }

    /// Adds the configuration, the manifest and the layer of the image to `blobs`. Returns the
    /// descriptor of the manifest.
    fn add_blobs(&self, architecture: &str, blobs: &mut Vec<Vec<u8>>) -> Result<Value> {
        let layer = self.layer()?;
        let config = json!({
            "architecture": architecture,
            "os": "linux",
            "config": {
                "User": USER,
                "Env": ["PATH=/usr/local/bin:/bin"],
                "Entrypoint": self.entrypoint,
                "WorkingDir": "/",
            },
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", digest(&layer))]},
        });
        let config = config.to_string().into_bytes();
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor("application/vnd.oci.image.config.v1+json", &config),
            "layers": [descriptor("application/vnd.oci.image.layer.v1.tar", &layer)],
        });
        let manifest = manifest.to_string().into_bytes();
        let manifest_descriptor = descriptor(MANIFEST, &manifest);
        blobs.extend([config, manifest, layer]);
        Ok(manifest_descriptor)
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

fn descriptor(kind: &str, bytes: &[u8]) -> Value {
    let digest = format!("sha256:{}", digest(bytes));
    json!({"mediaType": kind, "digest": digest, "size": bytes.len()})
}

/// The SHA-256 digest in hexadecimal.
pub fn digest(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn header(kind: EntryType, size: u64, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(mode);
    header
}

fn add_file(archive: &mut Builder<impl Write>, path: &str, bytes: &[u8], mode: u32) -> Result<()> {
    let mut header = header(EntryType::Regular, bytes.len() as u64, mode);
    let added = archive.append_data(&mut header, path, bytes);
    added.with_context(|| format!("cannot add {path}"))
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
