//! Every string field in a spec has a maximum length, and the name of a Kubernetes object has only valid
//! characters.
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

/// Texts with neither a pattern nor the rule for names. Before you add a field here, make sure that it does not name a
/// Kubernetes object: the type of such a field is `NameSchema`.
const WITHOUT_PATTERN: &[&str] = &[
    // Keys, users and roles in the store.
    "key",
    "prefix",
    "from",
    "to",
    "under",
    "userName",
    "roleName",
    "roles[]",
    "template",
    // Places of backups.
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

/// Adds the paths of all texts for which `is_match` is true to `found`.
fn collect_texts(
    schema: &Value,
    path: &str,
    is_match: fn(&str, &Value) -> bool,
    found: &mut Vec<String>,
) {
    let is_text = schema["type"] == "string" && schema.get("enum").is_none();
    if is_text && is_match(path, schema) {
        found.push(path.to_owned());
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if !WITHOUT_LIMIT.contains(&name.as_str()) {
            collect_texts(field, &format!("{path}.{name}"), is_match, found);
        }
    }
    for (inner, suffix) in [("items", "[]"), ("additionalProperties", "{}")] {
        if let Some(inner) = schema.get(inner) {
            collect_texts(inner, &format!("{path}{suffix}"), is_match, found);
        }
    }
}

/// The paths of all texts in specs for which `is_match` is true.
fn find_texts(is_match: fn(&str, &Value) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for definition in definition::all().unwrap() {
        let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        collect_texts(&schema["properties"]["spec"], kind, is_match, &mut found);
    }
    found
}

#[test]
fn every_text_has_a_maximum_length() {
    let unlimited = find_texts(|_, schema| schema.get("maxLength").is_none());
    assert_eq!(unlimited, Vec::<String>::new());
}

#[test]
fn every_name_of_an_object_has_the_rule_for_names() {
    let unchecked = find_texts(|path, schema| {
        let rules = schema["x-kubernetes-validations"].as_array();
        let mut rules = rules.into_iter().flatten();
        let is_name = rules.any(|rule| rule["message"].to_string().contains("Kubernetes object"));
        let field = path.rsplit('.').next().unwrap_or_default();
        !is_name && schema.get("pattern").is_none() && !WITHOUT_PATTERN.contains(&field)
    });
    assert_eq!(unchecked, Vec::<String>::new());
}
