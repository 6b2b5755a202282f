//! Checks that `crds/` and `docs/reference/conditions.md` match the types. Paths are relative to the folder of the package, where
//! cargo runs tests. The tests do not use `CARGO_MANIFEST_DIR`, because it is wrong if two checkouts share a target
//! folder.

use std::path::Path;

use mainstay_operator_api::definition;

#[test]
fn crds_are_up_to_date() {
    let folder = Path::new("../../crds");
    let mut names = Vec::new();
    for (name, text) in definition::files().unwrap() {
        let on_disk = std::fs::read_to_string(folder.join(&name)).unwrap_or_default();
        assert!(
            on_disk == text,
            "crds/{name} differs from operator/api: run `cargo xtask crds`"
        );
        names.push(name);
    }
    for file in std::fs::read_dir(folder).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        assert!(
            names.contains(&name),
            "crds/{name} has no type in operator/api"
        );
    }
}

#[test]
fn every_field_has_a_description() {
    for definition in definition::all().unwrap() {
        let schema = definition
            .pointer("/spec/versions/0/schema/openAPIV3Schema/properties")
            .unwrap();
        for part in ["spec", "status"] {
            let mut undocumented = Vec::new();
            collect_undocumented(&schema[part], part, &mut undocumented);
            assert!(
                undocumented.is_empty(),
                "fields without a description: {undocumented:?}"
            );
        }
    }
}

fn collect_undocumented(schema: &serde_json::Value, path: &str, undocumented: &mut Vec<String>) {
    if let Some(fields) = schema.get("properties").and_then(|value| value.as_object()) {
        for (name, field) in fields {
            let path = format!("{path}.{name}");
            if field.get("description").is_none() {
                undocumented.push(path.clone());
            }
            collect_undocumented(field, &path, undocumented);
        }
    }
    if let Some(items) = schema.get("items") {
        collect_undocumented(items, path, undocumented);
    }
}

#[test]
fn the_readme_explains_every_reason() {
    let page = std::fs::read_to_string("../../docs/reference/conditions.md").unwrap();
    for reason in mainstay_operator_api::condition::Reason::ALL {
        let row = format!("| `{reason}` |");
        assert!(
            page.contains(&row),
            "docs/reference/conditions.md has no row for {reason}"
        );
    }
    for reason in mainstay_operator_api::keyset::KeySetReason::ALL {
        let row = format!("| `{}` |", reason.text());
        assert!(
            page.contains(&row),
            "docs/reference/conditions.md has no row {row}"
        );
    }
}
