//! Shortens long texts for the log, because they may come from clients, peers or files.

use std::fmt::{self, Write};

/// Largest size in bytes of a message or a field in the log. The server's own texts have at most a few hundred bytes.
pub const FIELD_BYTES: usize = 2048;

/// Formatting of a value stops after this many bytes, because formatting delays the thread that calls the log macro. If a
/// shortened value was not longer than this, the log states its exact original length.
const COUNTED_BYTES: usize = 64 * 1024;

/// Returns the first [`FIELD_BYTES`] bytes of a text. If the text is longer, appends a note with its full length.
pub fn text(value: &str) -> String {
    let mut truncated = TruncatedText::default();
    truncated.add(value);
    truncated.finish("")
}

/// Like [`text`], for a value that is formatted with `{:?}`.
pub fn debug(value: &dyn fmt::Debug) -> String {
    let mut truncated = TruncatedText::default();
    let stopped = write!(truncated, "{value:?}").is_err();
    truncated.finish(if stopped { "more than " } else { "" })
}

#[derive(Default)]
struct TruncatedText {
    start: String,
    /// The full length, as far as it was counted.
    bytes: usize,
}

impl TruncatedText {
    fn add(&mut self, part: &str) {
        // If an earlier part did not fit completely, add nothing more.
        if self.bytes == self.start.len() {
            let space = FIELD_BYTES - self.start.len();
            let kept = part.get(..part.floor_char_boundary(space));
            self.start.push_str(kept.unwrap_or_default());
        }
        self.bytes = self.bytes.saturating_add(part.len());
    }

    fn finish(mut self, length_prefix: &str) -> String {
        if self.bytes > self.start.len() {
            self.start += &format!("… ({length_prefix}{} bytes)", self.bytes);
        }
        self.start
    }
}

impl Write for TruncatedText {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        self.add(part);
        match self.bytes > COUNTED_BYTES {
            true => Err(fmt::Error),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_texts_are_not_changed() {
        for short in ["", "é", &"x".repeat(FIELD_BYTES)] {
            assert_eq!(text(short), short);
            assert_eq!(debug(&format_args!("{short}")), short);
        }
    }

    #[test]
    fn long_texts_are_shortened_between_characters_and_show_their_length() {
        let long = format!("x{}", "é".repeat(FIELD_BYTES));
        let log_text = text(&long);
        let start = log_text.strip_suffix("… (4097 bytes)").unwrap();
        assert_eq!(start.len(), FIELD_BYTES - 1);
        // Later parts are left out even if they would fit.
        assert!(!debug(&format_args!("{long}{}", "z")).contains('z'));
    }

    #[test]
    fn formatting_a_huge_value_stops_early() {
        struct Endless;
        impl fmt::Debug for Endless {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                loop {
                    f.write_str("0123456789")?;
                }
            }
        }
        let log_text = debug(&Endless);
        assert!(
            log_text.ends_with("… (more than 65540 bytes)"),
            "{log_text}"
        );
    }
}
