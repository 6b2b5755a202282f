//! Turns the protobuf of Kubernetes into its JSON. Unlike `prost-reflect`, it keeps what it has read before a damaged field.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::Timestamp;
use mainstay_proto::fields::{Malformed, Wire, fields};

use serde_json::{Map, Value, json};

use super::schema::{Empty, Field, SCHEMA, Shape};
use super::{LEVELS_MAX, Object, base64, document};

#[derive(Default)]
struct Decoder {
    problems: BTreeSet<String>,
    level: usize,
}

pub fn decode(envelope: &[u8]) -> Object {
    let mut decoder = Decoder::default();
    let json = decoder.object(envelope).unwrap_or_else(|error| {
        decoder.problems.insert(format!("it is damaged: {error}"));
        json!({})
    });
    Object {
        json,
        problems: decoder.problems,
    }
}

fn find(message: &[u8], number: u32) -> Result<Option<Wire<'_>>, Malformed> {
    fields(message).try_fold(None, |last, field| {
        field.map(|(found, wire)| if found == number { Some(wire) } else { last })
    })
}

fn bytes_of(wire: Option<Wire<'_>>) -> Result<&[u8]> {
    match wire.unwrap_or(Wire::Bytes(&[])) {
        Wire::Bytes(bytes) => Ok(bytes),
        _ => bail!("a field has the wrong type"),
    }
}

fn number_of(wire: Option<Wire<'_>>) -> Result<i64> {
    match wire.unwrap_or(Wire::Number(0)) {
        Wire::Number(number) => Ok(number.cast_signed()),
        _ => bail!("a field has the wrong type"),
    }
}

fn text_of(wire: Option<Wire<'_>>) -> Result<String> {
    Ok(String::from_utf8_lossy(bytes_of(wire)?).into_owned())
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_zero),
        _ => [json!(null), json!(false), json!(0), json!("")].contains(value),
    }
}

impl Decoder {
    fn object(&mut self, envelope: &[u8]) -> Result<Value> {
        let head = bytes_of(find(envelope, 1)?)?;
        let version = text_of(find(head, 1)?)?;
        let kind = text_of(find(head, 2)?)?;
        let body = bytes_of(find(envelope, 2)?)?;
        ensure!(!body.is_empty(), "it has no content");
        let name = SCHEMA
            .packages
            .get(&*version)
            .map(|package| format!("{package}.{kind}"));
        let mut json = match name.filter(|name| SCHEMA.messages.contains_key(&**name)) {
            Some(name) => self.message(&name, body)?,
            None => {
                self.problems
                    .insert("this release does not know its kind".to_owned());
                json!({"metadata": self.value("meta.v1.ObjectMeta", find(body, 1)?)?})
            }
        };
        let top = json.as_object_mut().context("it is no object")?;
        top.insert("apiVersion".to_owned(), version.into());
        top.insert("kind".to_owned(), kind.into());
        Ok(json)
    }

    fn value(&mut self, kind: &str, wire: Option<Wire<'_>>) -> Result<Value> {
        let inner = |number: u32| anyhow::Ok(find(bytes_of(wire)?, number)?);
        Ok(match kind {
            "bool" => (number_of(wire)? != 0).into(),
            "int32" | "int64" => number_of(wire)?.into(),
            "string" => text_of(wire)?.into(),
            "bytes" => base64(bytes_of(wire)?),
            "meta.v1.Time" | "meta.v1.MicroTime" if bytes_of(wire)?.is_empty() => Value::Null,
            "meta.v1.Time" => Timestamp::from_second(number_of(inner(1)?)?)?
                .to_string()
                .into(),
            "meta.v1.MicroTime" => format!(
                "{:.6}",
                Timestamp::new(number_of(inner(1)?)?, number_of(inner(2)?)?.try_into()?)?
            )
            .into(),
            "api.resource.Quantity" => text_of(inner(1)?)?.into(),
            "util.intstr.IntOrString" if number_of(inner(1)?)? == 0 => number_of(inner(2)?)?.into(),
            "util.intstr.IntOrString" => text_of(inner(3)?)?.into(),
            "meta.v1.FieldsV1" | "runtime.RawExtension" => match bytes_of(inner(1)?)? {
                [] => Value::Null,
                bytes => document(bytes)?,
            },
            _ => self.message(kind, bytes_of(wire)?)?,
        })
    }

    fn message(&mut self, name: &str, bytes: &[u8]) -> Result<Value> {
        ensure!(self.level < LEVELS_MAX, "it has too many levels");
        let known = SCHEMA.messages.get(name).context("an unknown type")?;
        let nullable = known.values().filter(|field| field.empty == Empty::Null);
        let mut json = Map::from_iter(
            nullable.filter_map(|field| Some((field.name?.to_owned(), Value::Null))),
        );
        self.level += 1;
        for found in fields(bytes) {
            let added = found.map_err(Into::into).and_then(|(number, wire)| {
                // Older servers still write the fields that Kubernetes has retired.
                let is_retired = || {
                    matches!(wire, Wire::Number(0) | Wire::Bytes([]))
                        && known.range(number..).next().is_some()
                };
                match known.get(&number) {
                    Some(field) => self.add(field, wire, &mut json)?,
                    None if is_retired() => {}
                    None => self.problems.extend([format!(
                        "this release does not know field {number} of {name}"
                    )]),
                }
                anyhow::Ok(())
            });
            self.problems.extend(
                added
                    .err()
                    .map(|error| format!("its {name} is damaged: {error}")),
            );
        }
        self.level -= 1;
        let is_list = known
            .values()
            .any(|field| field.name.is_none() && field.shape == Shape::List);
        Ok(if is_list {
            json.remove("").unwrap_or_default()
        } else {
            json.into()
        })
    }

    fn add(&mut self, field: &Field, wire: Wire<'_>, json: &mut Map<String, Value>) -> Result<()> {
        let name = field.name.unwrap_or_default();
        match field.shape {
            Shape::One => match self.value(field.kind, Some(wire))? {
                Value::Object(inner) if field.name.is_none() => json.extend(inner),
                value if field.empty == Empty::Omit && is_zero(&value) => {}
                value => json.extend([(name.to_owned(), value)]),
            },
            Shape::List => match (
                self.value(field.kind, Some(wire))?,
                json.entry(name).or_insert(Value::Null),
            ) {
                (item, Value::Array(items)) => items.push(item),
                (item, first) => *first = vec![item].into(),
            },
            Shape::Map => {
                let entry = bytes_of(Some(wire))?;
                let pair = [(
                    text_of(find(entry, 1)?)?,
                    self.value(field.kind, find(entry, 2)?)?,
                )];
                match json.entry(name).or_insert(Value::Null) {
                    Value::Object(pairs) => pairs.extend(pair),
                    first => *first = Value::from_iter(pair),
                }
            }
        }
        Ok(())
    }
}
