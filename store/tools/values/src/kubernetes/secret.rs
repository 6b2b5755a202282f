//! Decides which values are Secrets, and hides their content.

use serde_json::{Map, Value};

use super::{Object, decode, fields_at};

/// kubectl and other tools keep a copy of the whole Secret in an annotation.
const SECRET_PARTS: [&str; 3] = ["/data", "/stringData", "/metadata/annotations"];

/// The key of a Secret is `PREFIX/secrets/NAMESPACE/NAME`, and an API server can have any prefix.
pub(crate) fn is_secret(key: &[u8], object: Option<&Object>) -> bool {
    key.starts_with(b"/registry/secrets/")
        || key.rsplit(|byte| *byte == b'/').nth(2) == Some(b"secrets")
        || object.is_some_and(|object| object.text("/kind") == "Secret")
}

/// Like [`decode`], without the content of a Secret.
pub(crate) fn decode_hidden(key: &[u8], value: &[u8]) -> Option<Object> {
    let decoded = decode(value);
    if !is_secret(key, decoded.as_ref()) {
        return decoded;
    }
    let mut object = decoded.unwrap_or_default();
    if object.is_whole_secret() {
        object.hide_secret();
    } else if object.json != Value::Object(Map::new()) {
        // Damage can move the content into any field.
        object.json = Map::new().into();
        let problem = "it may be a Secret, so only --show-secrets shows it";
        object.problems.insert(problem.to_owned());
    }
    Some(object)
}

impl Object {
    /// Whether it is a Secret whose content is only in [`SECRET_PARTS`].
    pub(crate) fn is_whole_secret(&self) -> bool {
        let is_expected = |(name, value): (&String, &Value)| match name.as_str() {
            "data" | "stringData" | "metadata" => value.is_object() || value.is_null(),
            "apiVersion" | "kind" | "type" | "immutable" => true,
            // A custom resource of this kind has its own fields.
            _ => self.text("/apiVersion") != "v1",
        };
        let mut fields = self.json.as_object().into_iter().flatten();
        self.text("/kind") == "Secret" && self.problems.is_empty() && fields.all(is_expected)
    }

    /// Hides the values in two versions of a Secret. A field that has changed gets two different texts.
    pub(crate) fn hide_secrets_but_not_changes(old: &mut Object, new: &mut Object) {
        let (plain_old, plain_new) = (old.json.clone(), new.json.clone());
        for (object, text) in [(old, "(hidden, before)"), (new, "(hidden, after)")] {
            object.hide_secret();
            for part in SECRET_PARTS {
                for (name, value) in fields_at(&mut object.json, part).into_iter().flatten() {
                    let [before, after] =
                        [&plain_old, &plain_new].map(|it| it.pointer(part)?.get(name));
                    if before
                        .zip(after)
                        .is_some_and(|(before, after)| before != after)
                    {
                        *value = text.into();
                    }
                }
            }
        }
    }

    fn hide_secret(&mut self) {
        for part in SECRET_PARTS {
            for (_, value) in fields_at(&mut self.json, part).into_iter().flatten() {
                *value = "(hidden)".into();
            }
        }
    }
}
