use bytes::Bytes;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Generator;

/// Only a few keys, so that requests affect each other. They include the smallest and largest
/// bytes, and prefixes of other keys.
const KEYS: &[&[u8]] = &[
    b"\0",
    b"\0\0",
    b"\x01",
    b"a",
    b"a/",
    b"a/1",
    b"a/2",
    b"a/3",
    b"a0",
    b"b",
    b"b/0",
    b"ba",
    b"c\0",
    b"c\0d",
    b"k\xff",
    b"k\xff\xff",
    b"\xc3\x28",
    b"z",
    b"\xff",
    b"\xff\xff",
];
const VALUES: &[&[u8]] = &[b"", b"1", b"2", b"10", b"value", b"\0\xff", b"zz"];
/// Size of an occasional large value, in bytes.
const LARGE_VALUE: usize = 20_000;

pub fn key(generator: &mut Generator) -> Bytes {
    let key = KEYS.choose(&mut generator.rng).copied().unwrap_or(b"a");
    Bytes::from_static(key)
}

/// Usually a key, sometimes an empty one, which is invalid in most requests.
pub fn key_or_empty(generator: &mut Generator) -> Bytes {
    if generator.rng.random_ratio(1, 25) {
        Bytes::new()
    } else {
        key(generator)
    }
}

/// A random range end for `key`: empty, `\0` (all following keys), the end of the prefix, another key, or `key` itself.
pub fn end(generator: &mut Generator, key: &Bytes) -> Bytes {
    match generator.rng.random_range(0..10) {
        0..3 => Bytes::new(),
        3..5 => Bytes::from_static(b"\0"),
        5..7 => prefix_end(key),
        7..9 => self::key(generator),
        _ => key.clone(),
    }
}

/// The first key after all keys with the prefix `key`, or `\0` (no end) if there is none.
pub fn prefix_end(key: &[u8]) -> Bytes {
    let mut end = key.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

pub fn value(generator: &mut Generator) -> Bytes {
    if generator.rng.random_ratio(1, 60) {
        let byte = generator.rng.random();
        return vec![byte; LARGE_VALUE].into();
    }
    Bytes::from_static(VALUES.choose(&mut generator.rng).copied().unwrap_or(b""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_skips_trailing_ff_bytes() {
        assert_eq!(&prefix_end(b"a/")[..], b"a0");
        assert_eq!(&prefix_end(b"k\xff")[..], b"l");
        assert_eq!(&prefix_end(b"\xff\xff")[..], b"\0");
    }
}
