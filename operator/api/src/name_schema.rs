//! The schema of fields that name a Kubernetes object, such as a Secret, and the rule for the names of our resources.
//!
//! The operator puts these names into the URLs of its requests. Without the rule in this schema, the name
//! `../../other/secrets/ca` would lead to a Secret in another namespace.

use std::borrow::Cow;

use kube::core::Rule;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// Accepts DNS subdomains (RFC 1123). Kubernetes requires this form for the names of all kinds that our resources refer to.
pub(crate) const NAME_PATTERN: &str =
    "^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
const MESSAGE: &str = "must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit";

/// The schema for a `String` field that names an object.
/// Usage: `#[schemars(with = "NameSchema")]`, or `Option<NameSchema>` for an optional field.
pub struct NameSchema;

impl JsonSchema for NameSchema {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "NameSchema".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "minLength": 1,
            "maxLength": 253,
            "x-kubernetes-validations": [{ "rule": format!("self.matches('{NAME_PATTERN}')"), "message": MESSAGE }],
        })
    }
}

/// The maximum length of a name that is also the value of a label.
pub(crate) const LABEL_MAX: u32 = 63;
/// The maximum length of other resource names. The operator uses a resource's name as a part of the longer names of files
/// and events. The role names in the spec of a `MainstayUser` have the same limit.
pub(crate) const NAME_MAX: u32 = 128;

/// Limits the length of a resource's name. Kubernetes allows 253 characters, which is too long for labels, and for the
/// names of files and objects that are built from the resource's name.
pub(crate) fn name_length(max: u32) -> Rule {
    let message = format!("the name of this resource can have at most {max} characters");
    Rule::new(format!("self.metadata.name.size() <= {max}")).message(message.as_str())
}
