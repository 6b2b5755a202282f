//! How all commands print keys, sizes and tables. Text from users cannot control the terminal.

/// Also the characters that break a line, or turn the direction of writing.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Escapes control characters except those in `kept`, and bytes that are not UTF-8.
pub fn escape(bytes: &[u8], kept: &[char]) -> String {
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

/// A key or a name as one line of text.
pub fn line(bytes: impl AsRef<[u8]>) -> String {
    escape(bytes.as_ref(), &[])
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_stay_text() {
        assert_eq!(
            line(b"a\x1b[2J\n\xff\xc2\x9b\xc3\xa4"),
            r"a\u{1b}[2J\n\xff\u{9b}ä"
        );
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
}
