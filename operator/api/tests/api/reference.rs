//! Generates the manual's page of custom resources from their schemas.

use mainstay_operator_api::definition;
use serde_json::Value;

#[test]
fn the_reference_of_custom_resources_is_up_to_date() {
    let intro = "# Custom resources\n\nAll are in `mainstay.dev/v1alpha1`. `kubectl explain` prints the same descriptions. \
        [Conditions](conditions.md) explains their reasons.\n";
    let mut printed = Printed::new();
    let mut sections = String::new();
    // The last kinds come first, because they have the shortest paths to the shared objects.
    for definition in definition::all().unwrap().into_iter().rev() {
        let names = &definition["spec"]["names"];
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let mut page = format!(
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
            let kind = text(&names["kind"]);
            add_fields(
                &mut page,
                &mut printed,
                (&kind, part),
                &schema["properties"][part],
            );
        }
        sections.insert_str(0, &page);
    }
    let page = format!("{intro}{sections}");
    let command = "cargo test --package mainstay-operator-api --test api reference";
    mainstay_harness::generated::check_page("docs/reference/crds.md", &page, command).unwrap();
}

/// The fields of each object that the page has, with the kind and the path at which it has them.
type Printed = Vec<(Value, String, String)>;

fn add_fields(
    page: &mut String,
    printed: &mut Printed,
    (kind, path): (&str, &str),
    schema: &Value,
) {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let mut meaning = text(&field["description"]).replace(PLAIN_NAME, "");
        if meaning.starts_with(OLD_SPELLING) {
            continue;
        }
        let default = match &field["default"] {
            Value::Null if required.contains(&name.as_str().into()) => "required".to_owned(),
            Value::Null | Value::Object(_) => String::new(),
            value => format!("`{value}`"),
        };
        // The default has a column of its own.
        meaning = meaning.replace(
            &format!(" Default: {}.", default.trim_matches(['`', '"'])),
            "",
        );
        let path = format!("{path}.{name}");
        let (inner_path, inner) = match field.get("items") {
            Some(items) => (format!("{path}[]"), items),
            None => (path.clone(), field),
        };
        // Kubernetes documents its own types.
        let fields = inner["properties"]
            .as_object()
            .filter(|_| !KUBERNETES_TYPES.contains(&name.as_str()));
        // A single field is shorter than a reference to it.
        let first = printed.iter().find(|(known, ..)| {
            *known == inner["properties"] && fields.is_some_and(|it| it.len() > 1)
        });
        if let Some((_, first_kind, first_path)) = first {
            meaning += &format!(
                " Same fields as `{first_path}` of [{first_kind}](#{}).",
                first_kind.to_lowercase()
            );
        }
        *page += &format!(
            "| `{path}` | {} | {default} | {meaning} |\n",
            type_of(field)
        );
        if fields.is_some() && first.is_none() {
            printed.push((
                inner["properties"].clone(),
                kind.to_owned(),
                inner_path.clone(),
            ));
            add_fields(page, printed, (kind, &inner_path), inner);
        }
    }
}

/// How the schemas describe the first spelling of a field. The page leaves it out.
const OLD_SPELLING: &str = "Deprecated: ";
const PLAIN_NAME: &str = " A plain name instead of the object is deprecated.";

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
