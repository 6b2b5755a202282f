//! Writes YAML that versions 1.1 and 1.2 read alike, and that cannot control a terminal.

use serde_json::Value;

const MARK: char = '\0';
const ESCAPED_MARK: &str = r"\0";

pub fn write(value: &Value) -> String {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    let yaml = serde_saphyr::to_string_with_options(&marked(value), options)
        .unwrap_or_else(|error| format!("# cannot print the value: {error}\n"));
    let mut escaped = String::with_capacity(yaml.len());
    for character in yaml.chars() {
        if changes_direction(character) {
            escaped.truncate(escaped.len() - ESCAPED_MARK.len());
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

fn changes_direction(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The library does not escape the characters that change the direction of writing. With [`MARK`] before each of them, it
/// puts the text in double quotes, where [`write()`] can escape them.
fn marked(value: &Value) -> Value {
    let mark = |text: &str| -> String {
        let pairs = text
            .chars()
            .map(|it| [changes_direction(it).then_some(MARK), Some(it)]);
        pairs.flatten().flatten().collect()
    };
    match value {
        Value::String(text) => mark(text).into(),
        Value::Array(items) => items.iter().map(marked).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, it)| (mark(key), marked(it)))
            .collect(),
        other => other.clone(),
    }
}

#[test]
fn a_text_never_becomes_another_type() {
    let value = serde_json::json!({"a": ["No", "1_000", "1:30", "1.0", "null", {"on": "x\ny\n"}], "b": {"c": []}});
    let expected = "a:\n- \"No\"\n- \"1_000\"\n- \"1:30\"\n- \"1.0\"\n- \"null\"\n- \"on\": |\n    x\n    y\nb:\n  c: []\n";
    assert_eq!(write(&value), expected);
}

#[test]
fn every_text_is_read_back_and_cannot_control_a_terminal() {
    let long = "word ".repeat(300) + "end";
    let texts = [
        "",
        "a: b",
        " x\n",
        "\n",
        "x\n\n",
        "\tx\n y",
        "\u{202e}a\n\u{61c}",
        "\\0\0\u{2066}",
        "\x1b\r\u{9b}\u{2028}",
        &long,
    ];
    for text in texts {
        let value = serde_json::json!([text, {text: text, "list": [{"a": text, "b": [text]}]}]);
        let yaml = write(&value);
        assert_eq!(serde_saphyr::from_str::<Value>(&yaml).expect(&yaml), value);
        let is_harmless = |it| matches!(it, '\n' | '\t') || !crate::text::is_control(it);
        assert!(yaml.chars().all(is_harmless), "{yaml:?}");
    }
    assert_eq!(write(&long.as_str().into()), long + "\n");
}
