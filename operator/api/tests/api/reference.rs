//! Generates the manual's page of custom resources from their schemas.

use mainstay_operator_api::definition;
use serde_json::Value;

#[test]
fn the_reference_of_custom_resources_is_up_to_date() {
    let mut page = "# Custom resources\n\nAll are in `mainstay.dev/v1alpha1`. `kubectl explain` prints the same descriptions. \
        [Conditions](conditions.md) explains their reasons.\n"
        .to_owned();
    for definition in definition::all().unwrap() {
        let names = &definition["spec"]["names"];
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        page += &format!(
            "\n## {}\n\n{}",
            text(&names["kind"]),
            text(&schema["description"])
        );
        if let Some(short) = names["shortNames"][0].as_str() {
            page += &format!(" Short name: `{short}`.");
        }
        page += "\n";
        for part in ["spec", "status"] {
            page += "\n| field | type | default | meaning |\n|---|---|---|---|\n";
            add_fields(&mut page, &schema["properties"][part], part);
        }
    }
    let command = "cargo test --package mainstay-operator-api --test api reference";
    mainstay_harness::generated::check_page("docs/reference/crds.md", &page, command).unwrap();
}

fn add_fields(page: &mut String, schema: &Value, path: &str) {
    if let Some(items) = schema.get("items") {
        return add_fields(page, items, &format!("{path}[]"));
    }
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let default = match &field["default"] {
            Value::Null if required.contains(&name.as_str().into()) => "required".to_owned(),
            Value::Null | Value::Object(_) => String::new(),
            value => format!("`{value}`"),
        };
        let (path, meaning) = (format!("{path}.{name}"), text(&field["description"]));
        *page += &format!(
            "| `{path}` | {} | {default} | {meaning} |\n",
            type_of(field)
        );
        // Kubernetes documents its own types.
        if !KUBERNETES_TYPES.contains(&name.as_str()) {
            add_fields(page, field, &path);
        }
    }
}

const KUBERNETES_TYPES: [&str; 9] = [
    "affinity",
    "conditions",
    "containerSecurityContext",
    "env",
    "imagePullSecrets",
    "resources",
    "securityContext",
    "tolerations",
    "topologySpreadConstraints",
];

fn type_of(field: &Value) -> String {
    if let Some(choices) = field["enum"].as_array() {
        let choices = choices.iter().filter_map(Value::as_str);
        return Vec::from_iter(choices.map(|choice| format!("`{choice}`"))).join(", ");
    }
    match field["type"].as_str() {
        Some("array") => format!("list of {}", type_of(&field["items"])),
        Some("object") if field.get("additionalProperties").is_some() => "map".to_owned(),
        Some(name) => name.to_owned(),
        None if field.get("properties").is_some() => "object".to_owned(),
        None => "integer or string".to_owned(),
    }
}

/// A description as one cell of a table.
fn text(value: &Value) -> String {
    let words = value.as_str().unwrap_or_default().split_whitespace();
    Vec::from_iter(words).join(" ").replace('|', "\\|")
}
