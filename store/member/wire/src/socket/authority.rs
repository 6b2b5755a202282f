//! Accepts every value of the HTTP/2 header `:authority` that grpc-go accepts. This header normally has
//! the host and port of the server, and gRPC does not use it. Some clients send the path of a unix
//! socket, a list of endpoints, or an empty value instead. But the h2 crate resets a stream whose
//! authority is not valid in a URI (<https://github.com/hyperium/h2/pull/487>).
//!
//! We overwrite an invalid authority in place. The new text is as long as the old one, both when
//! encoded and when decoded. So the frame keeps its length and the HPACK tables of both sides keep
//! their sizes. A client sends the authority once per connection and refers to the table afterwards,
//! so most requests need only a check of a few bytes.

use std::ops::Range;

use httlib_huffman::encode;
use http::uri::Authority;

use super::fields::{self, Field, Name};
use super::frame_limits::TooMany;
use super::frames::{FrameHeader, Frames, HEAD_BYTES, Kind};
use crate::limits::{HEADER_FIELDS, HEADER_LIST_BYTES};

/// An empty authority has no text to overwrite. So we overwrite the name of the header with this
/// one, which has the same length and no meaning in a request.
const IGNORED_NAME: &[u8] = b"set-cookie";
/// The index of [`IGNORED_NAME`] in the static table of HPACK.
const IGNORED_NAME_INDEX: u8 = 55;
/// One byte that encodes a complete header: `accept-charset` from the static table, with an empty value.
const IGNORED_HEADER: u8 = 0x80 | 15;

/// We look for the authority in at most this many fields. Only pseudo headers and changes of the table
/// size can come before the authority.
const FIELDS_MAX: usize = 6;

/// Characters that are valid in an authority, by the length of their Huffman code in bits.
const FIVE_BITS: u8 = b'0';
const EIGHT_BITS: u8 = b'X';
const THIRTEEN_BITS: u8 = b'~';

/// Replaces an invalid authority in a HEADERS frame. `bytes` starts with the payload of the frame.
/// Returns false if the headers are incomplete. Fails if there are too many header fields.
pub fn fix_authority(head: FrameHeader, bytes: &mut [u8]) -> Result<bool, TooMany> {
    if !head.ends_headers() {
        return fix_split_headers(head, bytes);
    }
    let Some(payload) = bytes.get(..head.length) else {
        // Do not wait for headers that are too long: the transport refuses them.
        return Ok(head.length > HEADER_LIST_BYTES as usize);
    };
    let part = part(head, payload, 0);
    if let Some(block) = bytes.get_mut(part) {
        fix_block(block)?;
    }
    Ok(true)
}

/// Like `fix_authority`, for headers in several frames. This case is rare, so copying the headers is acceptable.
fn fix_split_headers(head: FrameHeader, bytes: &mut [u8]) -> Result<bool, TooMany> {
    let Some(parts) = parts(head, bytes) else {
        return Ok(false);
    };
    let fragments = parts.iter().filter_map(|part| bytes.get(part.clone()));
    let mut block = fragments.collect::<Vec<_>>().concat();
    if fix_block(&mut block)? {
        let mut fixed_bytes = block.into_iter();
        for part in parts {
            let to = bytes.get_mut(part).unwrap_or_default();
            to.iter_mut()
                .zip(&mut fixed_bytes)
                .for_each(|(to, from)| *to = from);
        }
    }
    Ok(true)
}

/// Returns the range in `bytes` of each frame's part of the headers, or `None` until all frames have
/// arrived. Returns an empty list for headers that the transport refuses anyway.
fn parts(head: FrameHeader, bytes: &[u8]) -> Option<Vec<Range<usize>>> {
    let mut parts = Vec::new();
    let (mut at, mut head) = (0, head);
    loop {
        let end = at + head.length;
        if end > HEADER_LIST_BYTES as usize {
            return Some(Vec::new());
        }
        let payload = bytes.get(at..end)?;
        parts.push(part(head, payload, at));
        if head.ends_headers() {
            return Some(parts);
        }
        let next_head_bytes = bytes.get(end..end + HEAD_BYTES)?;
        match Frames::starting_after(0).next(next_head_bytes) {
            (_, Some(next)) if next.kind == Kind::Continuation => {
                (at, head) = (end + HEAD_BYTES, next);
            }
            _ => return Some(Vec::new()),
        }
    }
}

