//! How a version of a key differs from the one before. For a Secret, it shows which fields have changed, but no values.

use std::time::Duration;

use mainstay_cli::yaml;
use similar::TextDiff;

use super::Style;
use crate::kubernetes::{self, Object};

/// After this time, a difference is right, but not the shortest one.
const DIFF_TIME: Duration = Duration::from_secs(1);

/// A stored value, and the text that shows it.
#[derive(Clone)]
pub(super) struct Shown<'a> {
    pub value: &'a [u8],
    pub text: String,
}

pub(super) fn between(style: Style, old: &Shown<'_>, new: &Shown<'_>) -> String {
    let secret =
        |shown: &Shown<'_>| kubernetes::decode(shown.value).filter(Object::is_whole_secret);
    let secrets = match style.show_secrets {
        true => None,
        false => secret(old).and_then(|old| Some((old, secret(new)?))),
    };
    let difference = match secrets {
        Some((mut old, mut new)) => {
            Object::hide_secrets_but_not_changes(&mut old, &mut new);
            lines(&yaml::write(&old.json), &yaml::write(&new.json))
        }
        None => lines(&old.text, &new.text),
    };
    match difference.is_empty() && old.value != new.value {
        true => "(the stored bytes have changed, but no field that can be shown)\n".to_owned(),
        false => difference,
    }
}

fn lines(old: &str, new: &str) -> String {
    TextDiff::configure()
        .timeout(DIFF_TIME)
        .diff_lines(old, new)
        .unified_diff()
        .to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn secret(data: &Value, other: &str) -> String {
        let metadata = json!({"annotations": {"copy": other}});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data, "stringData": {"token": other}})
            .to_string()
    }

    fn changed_lines(style: Style, old: &str, new: &str) -> Vec<String> {
        let [old, new] = [old, new].map(|value| Shown {
            value: value.as_bytes(),
            text: style.text(b"key", value.as_bytes(), None),
        });
        let difference = between(style, &old, &new);
        let changed = difference.lines().filter(|it| !it.starts_with([' ', '@']));
        let mut changed = Vec::from_iter(changed.map(|it| it.replace([' ', '"', '\''], "")));
        changed.sort();
        changed
    }

    #[test]
    fn a_secret_shows_its_changed_fields_without_values() {
        let old = secret(
            &json!({"user": "same", "password": "one", "gone": "x"}),
            "a",
        );
        let new = secret(
            &json!({"user": "same", "password": "other", "new": "y"}),
            "b",
        );
        assert_eq!(
            changed_lines(Style::default(), &old, &new),
            [
                "+copy:(hidden,after)",
                "+new:(hidden)",
                "+password:(hidden,after)",
                "+token:(hidden,after)",
                "-copy:(hidden,before)",
                "-gone:(hidden)",
                "-password:(hidden,before)",
                "-token:(hidden,before)",
            ]
        );
        assert!(changed_lines(Style::default(), &old, &old).is_empty());
        let open = Style {
            show_secrets: true,
            ..Style::default()
        };
        assert!(changed_lines(open, &old, &new).contains(&"+password:other".to_owned()));
    }

    #[test]
    fn a_change_of_an_encrypted_object_is_named() {
        let changed = changed_lines(Style::default(), "k8s:enc:a", "k8s:enc:b");
        assert!(changed.concat().contains("changed"), "{changed:?}");
    }
}
