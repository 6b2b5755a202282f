//! An S3-compatible server in a pod, with TLS from a private CA. Its bucket is a persistent volume,
//! so the tests can list the stored files.

use std::path::Path;

use anyhow::Result;
use mainstay_pki::{Authority, Leaf};
use serde_json::{Value, json};
use tempfile::TempPath;

use super::cluster::NAMESPACE;
use crate::image;
use crate::kubectl::Kubectl;
use crate::objects::{self, core_object, restricted_pod};

const NAME: &str = "store";
const PORT: u16 = 7070;
const IMAGE_VERSION: &str = "1";
/// The access key id and the secret access key.
const KEY: (&str, &str) = ("AKSUITE", "the suite's secret");
/// The Secret with the access key.
pub const SECRET: &str = "store-access";
const BUCKET: &str = "backups";
/// The prefix of the object keys in the bucket.
pub const PREFIX: &str = "db";
/// The claim of the volume that contains the bucket.
pub const CLAIM: &str = "store-bucket";

/// Writes the image archive of the S3 server.
pub fn write_archive(program: &Path) -> Result<TempPath> {
    image::other(NAME, IMAGE_VERSION, program)?.write_temporary()
}

/// The `destination` of a backup to the bucket.
pub fn destination() -> Value {
    json!({"s3": {
        "bucket": BUCKET,
        "prefix": PREFIX,
        "endpoint": format!("https://{NAME}.{NAMESPACE}.svc:{PORT}"),
        "region": "suite-1",
        "credentialsSecret": {"name": SECRET},
    }})
}

/// The Secret with the access key and the CA certificate.
pub fn secret(authority: &Authority) -> Value {
    let (id, key) = KEY;
    let data = json!({"accessKeyID": id, "secretAccessKey": key, "ca.crt": authority.pem()});
    objects::secret(SECRET, data)
}

/// A Secret with the variables for `s3://backups`.
pub fn variables(name: &str, authority: &Authority) -> Value {
    let data = json!({
        "AWS_ACCESS_KEY_ID": KEY.0,
        "AWS_SECRET_ACCESS_KEY": KEY.1,
        "AWS_CA_BUNDLE": authority.pem(),
        "AWS_ENDPOINT_URL": destination()["s3"]["endpoint"],
        "AWS_REGION": destination()["s3"]["region"],
    });
    objects::secret(name, data)
}

/// Starts the server and waits until it accepts connections.
pub fn start(kubectl: &Kubectl, authority: &Authority) -> Result<()> {
    let (certificate, key) = authority.issue(&Leaf {
        common_name: NAME.into(),
        names: vec![format!("{NAME}.{NAMESPACE}.svc")],
        ..Leaf::default()
    })?;
    let service = json!({"selector": {"app": NAME}, "ports": [{"port": PORT}]});
    kubectl.apply(&[
        objects::secret("store-tls", json!({"tls.crt": certificate, "tls.key": key})),
        claim(CLAIM),
        core_object("Service", NAME, "spec", service),
        pod(),
    ])?;
    let path = "{.status.conditions[?(@.type==\"Ready\")].status}";
    let pod = format!("pod {NAME}");
    kubectl
        .wait_field(&pod, path, |status| status == "True")
        .map(drop)
}

pub fn stop(kubectl: &Kubectl) -> Result<()> {
    kubectl.run(&format!(
        "delete pod,service {NAME} --grace-period=1 --ignore-not-found"
    ))?;
    kubectl.run(&format!(
        "delete pvc {CLAIM} --ignore-not-found --timeout=60s"
    ))?;
    kubectl.run(&format!(
        "delete secret store-tls {SECRET} --ignore-not-found"
    ))
}

/// A PersistentVolumeClaim.
pub fn claim(name: &str) -> Value {
    let spec = json!({
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "256Mi"}},
    });
    core_object("PersistentVolumeClaim", name, "spec", spec)
}

fn pod() -> Value {
    let container = json!({
        "name": NAME,
        "image": format!("{NAME}:{IMAGE_VERSION}"),
        "args": [
            format!("--port=:{PORT}"), format!("--access={}", KEY.0), format!("--secret={}", KEY.1),
            "--region=suite-1", "--cert=/tls/tls.crt", "--key=/tls/tls.key", "posix", "/data",
        ],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
        // Each folder in the server's root folder is a bucket.
        "volumeMounts": [
            {"name": "root", "mountPath": "/data"},
            {"name": "bucket", "mountPath": format!("/data/{BUCKET}")},
            {"name": "tls", "mountPath": "/tls"},
        ],
    });
    let volumes = json!([
        {"name": "root", "emptyDir": {}},
        {"name": "bucket", "persistentVolumeClaim": {"claimName": CLAIM}},
        {"name": "tls", "secret": {"secretName": "store-tls"}},
    ]);
    let mut spec = restricted_pod(container, volumes);
    spec["containers"][0]["securityContext"]["readOnlyRootFilesystem"] = json!(false);
    let mut pod = core_object("Pod", NAME, "spec", spec);
    pod["metadata"]["labels"] = json!({"app": NAME});
    pod
}
