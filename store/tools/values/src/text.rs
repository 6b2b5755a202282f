//! Text of users that cannot control a terminal, and tables.

use std::fmt::Write as _;

const HEX_BYTES_MAX: usize = 256 << 10;
const HEX_LINE_BYTES: usize = 16;

/// Also the characters that break a line, or turn the direction of writing.
pub(crate) fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn escape(bytes: &[u8], kept: &[char]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_control(character) && !kept.contains(&character) {
                true => text.extend(character.escape_default()),
                false => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

pub fn line(bytes: impl AsRef<[u8]>) -> String {
    escape(bytes.as_ref(), &[])
}

/// Whole lines. A value that is not UTF-8 becomes hexadecimal.
pub fn block(value: &[u8]) -> String {
    if str::from_utf8(value).is_ok() {
        return escape(value.strip_suffix(b"\n").unwrap_or(value), &['\n', '\t']) + "\n";
    }
    let mut text = String::new();
    for bytes in value
        .chunks(HEX_LINE_BYTES)
        .take(HEX_BYTES_MAX / HEX_LINE_BYTES)
    {
        let digits = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x} ")));
        let letters = bytes.iter().map(|byte| {
            if byte.is_ascii_graphic() {
                char::from(*byte)
            } else {
                '.'
            }
        });
        text += &format!("{digits:49}{}\n", String::from_iter(letters));
    }
    if value.len() > HEX_BYTES_MAX {
        text += &format!("… {} bytes in all\n", value.len());
    }
    text
}

/// Escapes what an encoder of JSON leaves as it is.
pub fn safe_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if character != '\n' && is_control(character) {
            let _infallible = write!(text, "\\u{:04x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text
}

/// The last cell of a row does not widen its column.
pub fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| Some(row.split_last()?.1.get(column)?.chars().count()))
            .max()
    };
    let widths = Vec::from_iter((0..).map_while(width).chain([0]));
    let join = |row: &Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}  "));
        String::from_iter(cells).trim_end().to_owned() + "\n"
    };
    rows.iter().map(join).collect()
}

#[test]
fn control_characters_stay_text() {
    assert_eq!(
        line(b"a\x1b[2J\n\xff\xc2\x9b\xc3\xa4"),
        r"a\u{1b}[2J\n\xff\u{9b}ä"
    );
    assert_eq!(
        block("a\r\n\tb\u{202e}\n".as_bytes()),
        "a\\r\n\tb\\u{202e}\n"
    );
    assert_eq!(block(b"\xff\x1ba"), format!("{:49}..a\n", "ff 1b 61"));
    assert_eq!(safe_json("\"\u{7f}\u{85}\""), r#""\u007f\u0085""#);
}
