//! Objects that the API server has compressed are decoded, and such Secrets are hidden.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use mainstay_proto::etcdserverpb as pb;
use serde_json::{Value, json};

use super::{documents, program};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::kubectl::kubectl;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::output;
use crate::support::options::Options;

const DEFLATED: &[u8] = b"\0k8s\x01";
const CONFIGURATION: &str = "
apiVersion: apiserver.config.k8s.io/v1alpha1
kind: StorageCompressionConfiguration
compressionResources:
- {resources: [secrets, configmaps], algorithm: Deflate}
";
/// Both a text and base64, so it looks the same in a ConfigMap and in a Secret.
const CONTENT: &str = "aHVudGVy";

pub async fn run(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let configuration = cluster.dir().join("compression.yaml");
    fs::write(&configuration, CONFIGURATION)?;
    let flags = [
        format!("--etcd-servers={}", cluster.endpoints()),
        "--etcd-prefix=/team".to_owned(),
        format!("--storage-compression-config={}", configuration.display()),
        "--min-compatibility-version=1.38".to_owned(),
    ];
    let plane = ControlPlane::with_datastore(options, &flags).await?;
    let mainstay = |line: String| program(options, &cluster, &line);
    kubectl(&plane, "create namespace wire", "").await?;
    for (kind, key, is_shown) in [
        ("ConfigMap", "/team/configmaps/wire/big", true),
        ("Secret", "/team/secrets/wire/big", false),
    ] {
        for copies in [200, 300] {
            let data = json!({"password": CONTENT.repeat(copies)});
            let object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "big"}, "data": data});
            kubectl(&plane, "apply -f -", &object.to_string()).await?;
        }
        let request = pb::RangeRequest {
            key: key.into(),
            ..Default::default()
        };
        let mut kv = cluster.connect(0).await?.kv.clone();
        let stored = kv.range(request).await?.into_inner().kvs;
        let stored = &stored.first().context("not stored")?.value;
        ensure!(stored.starts_with(DEFLATED), "not compressed: {stored:?}");

        let line = format!("get {kind} big --show-managed-fields -o json");
        let served: Value = serde_json::from_str(&kubectl(&plane, &line, "").await?)?;
        let decoded = documents(mainstay(format!("get {key} --show-secrets -o json"))).await?;
        ensure!(decoded == [served], "{decoded:?}");
        for line in ["get --prefix", "get -o json", "history --diff"] {
            let shown = output(&mut mainstay(format!("{line} {key}"))).await?;
            ensure!(
                shown.contains("password") && shown.contains(CONTENT) == is_shown,
                "{line}: {shown}"
            );
        }
    }
    Ok(())
}
