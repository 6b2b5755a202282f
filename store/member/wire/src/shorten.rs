//! Shortens a text that a client has sent, before an error quotes it.

use std::borrow::Cow;

use crate::limits::QUOTED_BYTES;

/// Returns a short text unchanged. For a longer text, returns its first [`QUOTED_BYTES`] bytes,
/// followed by its full length.
pub fn shorten(text: &str) -> Cow<'_, str> {
    if text.len() <= QUOTED_BYTES {
        return Cow::Borrowed(text);
    }
    let start = text.get(..text.floor_char_boundary(QUOTED_BYTES));
    format!("{}… ({} bytes)", start.unwrap_or_default(), text.len()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut_between_characters() {
        let fits = "é".repeat(QUOTED_BYTES / 2);
        assert_eq!(shorten(&fits), fits);
        let long = format!("x{fits}");
        let cut = shorten(&long);
        assert!(cut.ends_with("é… (1025 bytes)"), "{cut}");
        assert!(cut.len() < QUOTED_BYTES + 30);
    }
}
