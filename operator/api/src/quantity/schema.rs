//! What the CRDs accept as a quantity.

use serde_json::Value;

use crate::definition::{add_rule, allow_only, visit};

/// The quantities that Kubernetes can parse, without the negative ones.
const PATTERN: &str = r"^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$";

/// Sizes in a spec, and their smallest values. A smaller value has almost certainly lost its unit.
const SIZES: [(&str, &str); 3] = [
    ("storage/properties/size", "1Mi"),
    ("storage/properties/maxSize", "1Mi"),
    ("quota", "64Ki"),
];

/// `schema` is the schema of a whole resource.
pub(crate) fn extend(schema: &mut Value) {
    visit(schema, &mut |node| {
        for name in ["requests", "limits"] {
            let path = format!("/properties/{name}/additionalProperties");
            node.pointer_mut(&path).map(accept_fractions);
        }
    });
    for (path, min) in SIZES {
        if let Some(size) = schema.pointer_mut(&format!("/properties/spec/properties/{path}")) {
            let rule =
                format!("!isQuantity(self) || quantity(self).compareTo(quantity('{min}')) >= 0");
            let message = format!(
                "must be at least {min}. A number without a unit means bytes: write 10Gi for ten gibibytes"
            );
            add_rule(size, &rule, &message);
        }
    }
}

/// A pod accepts `cpu: 0.5`, but the usual schema of a quantity allows only integers and strings.
fn accept_fractions(amount: &mut Value) -> Option<()> {
    allow_only(amount, &["string", "number"]);
    let amount = amount.as_object_mut()?;
    let description = "A quantity, such as `0.5`, `500m` or `2Gi`.";
    amount.insert("description".to_owned(), description.into());
    amount.insert("pattern".to_owned(), PATTERN.into());
    amount.insert("minimum".to_owned(), 0.into());
    Some(())
}
