use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use prost_reflect::{DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, Value as Field};
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Map, Value, json};

/// Encodes a message as JSON. Names and values have several valid forms. A server must accept
/// all forms, so the function chooses one at random each time.
pub fn write(rng: &mut StdRng, message: &DynamicMessage) -> Value {
    let mut fields = Map::new();
    for (field, value) in message.fields() {
        let name = if rng.random_bool(0.5) {
            field.name()
        } else {
            field.json_name()
        };
        fields.insert(name.to_owned(), encode(rng, &field, value));
    }
    if rng.random_bool(0.05) {
        let unknown = json!({"of": ["a", {"newer": true}], "version": null});
        fields.insert("not_a_field".to_owned(), unknown);
    }
    Value::Object(fields)
}

fn encode(rng: &mut StdRng, field: &FieldDescriptor, value: &Field) -> Value {
    let number = |rng: &mut StdRng, text: String| match rng.random_bool(0.5) {
        // Large numbers do not fit into a double, so clients send them as strings.
        true if text.len() < 15 => text
            .parse::<i64>()
            .map_or(json!(text), |number| json!(number)),
        _ => json!(text),
    };
    match value {
        Field::Bool(value) => json!(value),
        Field::I32(value) => number(rng, value.to_string()),
        Field::I64(value) => number(rng, value.to_string()),
        Field::U32(value) => number(rng, value.to_string()),
        Field::U64(value) => number(rng, value.to_string()),
        Field::String(value) => json!(value),
        Field::Bytes(value) => {
            let engines = [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD];
            json!(engines[rng.random_range(0..4)].encode(value))
        }
        Field::EnumNumber(value) => match field.kind() {
            Kind::Enum(descriptor) => name_or_number(rng, &descriptor, *value),
            _ => json!(value),
        },
        Field::Message(value) => write(rng, value),
        Field::List(items) => items.iter().map(|item| encode(rng, field, item)).collect(),
        // The API has no floats and no maps.
        _ => Value::Null,
    }
}

fn name_or_number(rng: &mut StdRng, descriptor: &EnumDescriptor, value: i32) -> Value {
    match descriptor.get_value(value) {
        Some(known) if rng.random_bool(0.5) => json!(known.name()),
        _ => json!(value),
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::RangeRequest;
    use rand::SeedableRng;

    use super::*;
    use crate::support::reflect::reflect;

    #[test]
    fn every_form_is_generated() {
        let range = RangeRequest {
            key: vec![0xfb, 0xff].into(),
            range_end: "b".into(),
            limit: 7,
            sort_order: 2,
            ..Default::default()
        };
        let range = reflect("RangeRequest", &range);
        let mut rng = StdRng::seed_from_u64(1);
        let texts: Vec<String> = (0..200)
            .map(|_| write(&mut rng, &range).to_string())
            .collect();
        for form in [
            "\"range_end\"",
            "\"rangeEnd\"",
            "\"+/8=\"",
            "\"-_8\"",
            ":7",
            ":\"7\"",
            "DESCEND",
            "\"sortOrder\":2",
            "not_a_field",
        ] {
            assert!(texts.iter().any(|text| text.contains(form)), "{form}");
        }
    }
}
