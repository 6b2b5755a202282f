//! Generates the CustomResourceDefinitions in `crds/`.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use serde_json::{Value, json};

use crate::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayKeySet, MainstayRole,
    MainstayUser,
};

/// The file name and the YAML text of each definition.
pub fn files() -> anyhow::Result<Vec<(String, String)>> {
    let files = all()?.into_iter().map(|definition| {
        let plural = definition
            .get("spec")
            .and_then(|spec| spec.get("names"))
            .and_then(|names| names.get("plural"))
            .and_then(Value::as_str);
        let plural = plural.ok_or_else(|| anyhow::anyhow!("a definition has no name"))?;
        let text = serde_yaml::to_string(&definition)?;
        let header = "# Written by `cargo xtask crds` from operator/api.\n";
        Ok((format!("{plural}.yaml"), format!("{header}{text}")))
    });
    files.collect()
}

/// All definitions as JSON.
pub fn all() -> anyhow::Result<Vec<Value>> {
    let definitions: [CustomResourceDefinition; 6] = [
        MainstayCluster::crd(),
        MainstayBackup::crd(),
        MainstayBackupSchedule::crd(),
        MainstayUser::crd(),
        MainstayRole::crd(),
        MainstayKeySet::crd(),
    ];
    let mut values = Vec::new();
    for definition in definitions {
        let mut value = serde_json::to_value(definition)?;
        replace_unsigned_formats(&mut value);
        add_initial_status(&mut value)?;
        values.push(value);
    }
    Ok(values)
}

/// Flux treats a resource without a status as ready. So this function adds a default status to the definition. Flux then waits
/// until the operator has written a real status: <https://github.com/fluxcd/kustomize-controller/issues/387>.
fn add_initial_status(definition: &mut Value) -> anyhow::Result<()> {
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/status";
    let status = definition.pointer_mut(path).and_then(Value::as_object_mut);
    let status = status.ok_or_else(|| anyhow::anyhow!("a definition has no status"))?;
    status.insert("default".to_owned(), json!({"observedGeneration": -1}));
    Ok(())
}

/// Replaces unsigned integer formats: API servers know only the signed ones and print warnings for others.
fn replace_unsigned_formats(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match field.as_str() {
                    Some("uint32" | "uint16") if name == "format" => *field = "int32".into(),
                    Some("uint64" | "uint") if name == "format" => *field = "int64".into(),
                    _ => replace_unsigned_formats(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(replace_unsigned_formats),
        _ => {}
    }
}
