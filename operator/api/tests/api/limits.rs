//! Every string field in a spec has a maximum length, and a field that names a Kubernetes object accepts only
//! valid characters.
//!
//! Without a maximum length, a tenant could create resources of 1.5 MB, which is the limit of the API server, and the
//! operator would need much memory for them.

use mainstay_operator_api::definition;
use serde_json::Value;

/// Fields that need no maximum length. Most have a type that Kubernetes defines without maximum lengths.
/// The others are the values of keys: only their total size is limited (`MainstayKeySetSpec::keys`). The
/// operator keeps none of these fields in a cache.
const WITHOUT_LIMIT: &[&str] = &[
    "resources",
    "affinity",
    "topologySpreadConstraints",
    "tolerations",
    "securityContext",
    "containerSecurityContext",
    "env",
    "value",
    "base64",
];

/// String fields with neither a pattern nor the validation rule for object names. Before you add a field here, make sure that
/// it does not name a Kubernetes object. A field that names an object must use `NameSchema`.
const WITHOUT_PATTERN: &[&str] = &[
    // It has the format `date-time`.
    "time",
    // Keys, users and roles in the store.
    "key",
    "prefix",
    "from",
    "to",
    "under",
    "userName",
    "roleName",
    "roles[]",
    "clients[]",
    "template",
    // Locations of backups.
    "bucket",
    "container",
    "region",
    "path",
    // Settings that have their own validation rule, or that Kubernetes validates when the operator copies them into an
    // object such as a Service.
    "retention",
    "extraArgs[]",
    "annotations{}",
    "loadBalancerClass",
    "group",
];

/// If `is_match` is true for a string field, adds the path of the field to `found`.
fn collect_strings(
    schema: &Value,
    path: &str,
    is_match: fn(&str, &Value) -> bool,
    found: &mut Vec<String>,
) {
    let is_string = schema["type"] == "string" && schema.get("enum").is_none();
    if is_string && is_match(path, schema) {
        found.push(path.to_owned());
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if !WITHOUT_LIMIT.contains(&name.as_str()) {
            collect_strings(field, &format!("{path}.{name}"), is_match, found);
        }
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", "{}")] {
        if let Some(inner) = schema.get(keyword) {
            collect_strings(inner, &format!("{path}{suffix}"), is_match, found);
        }
    }
}

/// The paths of all string fields in specs for which `is_match` is true.
fn find_strings(is_match: fn(&str, &Value) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for definition in definition::all().unwrap() {
        let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        collect_strings(&schema["properties"]["spec"], kind, is_match, &mut found);
    }
    found
}

#[test]
fn every_string_has_a_maximum_length() {
    let unlimited = find_strings(|_, schema| schema.get("maxLength").is_none());
    assert_eq!(unlimited, Vec::<String>::new());
}

#[test]
fn every_name_of_an_object_has_the_rule_for_names() {
    let unchecked = find_strings(|path, schema| {
        let rules = schema["x-kubernetes-validations"].as_array();
        let mut rules = rules.into_iter().flatten();
        let is_name = rules.any(|rule| rule["message"].to_string().contains("Kubernetes object"));
        let field = path.rsplit('.').next().unwrap_or_default();
        !is_name && schema.get("pattern").is_none() && !WITHOUT_PATTERN.contains(&field)
    });
    assert_eq!(unchecked, Vec::<String>::new());
}

/// A server-side apply owns such a list as a whole. Argo CD reports a default in it as a difference for ever.
#[test]
fn no_atomic_list_has_a_default() {
    fn collect(schema: &Value, path: &str, is_in_list: bool, found: &mut Vec<String>) {
        if is_in_list && schema.get("default").is_some() {
            found.push(path.to_owned());
        }
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            collect(field, &format!("{path}.{name}"), is_in_list, found);
        }
        if let Some(items) = schema.get("items") {
            let is_atomic = schema["x-kubernetes-list-type"] != "map";
            collect(items, &format!("{path}[]"), is_in_list || is_atomic, found);
        }
    }
    let mut found = Vec::new();
    for definition in definition::all().unwrap() {
        let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        collect(&schema["properties"]["spec"], kind, false, &mut found);
    }
    assert_eq!(found, Vec::<String>::new());
}
