//! The source of a migration: an etcd in a StatefulSet, with TLS. Each pod starts without data.

use std::fs;
use std::path::Path;

use anyhow::Result;
use mainstay_pki::{Authority, Leaf};
use serde_json::json;
use tempfile::TempPath;
use xtask::paths;

use crate::image;
use crate::kubectl::Kubectl;
use crate::objects::{core_object, restricted_pod};

pub fn write_archive() -> Result<TempPath> {
    image::other("etcd", "1", &paths::peer("etcd")?)?.write_temporary()
}

/// Creates the StatefulSet without a pod, and returns its URL. Writes the CA and the certificate of root into `folder`.
pub fn create(kubectl: &Kubectl, folder: &Path) -> Result<String> {
    let labels = json!({"app": "etcd"});
    let service = json!({"selector": labels, "ports": [{"port": 2379}]});
    kubectl.apply(&[core_object("Service", "etcd", "spec", service)])?;
    let address = kubectl.field("service etcd", "{.spec.clusterIP}")?;
    let url = format!("https://{address}:2379");

    let authority = Authority::new("etcd")?;
    let mut leaf = Leaf::default();
    leaf.names.push(address);
    let (certificate, key) = authority.issue(&leaf)?;
    let files = json!({"ca": authority.pem(), "cert": certificate, "key": key});
    leaf.common_name = "root".into();
    authority.write(folder, "tls", &leaf)?;
    fs::write(folder.join("ca.crt"), authority.pem())?;

    let container = json!({
        "name": "etcd", "image": "etcd:1", "imagePullPolicy": "Never",
        "args": [
            "--data-dir=/data/etcd", "--listen-client-urls=https://0.0.0.0:2379", format!("--advertise-client-urls={url}"),
            "--client-cert-auth", "--trusted-ca-file=/tls/ca", "--cert-file=/tls/cert", "--key-file=/tls/key",
        ],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "tls", "mountPath": "/tls"}],
    });
    let volumes = json!([{"name": "data", "emptyDir": {}}, {"name": "tls", "secret": {"secretName": "etcd"}}]);
    let mut pod = restricted_pod(container, volumes);
    // etcd would read the variables of its Service as flags.
    pod["enableServiceLinks"] = false.into();
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "etcd"},
        "spec": {
            "replicas": 0, "serviceName": "etcd", "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    });
    kubectl.apply(&[core_object("Secret", "etcd", "stringData", files), set])?;
    Ok(url)
}