/// The range of the headers, without padding and priority, for a payload that starts at the offset `at`.
fn part(head: FrameHeader, payload: &[u8], at: usize) -> Range<usize> {
    let (mut start, mut end) = (at, at + payload.len());
    if head.kind == Kind::Headers {
        if head.is_padded() {
            let padding = payload.first().copied().unwrap_or_default();
            start += 1;
            end = end.saturating_sub(usize::from(padding));
        }
        if head.has_priority() {
            start += 5;
        }
    }
    start..end.max(start)
}

/// Replaces an invalid authority. Returns whether there was one.
fn fix_block(block: &mut [u8]) -> Result<bool, TooMany> {
    // Each field has at least one byte.
    if block.len() > HEADER_FIELDS && fields::count(block) > HEADER_FIELDS {
        return Err(TooMany::HeaderFields);
    }
    let mut at = 0;
    for _ in 0..FIELDS_MAX {
        let Some((field, next)) = fields::read(block, at) else {
            return Ok(false);
        };
        if field.is_authority(block) {
            return Ok(replace(block, at, field));
        }
        if !field.may_be_pseudo(block) {
            return Ok(false);
        }
        at = next;
    }
    Ok(false)
}

fn replace(block: &mut [u8], at: usize, field: Field) -> bool {
    let Field::Literal {
        name,
        value,
        added_to_table,
    } = field
    else {
        // The field refers to `:authority` in the static table, whose value is empty.
        return fill(block, at..at + 1, &[IGNORED_HEADER]);
    };
    let Some(text) = value.read(block) else {
        return false;
    };
    if Authority::try_from(text.as_slice()).is_ok() {
        return false;
    }
    if !text.is_empty() {
        let replacement = match value.is_huffman {
            true => huffman_authority(text.len(), value.range.len()),
            false => Some(vec![EIGHT_BITS; text.len()]),
        };
        return replacement.is_some_and(|text| fill(block, value.range, &text));
    }
    match name {
        Name::HpackString(name) if !name.is_huffman => fill(block, name.range, IGNORED_NAME),
        Name::HpackString(_) => false,
        Name::Index(_) if added_to_table => fill(block, at..at + 1, &[0x40 | IGNORED_NAME_INDEX]),
        Name::Index(_) => fill(block, at..at + 2, &[IGNORED_HEADER; 2]),
    }
}

fn fill(block: &mut [u8], range: Range<usize>, with: &[u8]) -> bool {
    match block.get_mut(range) {
        Some(target) if target.len() == with.len() => {
            target.copy_from_slice(with);
            true
        }
        _ => false,
    }
}

