//! The gateway's splitter for JSON objects. The first two bytes of the input are the size of the pieces
//! and the limit for an object. The rest is the body of a request.

use mainstay_api::fuzzing::split_json;
use serde_json::{Deserializer, Value};

pub fn run(input: &[u8]) -> bool {
    let [piece, limit, text @ ..] = input else {
        return false;
    };
    let limit = usize::from(*limit) + 1;
    let (objects, error) = split_json(text, usize::MAX, limit);
    let in_pieces = split_json(text, usize::from(*piece) + 1, limit);
    assert_eq!((&in_pieces.0, &in_pieces.1), (&objects, &error));
    for (object, _) in &objects {
        assert!(object.len() <= limit, "an object is above the limit");
    }
    // As long as the text has valid objects, the splitter finds the same ones as serde_json.
    let mut values = Deserializer::from_slice(text).into_iter::<Value>();
    let (mut found, mut start) = (objects.iter(), 0);
    while let Some(value) = values.next() {
        let expected = text[start..values.byte_offset()].trim_ascii_start();
        start = values.byte_offset();
        let value = match value {
            Ok(value) if value.is_object() && expected.len() <= limit => value,
            _ => return false,
        };
        let (object, elements) = found.next().expect("a valid object was refused");
        assert_eq!(&object[..], expected);
        // The gateway reserves memory for this number of elements.
        assert!(count(&value) <= elements + 1);
    }
    assert_eq!((found.next(), error), (None, None));
    true
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count).sum(),
        Value::Object(fields) => fields.values().map(count).sum(),
        _ => 0,
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        r#"{"key":"YQ==","limit":7,"keys_only":true}"#,
        r#"{"success":[{"request_put":{"key":"YQ=="}},{}],"failure":[]}"#,
        " {\"create_request\":{}}\r\n\t{\"a\":\"}\\\"{\\\\\"}{} ",
    ];
    texts
        .map(|text| [&[2, 80], text.as_bytes()].concat())
        .into()
}
