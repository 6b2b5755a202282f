//! Tests the server image: one member runs in a pod, and this machine sends it requests.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::workload::fetch;
use crate::kubectl::Kubectl;
use crate::objects::{core_object, restricted_pod};

/// The member becomes ready under the restricted Pod Security standard, and stores a value.
pub fn check_server(kubectl: &Kubectl) -> Result<()> {
    let container = json!({
        "name": "mainstay",
        "image": format!("mainstay:{}", env!("CARGO_PKG_VERSION")),
        "imagePullPolicy": "IfNotPresent",
        "args": [
            "--data-dir=/data/member",
            "--listen-client-urls=http://0.0.0.0:2379",
            "--advertise-client-urls=http://127.0.0.1:2379",
        ],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2379}, "periodSeconds": 1},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    });
    let pod = restricted_pod(container, json!([{"name": "data", "emptyDir": {}}]));
    kubectl.apply(&[core_object("Pod", "single", "spec", pod)])?;
    let path = "{.status.containerStatuses[0].ready}";
    let ready = kubectl.wait_field("pod single", path, |ready| ready == "true");
    ready.with_context(|| {
        let log = kubectl.output("logs single").unwrap_or_default();
        format!("the log of the member: {log}")
    })?;
    let address = kubectl.field("pod single", "{.status.podIP}")?;
    let call = |method: &str, body: &str| {
        let url = format!("http://{address}:2379/v3/kv/{method}");
        fetch(&["-O", "-", "--post-data", body, &url])
    };
    // In JSON, keys and values are encoded with base64. The key is "word" and the value is "kept".
    call("put", r#"{"key":"d29yZA==","value":"a2VwdA=="}"#)?;
    let response = call("range", r#"{"key":"d29yZA=="}"#)?;
    ensure!(response.contains("a2VwdA=="), "wrong value: {response}");
    kubectl.run("delete pod single --grace-period=2")
}
