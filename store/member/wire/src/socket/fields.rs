//! Reads HPACK header fields (RFC 7541, section 6).

use std::ops::Range;

use httlib_huffman::{DecoderSpeed, decode};

/// Indices in the static table: of `:authority`, of the last pseudo header, and of the last entry.
const AUTHORITY_INDEX: usize = 1;
const LAST_PSEUDO_INDEX: usize = 14;
const LAST_STATIC_INDEX: usize = 61;

const AUTHORITY_NAME: &[u8] = b":authority";

/// A text in the header block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HpackString {
    pub range: Range<usize>,
    pub is_huffman: bool,
}

impl HpackString {
    /// Returns the decoded text, or `None` if it is not encoded correctly.
    pub fn read(&self, block: &[u8]) -> Option<Vec<u8>> {
        let bytes = block.get(self.range.clone())?;
        if !self.is_huffman {
            return Some(bytes.to_vec());
        }
        let mut text = Vec::with_capacity(2 * bytes.len());
        decode(bytes, &mut text, DecoderSpeed::FourBits).ok()?;
        Some(text)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// The index of the name in the static or dynamic table of HPACK.
    Index(usize),
    HpackString(HpackString),
}

/// One item of a header block: a header field, or a change of the size of the dynamic table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    /// The index of name and value in the static or dynamic table of HPACK.
    Indexed(usize),
    Literal {
        name: Name,
        value: HpackString,
        /// Whether name and value are added to the dynamic table of this connection.
        added_to_table: bool,
    },
    /// Changes the size of the dynamic table.
    Resize,
}

impl Field {
    pub fn is_authority(&self, block: &[u8]) -> bool {
        match self {
            Field::Resize => false,
            Field::Indexed(index)
            | Field::Literal {
                name: Name::Index(index),
                ..
            } => *index == AUTHORITY_INDEX,
            Field::Literal {
                name: Name::HpackString(name),
                ..
            } => name.read(block).is_some_and(|name| name == AUTHORITY_NAME),
        }
    }

    /// Whether this field can be a pseudo header. Pseudo headers come before all others.
    pub fn may_be_pseudo(&self, block: &[u8]) -> bool {
        match self {
            Field::Resize => true,
            Field::Indexed(index)
            | Field::Literal {
                name: Name::Index(index),
                ..
            } => *index <= LAST_PSEUDO_INDEX || *index > LAST_STATIC_INDEX,
            Field::Literal {
                name: Name::HpackString(name),
                ..
            } => name.read(block).is_some_and(|name| name.starts_with(b":")),
        }
    }
}

/// Counts the fields up to the first invalid one.
pub fn count(block: &[u8]) -> usize {
    std::iter::successors(Some(0), |at| read(block, *at).map(|(_, next)| next)).count() - 1
}

/// Reads the field at position `at`. Also returns the position of the next field.
pub fn read(block: &[u8], at: usize) -> Option<(Field, usize)> {
    let first = *block.get(at)?;
    if first & 0x80 != 0 {
        let (index, next) = number(block, at, 7)?;
        return Some((Field::Indexed(index), next));
    }
    if first & 0xe0 == 0x20 {
        let (_, next) = number(block, at, 5)?;
        return Some((Field::Resize, next));
    }
    let added_to_table = first & 0x40 != 0;
    let (index, next) = number(block, at, if added_to_table { 6 } else { 4 })?;
    let (name, next) = match index {
        0 => {
            let (name, next) = text(block, next)?;
            (Name::HpackString(name), next)
        }
        _ => (Name::Index(index), next),
    };
    let (value, next) = text(block, next)?;
    Some((
        Field::Literal {
            name,
            value,
            added_to_table,
        },
        next,
    ))
}

fn text(block: &[u8], at: usize) -> Option<(HpackString, usize)> {
    let is_huffman = block.get(at)? & 0x80 != 0;
    let (length, start) = number(block, at, 7)?;
    let end = start
        .checked_add(length)
        .filter(|end| *end <= block.len())?;
    let range = start..end;
    Some((HpackString { range, is_huffman }, end))
}

/// Reads an integer that starts in the lowest bits of a byte (section 5.1).
fn number(block: &[u8], at: usize, bits: u32) -> Option<(usize, usize)> {
    let max = (1_usize << bits) - 1;
    let mut value = usize::from(*block.get(at)?) & max;
    let mut next = at + 1;
    if value < max {
        return Some((value, next));
    }
    // Three more bytes are enough for any length that fits into the largest frame.
    for shift in [0, 7, 14] {
        let byte = usize::from(*block.get(next)?);
        next += 1;
        value += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some((value, next));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_one_by_one() {
        // RFC 7541, C.4.1: GET http / www.example.com, with Huffman codes.
        let block = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        let (mut at, mut fields) = (0, Vec::new());
        while let Some((field, next)) = read(block, at) {
            fields.push(field);
            at = next;
        }
        assert_eq!(at, block.len());
        let indexed = [2, 6, 4].map(Field::Indexed);
        assert_eq!(fields[..3], indexed);
        let Field::Literal {
            name,
            value,
            added_to_table,
        } = &fields[3]
        else {
            panic!("{fields:?}");
        };
        assert_eq!((name, *added_to_table), (&Name::Index(1), true));
        assert_eq!(value.read(block).unwrap(), b"www.example.com");
    }

    #[test]
    fn numbers_may_take_several_bytes() {
        // RFC 7541, C.1.2: 1337 with a prefix of five bits.
        assert_eq!(number(&[0x1f, 0x9a, 0x0a], 0, 5), Some((1337, 3)));
        assert_eq!(number(&[0x1f, 0x9a], 0, 5), None);
        assert_eq!(number(&[0x7f, 0xff, 0xff, 0xff, 0x01], 0, 7), None);
        assert_eq!(read(b"\x41\x05abc", 0), None);
    }
}
