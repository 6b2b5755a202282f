//! Adds the old spellings to the schema of a CRD, and makes its validation rules accept them.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{Form, Spelling, spellings_of};
use crate::definition::{RULES, add_rule, allow_only, visit};
use crate::name_schema::NAME_PATTERN;

/// Parts of validation rules that read a new field, and their replacements, which also read the old field.
const RULE_PARTS: &[(&str, &str)] = &[
    (
        "self.spec.storage.storageClassName : ''",
        "self.spec.storage.storageClassName : has(self.spec.storage.class) ? self.spec.storage.class : ''",
    ),
    (
        "oldSelf.spec.storage.storageClassName : ''",
        "oldSelf.spec.storage.storageClassName : has(oldSelf.spec.storage.class) ? oldSelf.spec.storage.class : ''",
    ),
    (
        "self.password.secret.name",
        "(has(self.password.secret) ? self.password.secret.name : self.password.secretName)",
    ),
    (
        "!self.prune",
        "!(self.prune || has(self.unlisted) && self.unlisted == 'Delete')",
    ),
];

/// Rules for a whole resource that are younger than the oldest release: a part of the rule, and an expression that is
/// true if an update does not change what the rule reads.
const YOUNGER_RULES: &[(&str, &str)] = &[
    ("self.metadata.name.size()", "true"),
    (
        "self.spec.tls.secrets",
        "oldSelf.value().spec.tls == self.spec.tls",
    ),
];

/// `schema` is the schema of a whole resource of this kind.
pub(crate) fn extend(kind: &str, schema: &mut Value) -> Result<()> {
    visit(schema, &mut |node| {
        for (part, replacement) in RULE_PARTS {
            replace_in_rules(node, part, replacement);
        }
    });
    tolerate_stored_violations(schema);
    let phases = schema.pointer_mut("/properties/status/properties/phase/enum");
    if let Some(Value::Array(phases)) = phases.filter(|_| kind == "MainstayBackup") {
        phases.push("Verifying".into());
    }
    let spec = schema.pointer_mut("/properties/spec").context("no spec")?;
    for row in spellings_of(kind) {
        let added = add(spec, row);
        added.with_context(|| format!("{kind} has no field {} in spec{}", row.new, row.parent))?;
    }
    Ok(())
}

fn add(spec: &mut Value, row: &Spelling) -> Option<()> {
    let Spelling { old, new, .. } = *row;
    if old == new {
        let path = format!("{}/{new}", row.parent);
        allow_change(spec, &Vec::from_iter(path.split('/').skip(1)));
    }
    let parent = spec.pointer_mut(&row.parent.replace('/', "/properties/"))?;
    let new_field = parent.get_mut("properties")?.get_mut(new)?;
    if old == new {
        return accept_name(new_field);
    }
    let name = json!({"type": "string", "minLength": 1, "maxLength": 253, "pattern": NAME_PATTERN});
    let (mut field, advice) = match row.form {
        Form::Name => {
            let rule = format!("!has(self.{old}) || !has(self.{new}) || self.{old} == self.{new}");
            add_rule(
                parent,
                &rule,
                &format!("{old} is the old name of {new}: set only {new}"),
            )?;
            (name, format!("`{new}`."))
        }
        Form::Reference => {
            let required = parent.get_mut("required")?.as_array_mut()?;
            required.retain(|field| field != new);
            if required.is_empty() {
                parent.as_object_mut()?.remove("required");
            }
            let rule = format!(
                "has(self.{old}) ? !has(self.{new}) || self.{old} == self.{new}.name : has(self.{new})"
            );
            let message = format!("set {new}.name, and remove {old}, which is its old spelling");
            add_rule(parent, &rule, &message)?;
            (name, format!("`{new}.name`."))
        }
        Form::Switch => (
            json!({"type": "boolean"}),
            format!("`{new}`. If one of the two is `true`, it applies."),
        ),
        Form::Choice { off, on } => (
            json!({"type": "string", "enum": [off, on]}),
            format!("`{new}`. `{on}` means `{new}: true`, whatever `{new}` says."),
        ),
    };
    let description = format!("Deprecated: use {advice}");
    let fields = field.as_object_mut()?;
    fields.insert("description".to_owned(), description.into());
    let properties = parent.get_mut("properties")?.as_object_mut()?;
    properties.insert(old.to_owned(), field);
    Some(())
}

