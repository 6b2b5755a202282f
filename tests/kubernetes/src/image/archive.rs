//! An archive of images. It has the OCI image layout, which containerd, podman and skopeo read, and Docker's `manifest.json`,
//! which `docker load` and minikube read. Both refer to the same blobs, and both have the names of the images.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

#[derive(Default)]
pub struct Archive {
    /// By their paths in the archive.
    blobs: BTreeMap<String, Vec<u8>>,
    /// The entries of `index.json`.
    named: Vec<Value>,
    /// The entries of `manifest.json`.
    for_docker: Vec<Value>,
}

impl Archive {
    /// Adds an image with one layer, and returns the descriptor of its manifest.
    pub fn add_image(
        &mut self,
        docker_name: &str,
        architecture: &str,
        settings: &Value,
        layer: Vec<u8>,
    ) -> Value {
        let (layer, layer_path) = self.add_blob(LAYER, layer);
        let config = json!({
            "architecture": architecture,
            "os": "linux",
            "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]},
        });
        let (config, config_path) = self.add_blob(CONFIG, config.to_string().into_bytes());
        let entry =
            json!({"Config": config_path, "RepoTags": [docker_name], "Layers": [layer_path]});
        self.for_docker.push(entry);
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]});
        let (mut manifest, _) = self.add_blob(MANIFEST, manifest.to_string().into_bytes());
        manifest["platform"] = json!({"architecture": architecture, "os": "linux"});
        manifest
    }

    /// Joins the manifests of several architectures, and returns the descriptor of the result.
    pub fn add_index(&mut self, manifests: &[Value]) -> Value {
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests});
        self.add_blob(INDEX, index.to_string().into_bytes()).0
    }

    /// Gives a manifest or an index its full name.
    pub fn name(&mut self, mut descriptor: Value, name: &str) {
        descriptor["annotations"] = json!({
            "io.containerd.image.name": name,
            "org.opencontainers.image.ref.name": name.rsplit(':').next(),
        });
        self.named.push(descriptor);
    }

    /// Returns the descriptor and the path of the blob.
    fn add_blob(&mut self, kind: &str, bytes: Vec<u8>) -> (Value, String) {
        let digest = digest(&bytes);
        let descriptor =
            json!({"mediaType": kind, "digest": format!("sha256:{digest}"), "size": bytes.len()});
        let path = format!("blobs/sha256/{digest}");
        self.blobs.insert(path.clone(), bytes);
        (descriptor, path)
    }

    /// Writes to a temporary file and renames it, so `path` never holds a partial archive.
    pub fn write(self, path: &Path) -> Result<()> {
        let temporary_path = path.with_extension("new");
        let file = File::create(&temporary_path)
            .with_context(|| format!("cannot write {}", temporary_path.display()))?;
        let mut archive = Builder::new(file);
        for (name, content) in [
            ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
            (
                "index.json",
                json!({"schemaVersion": 2, "manifests": self.named}),
            ),
            ("manifest.json", json!(self.for_docker)),
        ] {
            add_file(&mut archive, name, content.to_string().as_bytes(), 0o644)?;
        }
        for (name, blob) in &self.blobs {
            add_file(&mut archive, name, blob, 0o644)?;
        }
        archive.into_inner()?.sync_all()?;
        fs::rename(&temporary_path, path)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

/// The SHA-256 digest in hexadecimal.
pub fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

pub fn header(kind: EntryType, size: u64, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(mode);
    header
}

pub fn add_file(
    archive: &mut Builder<impl Write>,
    path: &str,
    bytes: &[u8],
    mode: u32,
) -> Result<()> {
    let mut header = header(EntryType::Regular, bytes.len() as u64, mode);
    let added = archive.append_data(&mut header, path, bytes);
    added.with_context(|| format!("cannot add {path}"))
}
