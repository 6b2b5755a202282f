//! Keys as text that cannot control a terminal.

/// Whether [`escape`] replaces this character: it is a control character, breaks a line, or turns the direction of writing.
pub fn is_escaped(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// A key or a name as one line of text. Control characters and bytes that are not UTF-8 are escaped.
pub fn escape(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::with_capacity(bytes.as_ref().len());
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_escaped(character) {
                true => text.extend(character.escape_default()),
                false => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[test]
fn control_characters_stay_text() {
    assert_eq!(
        escape(b"a\x1b[2J\n\xff\xc2\x9b\xc3\xa4"),
        r"a\u{1b}[2J\n\xff\u{9b}ä"
    );
}
