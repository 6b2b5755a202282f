//! How all commands print keys, values, sizes and tables. Text from users cannot control the terminal.

use std::fmt::Write as _;

pub use mainstay_client::kv::{escape as line, is_escaped as is_control};

const HEX_BYTES_MAX: usize = 256 << 10;
const HEX_LINE_BYTES: usize = 16;

/// Whole lines. A value that is not UTF-8 becomes hexadecimal.
pub fn block(value: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(value) {
        let rows = text.strip_suffix('\n').unwrap_or(text).split('\n');
        return String::from_iter(
            rows.map(|row| Vec::from_iter(row.split('\t').map(line)).join("\t") + "\n"),
        );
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

/// A number of bytes, such as `2.0 GiB`.
pub fn size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.iter().find(|(bits, _)| bytes >> bits > 0) {
        Some((bits, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes} B"),
    }
}

/// Where a cell stands in its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// Prints rows in columns. `aligns` describes the first columns, and the others are aligned left. The last cell of a
/// row does not widen its column.
pub fn table(rows: &[Vec<String>], aligns: &[Align]) -> String {
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| Some(row.split_last()?.1.get(column)?.chars().count()))
            .max()
    };
    let widths = Vec::from_iter((0..).map_while(width).chain([0]));
    let join = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).enumerate();
        let cells = cells.map(|(column, (cell, width))| match aligns.get(column) {
            Some(Align::Right) => format!("{cell:>width$}  "),
            Some(Align::Left) | None => format!("{cell:<width$}  "),
        });
        String::from_iter(cells).trim_end().to_owned() + "\n"
    };
    rows.iter().map(join).collect()
}

#[test]
fn control_characters_stay_text() {
    assert_eq!(
        block("a\r\n\tb\u{202e}\n".as_bytes()),
        "a\\r\n\tb\\u{202e}\n"
    );
    assert_eq!(block(b"\xff\x1ba"), format!("{:49}..a\n", "ff 1b 61"));
    assert_eq!(safe_json("\"\u{7f}\u{85}\""), r#""\u007f\u0085""#);
}

#[test]
fn sizes_have_one_decimal_place() {
    let sizes = [0, 1023, 1536, 2 << 30].map(size);
    assert_eq!(sizes, ["0 B", "1023 B", "1.5 KiB", "2.0 GiB"]);
}

#[test]
fn columns_are_as_wide_as_their_longest_cell_in_characters() {
    let rows = [
        &["A", "N", "Z"][..],
        &["äää", "100", "x"],
        &["b", "a long remark"],
    ];
    let rows = rows.map(|row| Vec::from_iter(row.iter().map(|cell| cell.to_string())));
    let expected = "A      N  Z\näää  100  x\nb    a long remark\n";
    assert_eq!(table(&rows, &[Align::Left, Align::Right]), expected);
}
