//! Copies the objects of a namespace into another one and changes nothing in them, as a backup tool does in a drill.

use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::objects::{core_object, restricted_namespace};

/// `objects` is for `kubectl get`. Claims among them get a copy of their volume.
pub fn namespace(from: &Kubectl, objects: &str, to: &str) -> Result<Kubectl> {
    from.apply(&[restricted_namespace(to)])?;
    let copy = from.in_namespace(to);
    let mut list = from.json(objects)?;
    for object in list["items"].as_array_mut().context("no objects")? {
        let old = object["metadata"].take();
        object["metadata"] = json!({"name": old["name"], "labels": old["labels"], "annotations": old["annotations"]});
        if object["kind"] == "Service" && object["spec"]["clusterIP"] != "None" {
            object["spec"]["clusterIP"] = Value::Null;
            object["spec"]["clusterIPs"] = Value::Null;
        } else if object["kind"] == "PersistentVolumeClaim" {
            let name = object["spec"]["volumeName"]
                .as_str()
                .context("a claim is not bound")?;
            object["spec"]["volumeName"] = json!(volume(from, name, to)?);
            object["metadata"]["annotations"] = Value::Null;
        }
    }
    copy.send("create -f -", &list)?;
    Ok(copy)
}

fn volume(kubectl: &Kubectl, name: &str, suffix: &str) -> Result<String> {
    let mut spec = kubectl.json(&format!("pv {name}"))?["spec"].take();
    let original = spec["hostPath"]["path"]
        .as_str()
        .context("the volume has no path")?;
    let path = format!("{original}-{suffix}");
    command::output(Command::new("cp").args(["--archive", original, &path]))?;
    spec["hostPath"]["path"] = json!(path);
    spec["claimRef"] = Value::Null;
    spec["persistentVolumeReclaimPolicy"] = json!("Retain");
    let copy = format!("{name}-{suffix}");
    kubectl.apply(&[core_object("PersistentVolume", &copy, "spec", spec)])?;
    Ok(copy)
}
