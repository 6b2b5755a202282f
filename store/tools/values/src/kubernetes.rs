//! Decodes what a Kubernetes API server stores: protobuf for its own kinds, and JSON or CBOR for the others.

mod compression;
mod definition;
pub(crate) mod manifest;
mod protobuf;
mod schema;
pub(crate) mod secret;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use ciborium::Value as Cbor;
use serde_json::{Map, Value};

const PROTOBUF: &[u8] = b"k8s\0";
pub(crate) const ENCRYPTED: &[u8] = b"k8s:enc:";
const CBOR: &[u8] = b"\xd9\xd9\xf7";
const BYTES_MAX: usize = 16 << 20;
const LEVELS_MAX: usize = 100;

#[derive(Debug, Default)]
pub struct Object {
    pub json: Value,
    /// Why `json` is not the whole object. They contain none of its values.
    pub problems: BTreeSet<String>,
}

/// `None` if the value is no object of Kubernetes.
pub fn decode(value: &[u8]) -> Option<Object> {
    if !value.starts_with(compression::PREFIX) {
        return decode_plain(value);
    }
    let object = compression::unpack(value)
        .and_then(|plain| decode_plain(&plain).context("it contains no object"));
    Some(object.unwrap_or_else(|error| unreadable(format!("it cannot be decompressed: {error}"))))
}

fn unreadable(problem: String) -> Object {
    Object {
        json: Map::new().into(),
        problems: [problem].into(),
    }
}

fn decode_plain(value: &[u8]) -> Option<Object> {
    let mut object = if value.starts_with(ENCRYPTED) {
        unreadable("the API server has encrypted it".to_owned())
    } else if value.len() > BYTES_MAX
        && [PROTOBUF, CBOR]
            .iter()
            .any(|start| value.starts_with(start))
    {
        unreadable("it has more than 16 MiB".to_owned())
    } else if let Some(envelope) = value.strip_prefix(PROTOBUF) {
        protobuf::decode(envelope)
    } else {
        match document(value) {
            Ok(json) if json["apiVersion"].is_string() && json["kind"].is_string() => Object {
                json,
                ..Object::default()
            },
            Err(error)
                if [CBOR, b"{\"apiVersion\":", b"{\"kind\":"]
                    .iter()
                    .any(|start| value.starts_with(start)) =>
            {
                unreadable(format!("it is damaged: {error:#}"))
            }
            _ => return None,
        }
    };
    definition::upgrade(&mut object.json);
    Some(object)
}

fn document(bytes: &[u8]) -> Result<Value> {
    match bytes.strip_prefix(CBOR) {
        Some(cbor) => of_cbor(
            ciborium::de::from_reader_with_recursion_limit(cbor, LEVELS_MAX)
                .ok()
                .context("invalid CBOR")?,
        ),
        None => Ok(serde_json::from_slice(bytes)?),
    }
}

fn of_cbor(value: Cbor) -> Result<Value> {
    /// Marks the bytes that JSON has as base64. Kubernetes writes texts as bytes too.
    const BINARY: u64 = 22;
    Ok(match value {
        Cbor::Null => Value::Null,
        Cbor::Bool(flag) => flag.into(),
        Cbor::Integer(number) => i64::try_from(number)?.into(),
        Cbor::Float(number) => number.into(),
        Cbor::Text(text) => text.into(),
        Cbor::Bytes(bytes) => String::from_utf8(bytes)?.into(),
        Cbor::Tag(BINARY, inner) => base64(inner.as_bytes().context("a tag without bytes")?),
        Cbor::Tag(_, inner) => of_cbor(*inner)?,
        Cbor::Array(items) => items
            .into_iter()
            .map(of_cbor)
            .collect::<Result<Vec<_>>>()?
            .into(),
        Cbor::Map(pairs) => {
            let pair = |(key, value)| {
                Ok((
                    of_cbor(key)?
                        .as_str()
                        .context("a key is no text")?
                        .to_owned(),
                    of_cbor(value)?,
                ))
            };
            pairs
                .into_iter()
                .map(pair)
                .collect::<Result<Map<_, _>>>()?
                .into()
        }
        _ => bail!("an unknown type of CBOR"),
    })
}

pub(crate) fn base64(bytes: &[u8]) -> Value {
    base64::Engine::encode(&base64::prelude::BASE64_STANDARD, bytes).into()
}

fn fields_at<'a>(json: &'a mut Value, pointer: &str) -> Option<&'a mut Map<String, Value>> {
    json.pointer_mut(pointer)?.as_object_mut()
}

impl Object {
    /// Empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.json
            .pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    /// With its group and version, such as `apps/v1/Deployment`.
    pub(crate) fn kind(&self) -> String {
        format!("{}/{}", self.text("/apiVersion"), self.text("/kind"))
    }

    /// The API server does not store it.
    pub(crate) fn set_version(&mut self, revision: i64) {
        if let Some(metadata) = fields_at(&mut self.json, "/metadata") {
            metadata.insert("resourceVersion".to_owned(), revision.to_string().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, bytes.len() as u8], bytes].concat()
    }

    fn stored(version: &str, kind: &str, fields: &[u8]) -> Object {
        let head = [field(1, version.as_bytes()), field(2, kind.as_bytes())].concat();
        let body = [&field(1, &field(1, b"web")), fields].concat();
        decode(&[PROTOBUF, &field(1, &head), &field(2, &body)].concat()).unwrap()
    }

    #[test]
    fn a_zero_stays_only_where_it_has_a_meaning() {
        let object = stored("apps/v1", "Deployment", &field(2, b"\x08\0\x28\0"));
        assert_eq!(
            object.json["spec"],
            json!({"replicas": 0, "selector": null})
        );
        assert!(object.problems.is_empty());
    }

    #[test]
    fn what_cannot_be_read_is_a_problem_and_the_rest_is_shown() {
        for (kind, fields, problem) in [
            ("Later", &b""[..], "kind"),
            ("Secret", b"\x78\0", "field 15"),
            ("Secret", b"\x12\x7f", "damaged"),
        ] {
            let object = stored("v1", kind, fields);
            assert_eq!(object.text("/metadata/name"), "web");
            assert!(
                object.problems.iter().any(|it| it.contains(problem)),
                "{object:?}"
            );
        }
        assert_eq!(decode(b"k8s:enc:aescbc:v1:").unwrap().problems.len(), 1);
        assert!(decode(b"{\"a\": 1}").is_none());
    }

    #[test]
    fn cbor_has_texts_as_bytes() {
        let object =
            decode(b"\xd9\xd9\xf7\xa3\x4aapiVersion\x41v\x44kind\x41K\x41b\xd6\x41\xff").unwrap();
        assert_eq!(
            object.json,
            json!({"apiVersion": "v", "kind": "K", "b": "/w=="})
        );
    }
}