/// Returns a valid authority, Huffman-encoded. It has the given number of characters, and its encoding
/// has the given number of bytes.
fn huffman_authority(characters: usize, bytes: usize) -> Option<Vec<u8>> {
    let bits = 8 * bytes;
    let eight_bit_characters = bits.checked_sub(5 * characters)? / 3;
    let mut text = vec![FIVE_BITS; characters];
    text.iter_mut()
        .take(eight_bit_characters)
        .for_each(|character| *character = EIGHT_BITS);
    if eight_bit_characters > characters {
        let thirteen_bit_characters = (bits - 8 * characters) / 5;
        text.iter_mut()
            .take(thirteen_bit_characters)
            .for_each(|character| *character = THIRTEEN_BITS);
    }
    let mut encoded = Vec::with_capacity(bytes);
    encode(&text, &mut encoded).ok()?;
    (encoded.len() == bytes).then_some(encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Authorities that gRPC clients have sent.
    const INVALID_AUTHORITIES: &[&str] = &[
        "#initially=[http://127.0.0.1:2379]",
        "#initially=[http://a:1;http://b:2]",
        "%2Ftmp%2Fx.sock",
        "/var/run/x.sock",
        "etcd-endpoints://0xc000010000/127.0.0.1:2379",
        "a b",
        "user:password@",
        "a:1,b:2",
        "[::1",
        "caf\u{e9}",
        "<>",
        "\"quoted\"",
        "#",
    ];

    fn head(flags: u8, length: usize) -> FrameHeader {
        let mut bytes = vec![0, 0, u8::try_from(length).unwrap(), 1, flags];
        bytes.extend([0, 0, 0, 1]);
        Frames::starting_after(0).next(&bytes).1.unwrap()
    }

    /// A literal whose name is an index, and which is added to the table.
    fn literal(text: &[u8], is_huffman: bool) -> Vec<u8> {
        let mut encoded = text.to_vec();
        if is_huffman {
            encoded.clear();
            encode(text, &mut encoded).unwrap();
        }
        let flag = if is_huffman { 0x80 } else { 0 };
        let mut field = vec![0x41, flag | u8::try_from(encoded.len()).unwrap()];
        field.append(&mut encoded);
        field
    }

    fn authority(block: &[u8]) -> Vec<u8> {
        let Some((Field::Literal { value, .. }, _)) = fields::read(block, 2) else {
            panic!("expected a literal field in {block:?}");
        };
        value.read(block).unwrap()
    }

    #[test]
    fn invalid_authorities_are_replaced_by_others_of_the_same_length() {
        for invalid in INVALID_AUTHORITIES {
            for is_huffman in [false, true] {
                let block = [
                    &[0x83, 0x86][..],
                    &literal(invalid.as_bytes(), is_huffman)[..],
                ]
                .concat();
                let mut fixed = block.clone();
                assert!(fix_authority(head(4, block.len()), &mut fixed).unwrap());
                let text = authority(&fixed);
                assert_eq!(
                    text.len(),
                    invalid.len(),
                    "{invalid}, Huffman: {is_huffman}"
                );
                assert!(
                    Authority::try_from(text.as_slice()).is_ok(),
                    "{invalid}, Huffman: {is_huffman}"
                );
                assert_eq!(fixed.len(), block.len());
            }
        }
    }

    #[test]
    fn valid_authorities_and_other_headers_are_not_changed() {
        for good in ["localhost:2379", "[::1]:2379", "me@a.example:1", "10.0.0.1"] {
            for is_huffman in [false, true] {
                let field = literal(good.as_bytes(), is_huffman);
                let block = [&[0x83, 0x86][..], &field[..], &b"\x5f\x03a/b"[..]].concat();
                let mut fixed = block.clone();
                assert!(fix_authority(head(4, block.len()), &mut fixed).unwrap());
                assert_eq!(fixed, block, "{good}");
            }
        }
        // A regular header ends the search.
        let block = [&[0x83, 0x5f, 1, b'x'][..], &literal(b"/a", false)[..]].concat();
        let mut fixed = block.clone();
        assert!(fix_authority(head(4, block.len()), &mut fixed).unwrap());
        assert_eq!(fixed, block);
    }

    #[test]
    fn an_empty_authority_becomes_a_header_without_effect() {
        let cases: [(&[u8], &[u8]); 5] = [
            (&[0x83, 0x41, 0x00], &[0x83, 0x77, 0x00]),
            (&[0x83, 0x01, 0x00], &[0x83, 0x8f, 0x8f]),
            (&[0x83, 0x11, 0x00], &[0x83, 0x8f, 0x8f]),
            (&[0x83, 0x81], &[0x83, 0x8f]),
            (b"\x83\x40\x0a:authority\0", b"\x83\x40\x0aset-cookie\0"),
        ];
        for (block, expected) in cases {
            let mut fixed = block.to_vec();
            assert!(fix_authority(head(4, block.len()), &mut fixed).unwrap());
            assert_eq!(fixed, expected);
        }
    }

    #[test]
    fn padding_priority_and_continuation_frames_are_handled() {
        let field = literal(b"/a/b.sock", true);
        let (left, right) = field.split_at(4);
        let mut bytes = vec![2, 9, 9, 9, 9, 9, 0x83];
        bytes.extend_from_slice(left);
        bytes.extend([0, 0]);
        let first = head(0x28, bytes.len());
        bytes.extend([0, 0, u8::try_from(right.len()).unwrap(), 9, 4, 0, 0, 0, 1]);
        bytes.extend_from_slice(right);
        for length in 0..bytes.len() {
            let mut part = bytes[..length].to_vec();
            assert!(!fix_authority(first, &mut part).unwrap(), "{length}");
            assert_eq!(part, bytes[..length]);
        }
        let mut fixed = bytes.clone();
        assert!(fix_authority(first, &mut fixed).unwrap());
        let right_at = bytes.len() - right.len();
        let joined = [
            &[0, 0x83][..],
            &fixed[7..7 + left.len()],
            &fixed[right_at..],
        ]
        .concat();
        assert!(Authority::try_from(authority(&joined).as_slice()).is_ok());
        assert_eq!(fixed[..7], bytes[..7]);
        assert_eq!(
            fixed[7 + left.len()..right_at],
            bytes[7 + left.len()..right_at]
        );
    }
}
