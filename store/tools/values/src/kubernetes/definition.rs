//! API servers store a `CustomResourceDefinition` as `v1beta1`, but serve and accept only `v1`.

use serde_json::{Map, Value};

use super::fields_at;

/// `v1beta1` has these once, if all versions agree. Each has its name in a version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];
const WEBHOOK: [(&str, &str); 2] = [
    ("webhookClientConfig", "clientConfig"),
    ("conversionReviewVersions", "conversionReviewVersions"),
];
/// Each gets a copy of the schema.
const VERSIONS_MAX: usize = 64;

fn take(from: &mut Map<String, Value>, names: &[(&str, &str)]) -> Map<String, Value> {
    names
        .iter()
        .filter_map(|(old, new)| Some(((*new).to_owned(), from.remove(*old)?)))
        .collect()
}

fn items<'a>(
    of: &'a mut Map<String, Value>,
    name: &str,
) -> impl Iterator<Item = &'a mut Map<String, Value>> + use<'a> {
    of.get_mut(name)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
}

pub fn upgrade(json: &mut Value) {
    let versions = json
        .pointer("/spec/versions")
        .and_then(Value::as_array)
        .map_or(0, Vec::len);
    let Some(version) = json
        .get_mut("apiVersion")
        .filter(|it| *it == "apiextensions.k8s.io/v1beta1" && versions <= VERSIONS_MAX)
    else {
        return;
    };
    *version = "apiextensions.k8s.io/v1".into();
    if let Some(conversion) = fields_at(json, "/spec/conversion") {
        let webhook = take(conversion, &WEBHOOK);
        conversion.extend((!webhook.is_empty()).then(|| ("webhook".to_owned(), webhook.into())));
    }
    let Some(spec) = fields_at(json, "/spec") else {
        return;
    };
    spec.retain(|name, value| {
        name != "version" && (name != "preserveUnknownFields" || *value == true)
    });
    let shared = take(spec, &SHARED);
    for version in items(spec, "versions") {
        version.extend(shared.clone());
        for column in items(version, "additionalPrinterColumns") {
            let path = take(column, &[("JSONPath", "jsonPath")]);
            column.extend(path);
        }
    }
}