/// Makes the schema of an object accept a plain name too. Such a field has no type, so CEL cannot read it, and the API server
/// does not reject its unknown fields. Patterns and `maxProperties` take over these checks.
fn accept_name(field: &mut Value) -> Option<()> {
    let name = field.pointer_mut("/properties/name")?.as_object_mut()?;
    name.remove(RULES);
    name.insert("pattern".to_owned(), NAME_PATTERN.into());
    let count = field.get("properties")?.as_object()?.len();
    let description = field.get("description")?.as_str()?;
    let description = format!("{description} A plain name instead of the object is deprecated.");
    allow_only(field, &["string", "object"]);
    let additions = json!({
        "description": description, "maxProperties": count, "minLength": 1, "maxLength": 253, "pattern": NAME_PATTERN,
    });
    field
        .as_object_mut()?
        .extend(additions.as_object()?.clone());
    Some(())
}

/// Lets the field at `path` change even if an object around it must not change. Otherwise nobody could switch to the new
/// spelling. The field names credentials, so the resource still means the same file.
fn allow_change(spec: &mut Value, path: &[&str]) {
    for depth in 0..path.len() {
        let (outer, inner) = path.split_at(depth);
        let pointer = String::from_iter(outer.iter().map(|name| format!("/properties/{name}")));
        let at = String::from_iter(outer.iter().map(|name| format!(".{name}")));
        if let Some(equal) = spec
            .pointer(&pointer)
            .map(|node| equal_except(node, &at, inner))
        {
            replace_in_rules(
                spec,
                &format!("self{at} == oldSelf{at}"),
                &format!("({equal})"),
            );
        }
    }
}

/// A CEL expression that compares the old and the new object at `at`, except for its field at `path`.
fn equal_except(node: &Value, at: &str, path: &[&str]) -> String {
    let properties = node.get("properties").and_then(Value::as_object);
    let compare = |(name, field): (&String, &Value)| {
        let at = format!("{at}.{name}");
        let equal = match path {
            [last] if last == name => return None,
            [first, rest @ ..] if first == name => equal_except(field, &at, rest),
            _ => format!("self{at} == oldSelf{at}"),
        };
        Some(format!(
            "(has(self{at}) ? has(oldSelf{at}) && {equal} : !has(oldSelf{at}))"
        ))
    };
    Vec::from_iter(properties.into_iter().flatten().filter_map(compare)).join(" && ")
}

/// A resource that was stored before a rule existed may keep violating this rule. Otherwise the API server would reject all
/// changes of the resource, even the removal of its finalizer. For a rule on a single field, Kubernetes does this by itself.
fn tolerate_stored_violations(node: &mut Value) {
    for rule in rules(node) {
        let text = rule.get("rule").and_then(Value::as_str).unwrap_or_default();
        let younger = YOUNGER_RULES.iter().find(|(part, _)| text.contains(part));
        if let Some((_, unchanged)) = younger.filter(|_| !text.contains("oldSelf")) {
            let tolerant = format!("({text}) || oldSelf.hasValue() && {unchanged}");
            rule.insert("rule".to_owned(), tolerant.into());
            rule.insert("optionalOldSelf".to_owned(), true.into());
        }
    }
}

fn rules(node: &mut Value) -> impl Iterator<Item = &mut serde_json::Map<String, Value>> {
    let rules = node.get_mut(RULES).and_then(Value::as_array_mut);
    rules.into_iter().flatten().filter_map(Value::as_object_mut)
}

fn replace_in_rules(node: &mut Value, part: &str, replacement: &str) {
    for rule in rules(node) {
        if let Some(Value::String(text)) = rule.get_mut("rule") {
            *text = text.replace(part, replacement);
        }
    }
}
