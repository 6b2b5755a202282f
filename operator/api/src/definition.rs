//! Generates the CustomResourceDefinitions in `crds/`.

use anyhow::Context;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use serde_json::{Value, json};

use crate::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayKeySet, MainstayRole,
    MainstayStore, MainstayUser,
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
    let definitions: [CustomResourceDefinition; 7] = [
        MainstayCluster::crd(),
        MainstayBackup::crd(),
        MainstayBackupSchedule::crd(),
        MainstayUser::crd(),
        MainstayRole::crd(),
        MainstayKeySet::crd(),
        MainstayStore::crd(),
    ];
    let mut values = Vec::new();
    for definition in definitions {
        let kind = definition.spec.names.kind.clone();
        let mut value = serde_json::to_value(definition)?;
        replace_unsigned_formats(&mut value);
        add_initial_status(&mut value)?;
        let schema = value.pointer_mut("/spec/versions/0/schema/openAPIV3Schema");
        let schema = schema.context("a definition has no schema")?;
        crate::quantity::schema::extend(schema);
        crate::legacy::extend(&kind, schema)?;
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

/// The key of the CEL rules in a schema.
pub(crate) const RULES: &str = "x-kubernetes-validations";

pub(crate) fn add_rule(schema: &mut Value, rule: &str, message: &str) -> Option<()> {
    let rules = schema.as_object_mut()?.entry(RULES).or_insert(json!([]));
    let rule = json!({"rule": rule, "message": message});
    rules.as_array_mut()?.push(rule);
    Some(())
}

/// Calls `action` for a schema and for the schemas of all fields in it.
pub(crate) fn visit(schema: &mut Value, action: &mut impl FnMut(&mut Value)) {
    action(schema);
    if let Some(items) = schema.get_mut("items") {
        visit(items, action);
    }
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.values_mut().for_each(|field| visit(field, action));
    }
}

/// Makes a field accept values of several types. A CRD cannot list types, so the field gets no type, and each other type gets
/// limits that none of its values can meet.
pub(crate) fn allow_only(schema: &mut Value, types: &[&str]) {
    let Some(schema) = schema.as_object_mut() else {
        return;
    };
    schema.remove("type");
    schema.remove("x-kubernetes-int-or-string");
    let mut set = |key: &str, value: Value| schema.insert(key.to_owned(), value);
    set("x-kubernetes-preserve-unknown-fields", true.into());
    set("not", json!({"enum": [true, false]}));
    for (name, min, max) in [
        ("number", "minimum", "maximum"),
        ("array", "minItems", "maxItems"),
        ("object", "minProperties", "maxProperties"),
    ] {
        if !types.contains(&name) {
            set(min, 1.into());
            set(max, 0.into());
        }
    }
}
